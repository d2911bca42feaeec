internal import Actors
internal import Dataflow
internal import Reading

/// Maps the columns of a database's table to the columns of the source's table, which this file calls "our" columns.
///
/// Names are not enough for this, because columns in the database are renamed, dropped, replaced and given other types
/// while the source runs. The binding therefore remembers the id of the database column that feeds each of our columns,
/// and which columns have changed. From that it derives the schema changes, warnings and obstacles that the user sees.
/// It is stored in Dataprism's log with the source's progress.
///
/// A change is *accepted* by a *release*, a deployed change of the pipeline's SQL. While a release is under way, our
/// table also has the columns of its other version. The columns that queries see are said to *serve*.
struct TableBinding: Sendable, Equatable, Codable {
    /// The database's table, as it was last described.
    private(set) var table: RemoteTable
    /// The id of the database's column, by the name that ours has in records. It is ``gone`` for one that was dropped.
    private var ids: [String: Int] = [:]
    /// The database's name for each of our columns at the stream's position, if the database does not number its
    /// columns. Its catalogue may be several statements ahead of that position.
    private var names: [String: String]?
    /// Whether the database has ever kept our key unique. If not, the user vouches that the key is unique.
    var wasUnique: Bool?
    /// Our columns whose names have gone to other columns, and those whose columns have got other types.
    private var replaced: Set<String>?
    private var retyped: Set<String>?
    /// Our columns that were dropped on both sides, and are kept for a rollback. Each takes the next column of its
    /// name.
    private var abandoned: Set<String>?
    /// How often changes were accepted. The count is part of each change's token, so that no token comes twice.
    private var acceptances: Int?
    /// Whether a column that was widened has had a value that ours refuses.
    var overflows: Bool?
    /// Our columns that keep their values until a change is accepted, while the others go on.
    private(set) var frozen: [String]?
    var newColumns: NewColumns?
    var partitions: PartitionFacts?

    private static let gone: Int = -1

    /// What a statement that the stream has reached does to columns. Names are in capitals.
    struct Alteration {
        /// The former name of each renamed column, by its new name.
        var renamed: [String: String] = [:]
        var dropped: Set<String> = []
    }

    /// How rows may now differ in ways that the database's log does not tell.
    struct Difference {
        var isWhole: Bool = false
        /// Our columns that read another column than before, or whose values were converted.
        var altered: Set<String> = []
        /// Our columns that had no values so far, and now get some.
        var fed: Set<String> = []
        /// Whether the database has rewritten the table's rows.
        var isRewritten: Bool = false
        /// Whether rows may have come or changed, and not only gone.
        var mayHaveOtherRows: Bool = false
    }

    /// A column of ours, and where its values come from.
    struct Field: Sendable {
        let own: ColumnSchema
        /// The column's index in our table.
        let place: Int
        let remote: RemoteColumn
        let isKey: Bool
        /// Whether the JSON value null stays apart from NULL. Nodes with earlier versions of Dataprism cannot read
        /// that.
        var keepsJSONNull: Bool = true
        /// Whether a zero date of MySQL becomes NULL. Otherwise its row is refused, unless our column is of type text.
        var nullsZeroDates: Bool = true

        /// Whether our key column rounds the database's values. Such a column cannot be widened, because its records
        /// would then belong to other partitions.
        var roundsKey: Bool { isKey && KeyLimit(own) == nil && remote.schema(readInto: own).isWider(than: own) }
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
                    keepsJSONNull: schema.rules.keepsJSONNull, nullsZeroDates: schema.nullsZeroDates)
            }
        }
    }

    /// Whether ``RowNumbers`` makes our key.
    func isNumbered(_ schema: TableSchema) -> Bool { schema.isNumbered && table[TableSchema.numberColumn] == nil }

    /// Returns the fields that records contain. Frozen columns are left out, and new columns are included.
    func loggedFields(of schema: TableSchema) -> [Field] {
        fields(of: schema).filter { frozen?.contains($0.own.name) != true }
            + (newColumns?.fields(of: table, schema) ?? [])
    }

    /// Takes over from a newer description what has become of these partitions, so that they are no reason for a copy.
    mutating func adopt(partitions ids: [String], of new: RemoteTable) {
        for id in ids {
            let name: String = RemoteTable.versionName(ofPartition: id)
            table.files[id] = new.files[id]
            table.versions?[name] = new.versions?[name]
        }
    }

    /// Updates the mapping for a newer description of the database's table, or a newer schema of ours. Returns how the
    /// rows may have changed without a trace in the database's log.
    ///
    /// - Parameter isSame: false for the same table on another server, where only names mean something.
    mutating func follow(
        _ new: RemoteTable, for schema: TableSchema, _ statement: Alteration = Alteration(), isSame: Bool = true
    ) -> Difference {
        let old: RemoteTable = table
        let before: [String: Int] = ids
        let isSame: Bool = isSame && new.id == old.id
        var found = Difference(isWhole: !isSame || !Set(new.attached).isSubset(of: old.files.keys))
        found.mayHaveOtherRows = found.isWhole
        found.isRewritten = old.files.contains { new.files[$0.key] != $0.value }
        // Truncating or dropping a partition leaves nothing in the log.
        if found.isRewritten, old.files[String(old.id)] == nil { found.isWhole = true }
        if old.versions?.contains(where: { new.versions?[$0.key] ?? $0.value != $0.value }) == true {
            found.isWhole = true
            found.mayHaveOtherRows = true
        }
        let called: [String: String] = names ?? [:]
        let marked: (replaced: Set<String>, retyped: Set<String>) = (replaced ?? [], retyped ?? [])
        (table, ids, names) = (new, [:], new.id == 0 ? [:] : nil)
        replaced = nil
        retyped = nil
        let left: Set<String> = exchange(&abandoned, with: nil) ?? []
        for (place, own) in schema.columns.enumerated() where own.generated == nil {
            let key: String =
                schema.lineage?.fields.aliases.first {
                    $0.value == own.name && (before[$0.key] != nil || called[$0.key] != nil)
                }?.key ?? own.name
            let was: RemoteColumn? = old.columns.first { $0.id == before[key] }
            var known: RemoteColumn? = isSame ? new.columns.first { $0.id == was?.id } : was.flatMap { new[$0.name] }
            if new.id == 0 {
                var name: String = before[key] == nil ? own.name : called[key] ?? was?.name ?? ""
                if statement.dropped.contains(name.uppercased()) { name = "" }
                name = statement.renamed.first { $0.value == name.uppercased() }?.key ?? name
                names?[own.name] = name
                known = new[name]
            }
            // Another column had replaced this one under its name, and has gone too. That does not bring the replaced
            // column back.
            if key == own.name, marked.replaced.contains(key), new[key] == nil {
                known = nil
                names?[key] = ""
            }
            if marked.retyped.contains(key) { retyped = (retyped ?? []).union([own.name]) }
            let serves: Bool = place < schema.use?.servingCount ?? .max
            let isAbandoned: Bool = before[key] != nil && (!serves || left.contains(key))
            let isFree: Bool =
                before[key] == nil || !isSame
                || isAbandoned && (serves || new[own.name].map { own.standsFor($0.schema(readInto: own)) } == true)
            guard let column: RemoteColumn = known ?? (isFree ? new[own.name] : nil) else {
                if before[key] != nil { ids[own.name] = Self.gone }
                if isAbandoned { abandoned = (abandoned ?? []).union([own.name]) }
                continue
            }
            ids[own.name] = column.id
            if known == nil { names?[own.name] = column.name }
            if let namesake: RemoteColumn = new[own.name], namesake.id != column.id,
                marked.replaced.contains(key) || before[key] == Self.gone
                    || old[own.name].map({ $0.id == was?.id }) != false
                    || called[key]?.uppercased() == own.name.uppercased()
            {
                replaced = (replaced ?? []).union([own.name])
            }
            guard let was else {
                if before[key] == nil { found.fed.insert(own.name) } else { found.altered.insert(own.name) }
                // The former database column had gone, so nothing says that the new column has the same type.
                if before[key] != nil, !isAbandoned { retyped = (retyped ?? []).union([own.name]) }
                continue
            }
            if was.schema().typeName != column.schema().typeName { retyped = (retyped ?? []).union([own.name]) }
            if column.id != was.id || column.isAltered(since: was, found) { found.altered.insert(own.name) }
        }
        found.altered.formUnion(accept(schema))
        if hasUniqueKey(of: schema) { wasUnique = true }
        return found
    }

    // MARK: Changes

    /// What the database has changed about the columns that serve. Added ones are not among them.
    func changes(of schema: TableSchema) -> [SchemaChange] {
        var found: [SchemaChange] = []
        for (place, own) in schema.columns.prefix(schema.use?.servingCount ?? .max).enumerated() {
            guard let id: Int = ids[own.name] else { continue }
            let isReplaced: Bool = (id == Self.gone || replaced?.contains(own.name) == true) && table[own.name] != nil
            let remote: RemoteColumn? = isReplaced ? table[own.name] : table.columns.first { $0.id == id }
            var column: ColumnSchema = remote?.schema(isKey: schema.primaryKey.contains(place), readInto: own) ?? own
            column.name = own.name
            func add(_ kind: SchemaChange.Kind) {
                // The token stays the same if a release gives our column another type.
                let word: SchemaChange.Kind = kind == .widened ? .retyped : kind
                let token: String = "\(acceptances ?? 0) \(word) \(own.name) \(remote?.id ?? 0) \(column.typeName)"
                found.append(SchemaChange(kind, column, token: token))
            }
            if remote == nil { add(.dropped) }
            if isReplaced { add(.replaced) }
            guard !own.standsFor(column) else { continue }
            let isNew: Bool = isReplaced || retyped?.contains(own.name) == true
            if column.holdsValues(of: own), column.isWider(than: own) {
                // The records of a key that is rounded would belong to other partitions.
                let roundsKey: Bool = schema.primaryKey.contains(place) && KeyLimit(own) == nil
                if isNew || schema.use?.follows == true, !roundsKey { add(.widened) }
            } else if isNew {
                add(.retyped)
            }
        }
        return withOwnTypes(found, of: schema)
    }

    /// Applies the changes that a release has accepted. A table without a key accepts a replaced column at once,
    /// because it cannot be copied again. Returns our columns that now read other database columns.
    private mutating func accept(_ schema: TableSchema) -> Set<String> {
        let all: [SchemaChange] = changes(of: schema)
        let accepted: [SchemaChange] = all.filter {
            schema.use?.accepted.contains($0.token ?? "") == true || $0.kind == .replaced && schema.primaryKey.isEmpty
        }
        guard !accepted.isEmpty else { return [] }
        acceptances = (acceptances ?? 0) + 1
        var rebound: Set<String> = []
        for change in accepted where change.kind == .replaced {
            let name: String = change.column.name
            ids[name] = table[name]?.id
            names?[name] = name
            replaced?.remove(name)
            retyped = (retyped ?? []).union([name])
            rebound.insert(name)
        }
        for change in accepted where change.kind != .replaced {
            if change.kind == .dropped { ids[change.column.name] = nil }
            retyped?.remove(change.column.name)
        }
        return rebound
    }

    /// Decides which columns keep their values until their changes are accepted. If a view or a sink needs such a
    /// column, the whole table stops.
    mutating func judgeChanges(of schema: TableSchema) -> [SchemaChange] {
        var all: [SchemaChange] = changes(of: schema)
        if !all.contains(where: { $0.kind == .widened }) { overflows = nil }
        var waiting: [String] = []
        for (number, change) in all.enumerated() where !schema.primaryKey.isEmpty && change.kind != .relabeled {
            guard let place: Int = schema.columns.firstIndex(where: { $0.name == change.column.name }) else { continue }
            let own: ColumnSchema = schema.columns[place]
            if change.kind == .retyped, own.holdsValues(of: change.column) { continue }
            // A narrow column that cannot round values stays correct until it refuses a value, so it is not frozen
            // before that.
            if change.kind == .widened, KeyLimit(own) != nil, change.column.type != .numeric, overflows == nil {
                continue
            }
            all[number].stopsTable =
                schema.use?.read.contains(place) != false || !schema.mayKeep(place) || schema.isNumbered
                || !schema.rules.keepsUnchangedColumns
            if !waiting.contains(own.name) { waiting.append(own.name) }
        }
        frozen = waiting.isEmpty ? nil : waiting
        return all
    }

    /// Whether a column is narrower than the database's has become, and may refuse the next value.
    func mayOverflow(_ schema: TableSchema) -> Bool {
        changes(of: schema).contains { $0.kind == .widened && frozen?.contains($0.column.name) != true }
            && !schema.primaryKey.isEmpty
    }

    /// Whether each of our columns has the type that the database's column would get today. If so, altering our columns
    /// would not help a row that is refused.
    func mirrorsColumns(in schema: TableSchema) -> Bool {
        fields(of: schema).allSatisfy { field in
            let fitting: ColumnSchema = field.remote.schema(isKey: field.isKey, readInto: field.own)
            return fitting.typeName == field.own.typeName && (field.own.isNullable || !fitting.isNullable)
        }
    }

    private func hasUniqueKey(of schema: TableSchema) -> Bool {
        table.keepsUnique(fields(of: schema).filter(\.isKey).map(\.remote.name))
    }

    /// Our columns that are too narrow, with the types that they need.
    func widened(of schema: TableSchema) -> [ColumnSchema] {
        fields(of: schema).compactMap { field in
            var wide: ColumnSchema = field.remote.schema(isKey: field.isKey, readInto: field.own)
            wide.name = field.own.name
            return wide.isWider(than: field.own) && !field.roundsKey ? wide : nil
        }
    }

    /// Lists the ways in which our table may come to differ from the database's table, each with its remedy.
    func warnings(for schema: TableSchema) -> [String] {
        let told: [String] = changes(of: schema).map(\.column.name)
        var narrow: [String] = widened(of: schema).filter { !told.contains($0.name) }.map {
            "\"\($0.name)\" is wider in \(table.fullName), so values may be rounded or become dead letters: "
                + "run ALTER TABLE \(schema.currentName) ALTER COLUMN \"\($0.name)\" TYPE \($0.typeName)"
        }
        narrow += fields(of: schema).filter(\.roundsKey).map {
            "\"\($0.own.name)\" is wider in \(table.fullName), so keys may be rounded or refused: create the source anew"
        }
        narrow += fields(of: schema).filter {
            $0.own.name.lowercased() != $0.remote.name.lowercased() && !told.contains($0.own.name)
        }.map { "\"\($0.own.name)\" is called \"\($0.remote.name)\" in \(table.fullName)" }
        narrow += unfed(of: schema).filter { !told.contains($0) }.map {
            "\(table.fullName) has no column for \"\($0)\""
        }
        // A restore or a bulk load adds the key last, when the new table may have its source already.
        if schema.primaryKey.isEmpty, !table.key.isEmpty, schema.options[TableFamily.option.name] != nil {
            narrow.append(
                "\(table.fullName) got its key after the source was created, so the source misses its updates and deletions: "
                    + "drop the source, and run CREATE SOURCES again")
        }
        guard !schema.primaryKey.isEmpty, !isNumbered(schema), !table.key.isEmpty || wasUnique == true,
            !hasUniqueKey(of: schema)
        else {
            return narrow
        }
        return narrow + ["no index of \(table.fullName) keeps the source's key unique: rows that share one are merged"]
    }

    /// Returns why our table cannot be fed from the database's table, or nil if it can.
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
        if let obstacle: String = table.obstacle ?? table.identityProblem { return obstacle }
        if let field: Field = fields.first(where: { !$0.remote.isLogged }) {
            return "the database's log has no values of the column \"\(field.remote.name)\" of \(table.fullName): "
                + "leave it out. Compute a generated column in a view"
        }
        if let problem: String = table.whyOnlyInserts(reach: schema) { return problem }
        guard
            let field: Field = fields.first(where: {
                ($0.isKey || isNumbered) && !table.identity.contains($0.remote.name)
            })
        else {
            return nil
        }
        let isPartitioned: Bool = table.id != 0 && !table.excludesChildren
        return "the database's log does not name \"\(field.remote.name)\" when a row of \(table.fullName) changes: "
            + (isPartitioned
                ? "give that table a primary key, or poll it with the option cursor. A replica identity is not enough, because new partitions lack it"
                : (isNumbered ? "" : "give that table this primary key, or ")
                    + "run ALTER TABLE \(table.fullName) REPLICA IDENTITY FULL")
    }

    /// The database's columns that could feed one of ours, and do not.
    var unread: [RemoteColumn] { table.columns.filter { $0.isLogged && !ids.values.contains($0.id) } }

    /// Returns the database's columns that no serving column reads or is named after. Unlike ``unread``, it includes
    /// those that only the other version of a release reads.
    func unserved(_ schema: TableSchema) -> [RemoteColumn] {
        let serving: [String] = schema.columns.prefix(schema.use?.servingCount ?? .max).map(\.name)
        let taken: [Int?] = serving.flatMap { [ids[$0], table[$0]?.id] }
        return table.columns.filter { $0.isLogged && !taken.contains($0.id) }
    }

    /// Returns the names of our columns that no database column feeds.
    func unfed(of schema: TableSchema) -> [String] {
        schema.received.columns.map(\.name).filter {
            ids[$0] ?? Self.gone == Self.gone && !(schema.isNumbered && $0 == TableSchema.numberColumn)
        }
    }
}

extension RemoteColumn {
    /// Whether the column's values may have changed since `was` without a trace in the database's log.
    func isAltered(since was: RemoteColumn, _ difference: TableBinding.Difference) -> Bool {
        // Without stamps, nobody knows whether a new type has changed values.
        was.stamp == nil
            ? was.declared != declared && !appendsLabels(to: was) || was.charset != charset
            : was.type != type || was.stamp != stamp && difference.isRewritten
    }
}
