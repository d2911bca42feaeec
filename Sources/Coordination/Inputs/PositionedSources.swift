internal import Actors
internal import Dataflow

/// A client that has written to PostgreSQL or Kafka can ask a query to wait for that write, by naming a position in
/// that system, such as an LSN. This index finds the sources that such a position refers to, among the sources under
/// the queried tables. It lists only sources whose connectors know positions. ``SourcePositions`` builds it for each
/// version of the catalog, and does the waiting.
struct PositionedSources: Sendable {
    struct Source: Sendable {
        /// The id of the source's group, or the topic of an external table.
        var id: String
        var positioning: Positioning
        /// The name of its connection, if it has one.
        var connection: String?
        var taskCount: Int = 1
        /// Set for an external table, which has no task.
        var external: ControlState.Topic?
    }

    /// A source, and those of its tables that a reader depends on.
    struct Use: Sendable {
        var source: Source
        var tables: [TableSchema]
        /// What clients call the source's positions: the name of its connection, or else of a table.
        var name: String

        var topics: [String] { Set(tables.map(\.topic)).sorted() }
    }

    /// The sources, by the topics of their tables.
    private var sources: [String: Source] = [:]
    private var tableNames: [RelationID: String] = [:]
    private var groups: [String: SourceGroup] = [:]
    /// The ids of the sources that a client means by a name: that of a connection, or of a table.
    private var named: [String: Set<String>] = [:]
    /// The forms of positions that the sources with each name understand. nil stands for any name.
    private var forms: [String?: Set<ExternalPosition.Form>] = [:]

    init(_ state: ControlState, _ connectors: ConnectorRegistry) {
        func source(_ id: String, _ table: TableSchema) -> Source? {
            (connectors.kind(named: table.connector) as? any PositionedConnector).map {
                Source(id: id, positioning: $0.positioning(of: table), connection: table.options[Connection.option])
            }
        }
        for group in state.sourceGroups {
            guard let first = group.members.first, var source = source(group.id, first.schema) else { continue }
            source.taskCount = group.taskCount
            groups[group.id] = group
            for member in group.members { sources[member.schema.topic] = source }
        }
        for topic in state.orderedTopics where topic.plan.origin.outside is any PositionedTopic {
            guard let table = topic.tables.last?.schema else { continue }
            sources[table.topic] = source(table.topic, state.catalog.connected(table))
            sources[table.topic]?.external = topic
        }
        for (topic, source) in sources {
            let tables = state.topics[topic]?.tables.map(\.schema.id) ?? []
            for id in tables { tableNames[id] = state.catalog.name(of: id) }
            for name in (tables.map { tableNames[$0] } + [source.connection]).compactMap(\.self) {
                named[name, default: []].insert(source.id)
                forms[name, default: []].insert(source.positioning.form)
            }
            forms[nil, default: []].insert(source.positioning.form)
        }
    }

    var isEmpty: Bool { sources.isEmpty }

    func group(_ id: String) -> SourceGroup? { groups[id] }

    /// The sources of these tables, in order of their ids.
    func uses(of tables: [TableSchema]) -> [Use] {
        var uses: [String: Use] = [:]
        for table in tables {
            guard let source = sources[table.topic] else { continue }
            let name = source.connection ?? tableNames[table.id] ?? table.name
            uses[source.id, default: Use(source: source, tables: [], name: name)].tables.append(table)
        }
        return uses.values.sorted { $0.source.id < $1.source.id }
    }

    /// What a reader of these tables waits for at each of their sources.
    func goals(of wanted: WantedWrites, for tables: [TableSchema]) throws(WaitFailure) -> [(Use, SourceGoal)] {
        let uses = uses(of: tables)
        var positions: [String: [ExternalPosition]] = [:]
        for item in wanted.positions {
            let form = item.position.form
            guard forms[item.name]?.contains(form) == true else { throw .noSource(form, name: item.name) }
            let meant = uses.filter { use in
                use.source.positioning.form == form && item.name.map { named[$0]?.contains(use.source.id) } != false
            }
            guard Set(meant.map(\.source.positioning.server)).count <= 1 else {
                throw .ambiguous(meant.map { ($0.tables[0].id, $0.name) })
            }
            for use in meant { positions[use.source.id, default: []].append(item.position) }
        }
        return uses.compactMap { use in
            let own = positions[use.source.id] ?? []
            guard wanted.includesEnds || !own.isEmpty else { return nil }
            let isPolled = use.source.positioning.isPolled
            return (use, SourceGoal(positions: isPolled ? [] : own, includesEnd: wanted.includesEnds || isPolled))
        }
    }
}

extension ControlState {
    /// The tables that any of these relations read. Dead letters count as the relation that they belong to.
    func tables(underAll relations: [RelationID]) -> [TableSchema] {
        var seen: Set<RelationID> = []
        return relations.flatMap { id -> [TableSchema] in
            guard let owner = id.ownerOfDeadLetters else { return tables(under: id) }
            return topics[owner]?.tables.map(\.schema) ?? tables(under: RelationID(owner))
        }.filter { seen.insert($0.id).inserted }
    }
}
