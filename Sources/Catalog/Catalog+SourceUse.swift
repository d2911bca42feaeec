// A source is a table that is filled from an external system, whose schema can change at any time. Whether such a
// change is harmless depends on how the pipeline uses the table: dropping a column that no view reads breaks nothing.
// This file works out those facts: which columns the views and sinks read, and whether the table's columns were
// discovered at the external system or written by a user.

extension Relation {
    /// The text in a CREATE statement that marks its columns as discovered at the source, and not written by a user.
    package static let foundMark: String = "(\n    -- as the source had them\n"
    /// The text that follows ``foundMark`` if the source keeps following a schema registry or an Iceberg table.
    package static let followingMark: String = "    -- and it follows them\n"

    /// Whether the relation is a source that has taken its columns from the external system, and was not altered by
    /// hand since.
    package var hasFoundColumns: Bool { schema != nil && statement.contains(Self.foundMark) }
}

extension CatalogState {
    /// Returns how the pipeline uses a source's table.
    ///
    /// - Parameter copiesTables: whether the source's connector copies the tables of a database.
    package func use(ofSource table: Relation, copiesTables: Bool) -> SourceUse {
        var use = SourceUse(servingCount: table.columns.count)
        if table.inactive == nil, table.name != table.schema?.name { use.newName = table.name }
        use.accepted = table.orders?.accepted ?? []
        use.follows = table.statement.contains(Relation.foundMark + (copiesTables ? "" : Relation.followingMark))
        guard copiesTables else { return use }
        use.keepsRecords = table.cut == nil && table.schema?.retention == nil
        use.read = Set(columnReaders(of: table).keys)
        let readers: [GraphNode] = nodes(from: Set(nodes(ownedBy: [table.id]).map(\.id)))
        if readers.lookedUpTables.contains(table.id) { use.isLookedUp = true }
        if readers.tablesLookedUpByCommits.contains(table.id) { use.isLookedUpByCommits = true }
        return use
    }

    /// Returns, for each column index of a table, the active views and sinks whose own operators need that column.
    package func columnReaders(of table: Relation) -> [Int: Set<RelationID>] {
        guard let first: OperatorID = table.node else { return [:] }
        // A join as of a time reads the table's records, and not its rows.
        let starts: Set<OperatorID> = Set(
            nodes(ownedBy: [table.id]).filter { if case .source = $0.kind { true } else { false } }.map(\.id) + [first])
        let readers: [GraphNode] = nodes(from: starts).filter { $0.owner != table.id }
        var found: [Int: Set<RelationID>] = [:]
        /// `sources` has, for each column of the node, the table's columns from which that column is computed.
        func visit(_ node: OperatorID, _ sources: [Set<Int>]) {
            for reader in readers where reader.inputs.contains(node) {
                func origins(_ columns: some Sequence<Int>) -> Set<Int> { Set(columns.flatMap { sources[$0] }) }
                var needed: Set<Int> = []
                switch reader.kind {
                case .filter(let condition):
                    needed = origins(condition.columns)
                    visit(reader.id, sources)
                case .project(let values): visit(reader.id, values.map { origins($0.columns) })
                case .aggregate(let own): needed = origins(own.groupBy + own.calls.flatMap(\.columnsRead))
                case .exchange(let key, nil):
                    needed = origins(key)
                    visit(reader.id, sources)
                case .records: visit(reader.id, sources + [[]])
                case .versions(let own):
                    needed = origins(own.key)
                    visit(reader.id, sources.dropLast() + [[], []])
                default: needed = origins(sources.indices)
                }
                guard !standsBy(reader.owner) else { continue }
                for place in needed { found[place, default: []].insert(reader.owner) }
            }
        }
        for start in starts {
            visit(start, (node(start)?.types ?? []).indices.map { $0 < table.columns.count ? [$0] : [] })
        }
        return found
    }
}
