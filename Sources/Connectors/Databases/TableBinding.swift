internal import Actors
internal import Dataflow
internal import Reading

/// Which column of a database's table feeds which column of ours. It is stored with the positions.
struct TableBinding: Sendable, Equatable, Codable {
    /// As it was last described.
    private(set) var table: RemoteTable
    /// The id of the database's column, by the name that ours has in records.
    private var ids: [String: Int] = [:]
    /// For a database that does not number its columns: what it calls each of ours at the stream's position. Its
    /// catalogue may be several statements ahead.
    private var names: [String: String]?
    /// Whether the database has ever kept our key unique. If not, the user vouches for it.
    var wasUnique: Bool?

    /// A column of ours, and where its values come from.
    struct Field: Sendable {
        let own: ColumnSchema
        /// Its place in our table.
        let place: Int
        let remote: RemoteColumn
        let isKey: Bool
        /// Whether the JSON value null stays apart from NULL. Nodes of earlier releases cannot read that.
        var keepsJSONNull: Bool = true

        /// Such a column cannot be widened, because its records would then belong to other partitions.
        var roundsKey: Bool { isKey && KeyLimit(own) == nil && remote.schema().isWider(than: own) }
    }

    init(_ table: RemoteTable, to schema: TableSchema) {
        self.table = table
        _ = follow(table, for: schema)
    }

    func fields(of schema: TableSchema) -> [Field] {
        schema.columns.enumerated().compactMap { place, own in
            table.columns.first { $0.id == ids[own.name] }.map {
                Field(
                    own: own, place: place, remote: $0, isKey: schema.primaryKey.contains(place),
                    keepsJSONNull: schema.rules >= ReadingRules.exact)
            }
        }
    }

    /// Whether ``RowNumbers`` makes our key.
    func isNumbered(_ schema: TableSchema) -> Bool { schema.isNumbered && table[TableSchema.numberColumn] == nil }

    /// Takes a newer description of either table. Returns whether rows may now differ in ways that the database's log
    /// does not tell.
    ///
    /// - Parameter renamed: former names by new ones, in capitals, of a statement that the stream has reached.
    mutating func follow(_ new: RemoteTable, for schema: TableSchema, renamed: [String: String] = [:]) -> Bool {
        let (old, before): (RemoteTable, [String: Int]) = (table, new.id == table.id ? ids : [:])
        let isRewritten: Bool = old.files.contains { new.files[$0.key] != $0.value }
        var differs: Bool = new.id != old.id || !Set(new.attached).isSubset(of: old.files.keys)
        // Truncating or dropping a partition leaves nothing in the log.
        if isRewritten, old.files[String(old.id)] == nil { differs = true }
        if old.versions?.contains(where: { new.versions?[$0.key] ?? $0.value != $0.value }) == true { differs = true }
        let called: [String: String] = names ?? [:]
        (table, ids, names) = (new, [:], new.id == 0 ? [:] : nil)
        for own in schema.columns {
            let formerName: String? = schema.lineage?.fields.aliases.first {
                $0.value == own.name && (before[$0.key] != nil || called[$0.key] != nil)
            }?.key
            let id: Int? = before[formerName ?? own.name]
            var known: RemoteColumn? = new.columns.first { $0.id == id }
            if new.id == 0 {
                var name: String = called[formerName ?? own.name] ?? old.columns.first { $0.id == id }?.name ?? own.name
                name = renamed.first { $0.value == name.uppercased() }?.key ?? name
                (names, known) = ((names ?? [:]).merging([own.name: name]) { $1 }, new[name])
            }
            guard let column: RemoteColumn = known ?? new[own.name] else { continue }
            ids[own.name] = column.id
            guard column.id == id, let was: RemoteColumn = old.columns.first(where: { $0.id == id }) else {
                differs = true
                continue
            }
            // Without stamps, nobody knows whether a new type has changed values.
            let isAltered: Bool =
                was.stamp == nil
                ? was.declared != column.declared || was.charset != column.charset
                : was.type != column.type || was.stamp != column.stamp && isRewritten
            if isAltered { differs = true }
        }
        if hasUniqueKey(of: schema) { wasUnique = true }
        return differs
    }

    private func hasUniqueKey(of schema: TableSchema) -> Bool {
        table.keepsUnique(fields(of: schema).filter(\.isKey).map(\.remote.name))
    }

    /// Our columns that are too narrow, with the types that they need.
    func widened(of schema: TableSchema) -> [ColumnSchema] {
        fields(of: schema).compactMap { field in
            var wide: ColumnSchema = field.remote.schema(isKey: field.isKey)
            wide.name = field.own.name
            return wide.isWider(than: field.own) && !field.roundsKey ? wide : nil
        }
    }

    /// How our table may come to differ from this one, and what to do.
    func warnings(for schema: TableSchema) -> [String] {
        var narrow: [String] = widened(of: schema).map {
            "\"\($0.name)\" is wider in \(table.fullName), so values may be rounded or become dead letters: "
                + "run ALTER TABLE \(schema.name) ALTER COLUMN \"\($0.name)\" TYPE \($0.typeName)"
        }
        narrow += fields(of: schema).filter(\.roundsKey).map {
            "\"\($0.own.name)\" is wider in \(table.fullName), so keys may be rounded or refused: create the source anew"
        }
        // A restore or a bulk load adds the key last, when the new table may have its source already.
        if schema.primaryKey.isEmpty, !table.key.isEmpty, schema.options[TableFamily.option.name] != nil {
            narrow.append(
                "\(table.fullName) got its key after the source was created, so its updates and deletions become dead letters: "
                    + "drop the source, and run CREATE SOURCES again")
        }
        guard !schema.primaryKey.isEmpty, !isNumbered(schema), !table.key.isEmpty || wasUnique == true,
            !hasUniqueKey(of: schema)
        else {
            return narrow
        }
        return narrow + ["no index of \(table.fullName) keeps the source's key unique: rows that share one are merged"]
    }

    /// Why our table cannot be read from this one. nil if it can.
    func obstacle(for schema: TableSchema, captures: Bool) -> String? {
        let fields: [Field] = fields(of: schema)
        let isNumbered: Bool = captures && isNumbered(schema)
        for place in schema.primaryKey where !isNumbered && !fields.contains(where: { $0.place == place }) {
            return "\(table.fullName) has no column \"\(schema.columns[place].name)\", which is part of the key"
        }
        if fields.isEmpty { return "\(table.fullName) has none of the table's columns" }
        if wasUnique == true, !table.key.isEmpty, !hasUniqueKey(of: schema) {
            return "the key of \(table.fullName) is now (\(table.key.joined(separator: ", "))), so the source's key no "
                + "longer tells its rows apart: create the source anew, or give its key a unique index there"
        }
        guard captures else { return nil }
        if let obstacle: String = table.obstacle { return obstacle }
        if let field: Field = fields.first(where: { !$0.remote.isLogged }) {
            return "the database's log has no values of the column \"\(field.remote.name)\" of \(table.fullName): "
                + "leave it out. Compute a generated column in a view"
        }
        guard
            let field: Field = fields.first(where: {
                ($0.isKey || isNumbered) && !table.identity.contains($0.remote.name)
            })
        else {
            return nil
        }
        return "the database's log does not name \"\(field.remote.name)\" when a row of \(table.fullName) changes: "
            + (isNumbered ? "" : "give that table this primary key, or ")
            + "run ALTER TABLE \(table.fullName) REPLICA IDENTITY FULL"
    }

    /// The database's columns that could feed one of ours, and do not.
    var unread: [RemoteColumn] { table.columns.filter { $0.isLogged && !ids.values.contains($0.id) } }

    /// The columns of ours that get no values.
    func unfed(of schema: TableSchema) -> [String] {
        schema.columns.map(\.name).filter { ids[$0] == nil && !(schema.isNumbered && $0 == TableSchema.numberColumn) }
    }
}
