internal import Dataflow
internal import SQL
internal import Session

// Dataprism imitates dozens of tables of PostgreSQL's `pg_catalog` and `information_schema`, many with dozens of
// columns. The helpers in this file keep their declarations short. `SystemTable.catalogued` makes a table from a text
// that lists its columns, and `Cell` lets its rows be written as plain Swift values, such as `[11, "pg_catalog"]`.

/// A Swift value that can be put into a column of a system table. The column decides its SQL type.
protocol Cell: Sendable {
    func datum(_ type: DataType) -> Datum
}

extension Datum: Cell {
    func datum(_ type: DataType) -> Datum { self }
}

extension String: Cell {
    func datum(_ type: DataType) -> Datum { type == .jsonb ? .jsonb(self) : .text(self) }
}

extension Bool: Cell {
    /// In a text column, a boolean becomes YES or NO, as `information_schema` has it.
    func datum(_ type: DataType) -> Datum { type == .text ? .text(self ? "YES" : "NO") : .boolean(self) }
}

extension Int: Cell {
    func datum(_ type: DataType) -> Datum {
        switch type {
        case .smallint: .smallint(Int16(clamping: self))
        case .integer: .integer(Int32(clamping: self))
        case .real: .real(Float(self))
        case .text: .text(String(self))
        case .timestamptz: .timestamptz(Int64(self))
        default: .bigint(Int64(self))
        }
    }
}

extension Int64: Cell {
    func datum(_ type: DataType) -> Datum { Int(self).datum(type) }
}

extension Optional: Cell where Wrapped: Cell {
    func datum(_ type: DataType) -> Datum { self?.datum(type) ?? .null }
}

extension Array: Cell where Element: Cell {
    func datum(_ type: DataType) -> Datum {
        let element: DataType = type.element ?? type
        return .array(map { $0.datum(element) }, element)
    }
}

/// A text that is expensive to compute, and so is computed only if the query reads its column.
struct LateCell: Cell {
    let make: @Sendable () -> String?

    func datum(_ type: DataType) -> Datum { make().datum(type) }
}

extension ColumnSchema {
    /// `type` is a name of `pg_type`, perhaps with `[]`.
    init(_ name: String, catalogued type: Substring) {
        guard let found: PostgresType = PostgresType[named: String(type.prefix { $0 != "[" })] else {
            preconditionFailure("the catalogue's column \(name) has the unknown type \(type)")
        }
        self.init(name: name, type: type.hasSuffix("]") ? .array(of: found.type) : found.type)
        alias = found.type.oid == found.oid ? nil : found.oid
    }
}

extension SystemTable {
    /// The columns that show the sizes of relations. Computing them needs a status report from all nodes.
    private static let sizes: Set<String> = ["reltuples", "relpages", "n_live_tup"]

    /// Makes a relation of `pg_catalog`, or of the schema with which `name` is qualified.
    ///
    /// `columns` is such as `oid oid, relname, relkind char=r, relacl text[]=`. The type is `name` unless one is given.
    /// After `=` stands the value of all rows: nothing for NULL, and `''` for the empty text. `rows` gives the other
    /// columns. Only tables have an `oid` of their own, and a column with that name is their key.
    static func catalogued(
        _ name: String, oid: Int? = nil, key: [Int] = [], _ columns: String,
        rows: (@Sendable (Catalogue) -> [[any Cell]])? = nil
    ) -> SystemTable {
        var (schemas, constants, computed): ([ColumnSchema], [Datum], [Int]) = ([], [], [])
        for column in columns.split(separator: ",") {
            let sides: [Substring] = column.split(separator: "=", omittingEmptySubsequences: false)
            let words: [Substring] = sides[0].split(whereSeparator: \.isWhitespace)
            let schema: ColumnSchema = ColumnSchema(String(words[0]), catalogued: words.count > 1 ? words[1] : "name")
            if sides.count == 1 { computed.append(schemas.count) }
            schemas.append(schema)
            constants.append(sides.count == 1 ? .null : constant(sides[1], schema.type))
        }
        let key: [Int] = oid != nil && schemas[0].name == "oid" ? [0] : key
        for place in key { schemas[place].isNullable = false }
        let parts: [Substring] = name.split(separator: ".")
        let relation: SystemRelation = SystemRelation(
            schema: parts.count > 1 ? String(parts[0]) : "pg_catalog", name: String(parts[parts.count - 1]),
            columns: schemas, key: key)
        var table: SystemTable = SystemTable(relation: relation) {
            [constants, computed] (context, needed) async throws(SessionError) -> [[Datum]] in
            guard let rows else { return [] }
            let needsSizes: Bool = needed.contains { sizes.contains(relation.columns[$0].name) }
            return data(
                rows(try await context.catalogue(withSizes: needsSizes)), relation.columns, constants, computed, needed)
        }
        table.oid = oid
        return table
    }

    private static func constant(_ text: Substring, _ type: DataType) -> Datum {
        if text.isEmpty { return .null }
        do { return try TextFormat.parse(text == "''" ? "" : String(text), as: type) } catch {
            preconditionFailure("the catalogue's constant \(text) is no \(type.name)")
        }
    }

    private static func data(
        _ rows: [[any Cell]], _ columns: [ColumnSchema], _ constants: [Datum], _ computed: [Int], _ needed: Set<Int>
    ) -> [[Datum]] {
        let blank: [Datum] = constants.indices.map { needed.contains($0) ? constants[$0] : .null }
        let wanted: [(cell: Int, column: Int, type: DataType, isVector: Bool)] = computed.enumerated().compactMap {
            let isVector: Bool = columns[$1].alias.flatMap { PostgresType[oid: $0] }?.isVector == true
            return needed.contains($1) ? ($0, $1, columns[$1].type, isVector) : nil
        }
        return rows.map { cells in
            precondition(cells.count == computed.count, "a row of the catalogue does not fit \(columns[0].name)")
            var row: [Datum] = blank
            for (cell, column, type, isVector) in wanted {
                row[column] = cells[cell].datum(type)
                if isVector, case .array(let parts, let element, _) = row[column], !parts.isEmpty {
                    row[column] = .array(parts, element, starts: [0])
                }
            }
            return row
        }
    }
}
