internal import Actors
internal import Dataflow

/// Tracks the columns that were added to a database's table, for a source that takes its columns from the database.
///
/// Such a column reaches the source's table only with a *release*, a deployed change of the pipeline's SQL. If its
/// values were left out until then, the whole database table would have to be read again (a *copy*). So the values go
/// into the log at once, although no query sees them yet. This type says which columns are logged in that way, and
/// whether a copy is still needed. It also remembers the columns that the user has *declined* to read. This is a stored
/// format.
struct NewColumns: Sendable, Equatable, Codable {
    struct Column: Sendable, Equatable, Codable {
        let id: Int
        let name: String
        /// Whether all rows that were logged before the column came are known to have ``value``.
        var isKnown: Bool = false
        var value: String?
    }

    /// How the existing rows get the values of a column that the source has begun to read: they need nothing, a copy of
    /// the rows that have a value there, or a copy of all rows.
    enum Filling { case nothing, copyOfValues, copy }

    private(set) var columns: [Column] = []
    /// The column names that records have had, in lower case. Their old values would show in a new column of that name.
    private var written: Set<String>
    /// By the id of each declined column, the name under which it was declined. nil for none.
    private var declined: [Int: String]?
    /// Set while the cluster has older nodes that lack types such as enums (``SourceUse/hasFormerNodes``). New columns
    /// of such types are plain texts meanwhile.
    private var hasFormerNodes: Bool?

    init(for schema: TableSchema) {
        let aliases: [String] = Array((schema.lineage?.fields.aliases ?? [:]).keys)
        written = Set((aliases + (schema.lineage?.retired ?? [])).map { $0.lowercased() })
        hasFormerNodes = schema.use?.hasFormerNodes
    }

    func fields(of table: RemoteTable, _ schema: TableSchema) -> [TableBinding.Field] {
        columns.filter { new in !schema.columns.contains { $0.name == new.name } }.compactMap { new in
            table.columns.first { $0.id == new.id }.map {
                TableBinding.Field(
                    own: $0.schema(), place: .max, remote: $0, isKey: false,
                    keepsJSONNull: schema.rules.keepsJSONNull, nullsZeroDates: schema.nullsZeroDates)
            }
        }
    }

    /// A declined column stays declined if the database renames it.
    func isDeclined(_ remote: RemoteColumn, by schema: TableSchema) -> Bool {
        let names = DeclinedColumns(schema)
        return names.contains(remote.name) || declined?[remote.id].map(names.contains) == true
    }

    /// Returns the schema change that the source reports for a column that it does not read yet.
    func change(for remote: RemoteColumn) -> SchemaChange {
        var change = SchemaChange(.added, schema(of: remote))
        if !columns.contains(where: { $0.id == remote.id }), written.contains(remote.name.lowercased()) {
            change.isReused = true
        }
        return change
    }

    /// Returns the column as the source's table must declare it.
    func schema(of remote: RemoteColumn) -> ColumnSchema {
        var column: ColumnSchema = hasFormerNodes == true ? remote.schema() : remote.foundSchema()
        guard let text: String = columns.first(where: { $0.id == remote.id })?.value,
            case .success(let value) = Result(catching: { try TextFormat.parse(text, as: column.type) })
        else { return column }
        column.defaultValue = .literal(value, type: column.type)
        return column
    }

    /// Returns how the field gets its values. Call it before ``follow(_:after:_:for:isSure:)``.
    func filling(of field: TableBinding.Field) -> Filling {
        let new: Column? = columns.first { $0.id == field.remote.id && $0.name == field.own.name }
        let wanted: Expression? = schema(of: field.remote).defaultValue
        if let new, new.isKnown, (wanted == nil) == (new.value == nil), field.own.defaultValue == wanted {
            return .nothing
        }
        let isFresh: Bool = new != nil || !written.contains(field.own.name.lowercased())
        return isFresh && field.own.defaultValue == nil ? .copyOfValues : .copy
    }

    /// Forgets the columns whose logged values no longer count. Call it with each new description.
    mutating func check(_ table: RemoteTable, after old: RemoteTable, _ difference: TableBinding.Difference) {
        columns.removeAll { new in
            guard table.id == old.id, let was: RemoteColumn = old.columns.first(where: { $0.id == new.id }),
                let now: RemoteColumn = table.columns.first(where: { $0.id == new.id })
            else { return true }
            return now.name != new.name || !now.isLogged || now.isAltered(since: was, difference)
        }
    }

    /// Begins to log the columns that are new in this description.
    ///
    /// - Parameter isSure: whether the description tells their values in the rows that the log has.
    mutating func follow(
        _ binding: TableBinding, after old: RemoteTable, _ difference: TableBinding.Difference, for schema: TableSchema,
        isSure: Bool
    ) {
        written.formUnion(schema.columns.map { $0.name.lowercased() })
        hasFormerNodes = schema.use?.hasFormerNodes
        if binding.table.id != old.id { declined = nil }
        let names = DeclinedColumns(schema)
        let unwanted: [(Int, String)] = binding.unserved(schema).filter { isDeclined($0, by: schema) }.map {
            ($0.id, names.contains($0.name) ? $0.name : declined?[$0.id] ?? $0.name)
        }
        declined = unwanted.isEmpty ? nil : Dictionary(unwanted) { first, _ in first }
        guard let use: SourceUse = schema.use, use.follows, use.keepsRecords, !schema.primaryKey.isEmpty,
            !schema.isNumbered
        else { return columns = [] }
        let unserved: [RemoteColumn] = binding.unserved(schema).filter { declined?[$0.id] == nil }
        columns.removeAll { new in !unserved.contains { $0.id == new.id } }
        for remote in unserved where binding.table.id == old.id && !old.columns.contains(where: { $0.id == remote.id })
        {
            // A gap in the ids shows a column that was added and dropped between the two descriptions. It may have had
            // this name in the stream.
            let last: Int = old.lastID ?? old.columns.map(\.id).max() ?? 0
            let hasGap: Bool =
                old.id != 0 && binding.table.columns.count { $0.id > last && $0.id <= remote.id } < remote.id - last
            guard written.insert(remote.name.lowercased()).inserted, !hasGap else { continue }
            let filling: String?? = binding.table.fillings?[remote.id]
            columns.append(
                Column(
                    id: remote.id, name: remote.name,
                    isKnown: isSure && !difference.isRewritten && filling != .some(nil),
                    value: filling ?? nil))
        }
    }

    /// Notes the values of new columns, for a database whose logged statements show them. The keys of `values` are the
    /// columns' names in capitals.
    mutating func learn(_ values: [String: String?]) {
        for (place, new) in columns.enumerated() where !new.isKnown {
            guard let value: String? = values[new.name.uppercased()] else { continue }
            columns[place].isKnown = true
            columns[place].value = value
        }
    }
}
