/// Keeps the constant values or rows of `IN (…)` and `= ANY (…)` in a hash table, so that a test takes one look-up
/// however long the list is. It is not thread-safe.
///
/// As in SQL, the result is true if the row equals one of the list's rows. Otherwise it is NULL if a row of the list
/// agrees in all fields where neither has a NULL, and false if there is no such row.
final class ValueList {
    /// Has bit *i* set if field *i* is NULL.
    private typealias Nulls = UInt64

    /// Names the table of the list's rows that have these NULLs. Its keys leave out the `ignored` fields.
    private struct Part: Hashable {
        let nulls: Nulls
        let ignored: Nulls
    }

    /// A column for each field, with a row for each row of the list.
    private let fields: [Column]
    private let rowsByNulls: [Nulls: [Int32]]
    private var tables: [Part: KeyTable] = [:]
    private let encoded = EncodedKeys()

    /// Each combination of NULL fields needs a table. Beyond so many, tables are built again, which bounds the memory.
    private static let tablesMax: Int = 32

    /// - Parameter fields: the values of each field, which all have the same count, and their type.
    init(_ fields: [(values: [Datum], type: DataType)]) {
        precondition((1...Expression.listFieldsMax).contains(fields.count))
        let columns: [Column] = fields.map { values, type in
            let builder = ColumnBuilder(type: type, capacity: values.count)
            for value in values { builder.append(value) }
            return builder.finish()
        }
        self.fields = columns
        rowsByNulls = Dictionary(grouping: 0..<Int32(columns[0].count)) { Self.nulls(of: columns, at: Int($0)) }
    }

    /// Whether each row is in the list. `subjects` has a column of `count` rows for each field.
    func contains(_ subjects: [Column], count: Int) -> Column {
        let result = Column(type: .boolean, count: count) { (isFound: UnsafeMutableBufferPointer<UInt8>) in
            isFound.initialize(repeating: 0)
            guard rowsByNulls[0] != nil else { return }
            find(subjects, count: count, in: Part(nulls: 0, ignored: 0)) { isFound[$0] = 1 }
        }
        let listHasNulls: Bool = rowsByNulls.keys.contains { $0 != 0 }
        guard listHasNulls || !rowsByNulls.isEmpty && subjects.contains(where: { $0.validity != nil }) else {
            return result
        }
        return result.withValues(as: UInt8.self) { isFound in
            guard subjects.count == 1 else { return result.masked(by: knownRows(of: subjects, isFound)) }
            return result.masked(by: listHasNulls ? Validity(count: count) { isFound[$0] != 0 } : subjects[0].validity)
        }
    }

    /// The rows whose result is not NULL.
    private func knownRows(of subjects: [Column], _ isFound: UnsafeBufferPointer<UInt8>) -> Validity {
        var isKnown = [Bool](repeating: true, count: isFound.count)
        let missing: [Int32] = (0..<Int32(isFound.count)).filter { isFound[Int($0)] == 0 }
        for (own, rows) in Dictionary(grouping: missing, by: { Self.nulls(of: subjects, at: Int($0)) }) {
            for nulls in rowsByNulls.keys where own | nulls != 0 {
                let part = Part(nulls: nulls, ignored: own | nulls)
                let compared: [Column] = Self.gather(rows, of: subjects, without: part.ignored)
                if compared.isEmpty {
                    for row in rows { isKnown[Int(row)] = false }
                } else {
                    find(compared, count: rows.count, in: part) { isKnown[Int(rows[$0])] = false }
                }
            }
        }
        return Validity(count: isKnown.count) { isKnown[$0] }
    }

    /// Calls `body` with each row that a part's table has. `keys` are the fields that the part does not ignore.
    private func find(_ keys: [Column], count: Int, in part: Part, _ body: (Int) -> Void) {
        guard count > 0 else { return }
        let table: KeyTable = table(of: part)
        table.encoder.encode(keys, count: count, into: encoded)
        withUnsafeTemporaryAllocation(of: Int32.self, capacity: count) { slots in
            table.find(encoded, slots.baseAddress.unsafelyUnwrapped)
            for row in 0..<count where slots[row] >= 0 { body(row) }
        }
    }

    private func table(of part: Part) -> KeyTable {
        if let known: KeyTable = tables[part] { return known }
        if tables.count >= Self.tablesMax { tables = tables.filter { $0.key.ignored == 0 } }
        let rows: [Int32] = rowsByNulls[part.nulls] ?? []
        let keys: [Column] = Self.gather(rows, of: fields, without: part.ignored)
        let table = KeyTable(encoder: KeyEncoder(types: keys.map(\.type), equality: .sql))
        var slots = [Int32](repeating: -1, count: rows.count)
        table.findOrInsert(table.encoder.encode(keys, count: rows.count), &slots)
        tables[part] = table
        return table
    }

    private static func nulls(of columns: [Column], at row: Int) -> Nulls {
        var nulls: Nulls = 0
        for field in columns.indices where columns[field].isNull(row) { nulls |= 1 << field }
        return nulls
    }

    private static func gather(_ rows: [Int32], of columns: [Column], without ignored: Nulls) -> [Column] {
        rows.withUnsafeBufferPointer { rows in
            columns.indices.filter { ignored & 1 << $0 == 0 }.map { columns[$0].gather(rows) }
        }
    }
}
