internal import Cluster
package import Actors
package import Dataflow

// A source is a table that a connector fills from another system. This file derives from the catalog which connectors
// must run, and with which columns and options. It also gives their tasks the names that users see.
//
// While a change of the pipeline's SQL (a release) is being deployed or can be rolled back, one connector feeds both
// the old and the new version of a table. So the columns of both versions are combined, and so are the commands that
// users have given them, such as pause and reset.

extension ControlState {
    /// The sources of all tables that have tasks.
    package var sourceGroups: [SourceGroup] {
        connectors.groups(
            of: topics(of: catalog.relations(with: .connector).map(\.id)).compactMap { topic in
                guard let table: TableSchema = fedTable(of: topic) else { return nil }
                return SourceGroup.Member(
                    schema: catalog.connected(table), partitionCount: topic.partitionCount,
                    createdVersion: topic.createdVersion, createdTime: topic.createdTime,
                    orders: orders(of: topic))
            })
    }

    /// The table whose options and columns the topic's source follows. nil if it has no task.
    private func fedTable(of topic: Topic) -> TableSchema? {
        guard var table: TableSchema = servingTables(of: topic).last(where: { connectors.hasTask($0.schema) })?.schema
        else { return nil }
        // These sources must know whether the table chooses among a key's rows by itself.
        if table.connector == "kafka" || connectors.copiesTables(table),
            case .upsert(_, let column?)? = catalog.node(catalog[table.id]?.node)?.kind
        {
            table.options["newest_by"] = table.columns[column].name
        }
        // A connector that copies tables stores only the columns that it is asked for, so the columns of the release's
        // other version are added.
        for other in topic.tables.map(\.schema) where other.id != table.id && connectors.copiesTables(table) {
            // A renamed column is read under its other name.
            var known: Set<String> = Set(table.columns.map(\.name)).union((table.lineage?.fields.aliases ?? [:]).keys)
            if let later = other.lineage, later.predecessor == table.id {
                known.formUnion(later.renamed.values)
            } else {
                known.formUnion(table.lineage?.retired ?? [])
            }
            table.columns += other.columns.filter { !known.contains($0.name) }
        }
        guard connectors.copiesTables(table), var lineage = table.lineage,
            topic.tables.contains(where: { $0.schema.id == lineage.predecessor })
        else { return table }
        // The older version that is kept knows only the former column names, while this version knows both names.
        for (former, name) in lineage.renamed where lineage.fields.aliases.removeValue(forKey: former) != nil {
            for place in table.columns.indices where table.columns[place].name == name {
                table.columns[place].name = former
            }
            lineage.fields.aliases = lineage.fields.aliases.mapValues { $0 == name ? former : $0 }
            lineage.retired.removeAll { $0 == former }
        }
        table.lineage = lineage
        return table
    }

    /// Combines the orders, such as pause and reset, that were given to any version of a topic's table.
    private func orders(of topic: Topic) -> SinkOrders? {
        let all: [SinkOrders] = topic.tables.compactMap { catalog[$0.schema.id]?.orders }
        guard var orders: SinkOrders = all.first else { return nil }
        orders.isPaused = all.contains(where: \.isPaused)
        (orders.resetAt, orders.retriedAt) = (all.compactMap(\.resetAt).max(), all.compactMap(\.retriedAt).max())
        // A running task gets the accepted changes together with its table, so they are left out here.
        orders.accepted = nil
        return orders == SinkOrders() ? nil : orders
    }

    /// Returns the table with its ``TableSchema/use`` filled in, if its source reports changes of the upstream system.
    package func withUse(_ table: TableSchema) -> TableSchema {
        guard connectors.tellsChanges(table), let relation: Relation = catalog[table.id] else { return table }
        var table: TableSchema = table
        table.use = catalog.use(ofSource: relation, copiesTables: connectors.copiesTables(table))
        if member(below: WireVersions.safeDefaults) != nil { table.use?.hasFormerNodes = true }
        return table
    }

    /// All tables that a source feeds, with their versions.
    package func tables(of group: SourceGroup) -> [TableSchema] {
        group.members.flatMap { topics[$0.schema.topic]?.tables.map(\.schema) ?? [] }
    }

    /// Returns the name under which users see a task: its table's name, and for later tasks a slash and their number.
    package func name(ofTask task: String) -> String {
        // Only the id of a shared source has a blank.
        if task.contains(" "), let shared: SourceGroup = sourceGroups.first(where: { $0.id == task }),
            let oldest: SourceGroup.Member = shared.members.min(by: { $0.createdVersion < $1.createdVersion })
        {
            return catalog.name(of: oldest.schema.id)
        }
        guard catalog[RelationID(task)] == nil, let slash: String.Index = task.lastIndex(of: "/"),
            Int(task[slash...].dropFirst()) != nil
        else { return catalog.name(of: RelationID(task)) }
        return catalog.name(of: RelationID(String(task[..<slash]))) + task[slash...]
    }
}
