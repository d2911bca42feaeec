internal import Dataflow

/// A user can export bad data with `CREATE SINK s FROM orders.dead`. Such *dead letters* are the records that a table
/// has refused, or the rows that a materialized view has failed on. ``CreateSink`` uses this type to recognise such an
/// input name, check the user's rights, and add the operators that feed the sink.
///
/// The sink's dead letters are computed from the log like any other rows, so the sink keeps its delivery guarantee. For
/// a view, that takes a second set of the view's operators, as far as they cannot be shared.
struct DeadLetterInput {
    /// The view, or all serving tables of one topic.
    private let owners: [Relation]
    private let kind: OperatorKind.Sink.DeadLetters

    /// Returns nil unless the name is that of dead letters.
    init?(_ name: NameSyntax, _ catalog: Catalog) throws(Failure) {
        guard catalog[name] == nil, let ownerName: NameSyntax = name.ownerOfDeadLetters else { return nil }
        let owner: String = ownerName.text
        var topic: String = owner
        switch catalog[ownerName] {
        case let view? where view.isQueryable:
            try catalog.check(.readDeadLetters, view.id, at: name.location)
            (owners, kind) = ([view], .ofView)
            return
        case let sink? where sink.kind == .sink:
            throw Failure(
                .wrongObjectType, "a sink cannot read the dead letters of sink \"\(owner)\"", at: name.location,
                hint: "Read them with SELECT * FROM \(SQLText.identifier(name.text)).")
        case let other?:
            guard let schema: TableSchema = other.schema else {
                throw Failure(
                    .wrongObjectType, "\"\(owner)\" has no dead letters", at: name.location,
                    hint: "A sink can read the dead letters of a table or a materialized view.")
            }
            topic = schema.topic
        case nil: break
        }
        let named: RelationID? = catalog[ownerName]?.id
        owners = catalog.ordered.filter { $0.schema?.topic == topic && ($0.id == named || !catalog.standsBy($0.id)) }
        kind = .ofTable
        if owners.isEmpty { return nil }
        try catalog.check(.readDeadLetters, owners[0].id, at: name.location)
    }

    /// Adds the operators that the sink reads, and returns the description of its input.
    func lower(_ lowering: Lowering) -> SinkSource {
        let catalog: Catalog = lowering.catalog
        let ids: [RelationID] = owners.map(\.id)
        guard kind == .ofView else {
            let sources: [GraphNode] = catalog.nodes.filter {
                if case .source(let table) = $0.kind { ids.contains(table) } else { false }
            }
            sources.forEach(lowering.read)
            return SinkSource(
                inputs: sources.map(\.id), columns: TableSchema.deadLetterColumns, isAppendOnly: true,
                dependencies: ids.sorted(), deadLetters: kind)
        }
        let last: [OperatorID] = catalog.nodes.first { $0.id == owners[0].node }?.inputs ?? []
        // The copy stops at other views and at tables, because their errors are their own.
        var (needed, own): (Set<OperatorID>, [GraphNode]) = (Set(last), [])
        for node in catalog.nodes.reversed() where needed.contains(node.id) {
            lowering.read(node)
            if case .view = node.kind { continue }
            if catalog[node.owner]?.schema != nil { continue }
            needed.formUnion(node.inputs)
            own.append(node)
        }
        var copies: [OperatorID: OperatorID] = [:]
        for node in own.reversed() {
            copies[node.id] = lowering.node(
                node.kind, node.inputs.map { copies[$0] ?? $0 }, node.types,
                "As in \(owners[0].name): \(node.kind.name)")
        }
        return SinkSource(
            inputs: last.map { copies[$0] ?? $0 }, columns: TableSchema.rowErrorColumns,
            dependencies: (ids + owners[0].dependencies).sorted(), deadLetters: kind)
    }
}

/// The input of a sink: the operators that it reads, and the columns and key of their rows.
struct SinkSource {
    var inputs: [OperatorID]
    var columns: [ColumnSchema]
    var key: [Int] = []
    var isAppendOnly: Bool = false
    var dependencies: [RelationID]
    var deadLetters: OperatorKind.Sink.DeadLetters?
    /// See ``SinkPolicies/Input/binding``.
    var binding: [String: RelationID]?
    var failureHold: FailureHold?
}
