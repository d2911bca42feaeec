internal import Dataflow

/// CREATE SINK.
enum SinkBinder {
    static func bind(
        _ create: CreateSinkSyntax, _ statement: String, catalog: Catalog, _ connectors: [ConnectorDescription]
    ) throws(Failure) -> (Deployment, Lowering) {
        let name = create.name.text
        let id: RelationID = catalog.newID(for: name)
        let (connector, options) = try self.options(create, connectors)
        let binder = QueryBinder(catalog: catalog, mode: .maintained)
        let (plan, columns) = try binder.relation(create.input)
        let visible = columns.indices.filter { !columns[$0].isHidden }
        let lowering = Lowering(mode: .maintained, owner: id, catalog: catalog)
        let result = try lowering.lower(
            try Optimiser.optimise(
                ArrivalOrder(mode: .maintained).apply(.selecting(plan, visible)), for: .maintained))
        let node = lowering.node(
            .sink(OperatorKind.Sink(id: id, connector: connector, options: options)), [result.id], result.types,
            "Sink \(name): \(connector)")
        lowering.finish(node)
        let schema = visible.map {
            ColumnSchema(name: columns[$0].name, type: columns[$0].type, isNullable: columns[$0].isNullable)
        }
        let relation = Relation(
            id: id, name: name, kind: .sink, columns: schema, node: node, key: result.bestKey ?? [],
            isAppendOnly: result.isAppendOnly, dependencies: binder.dependencies, statement: statement)
        return (Deployment(relation: relation, graph: Graph(nodes: lowering.nodes)), lowering)
    }

    private static func options(
        _ create: CreateSinkSyntax, _ connectors: [ConnectorDescription]
    ) throws(Failure) -> (connector: String, options: [String: String]) {
        let given = Dictionary(create.options.map { ($0.name, $0) }) { first, _ in first }
        guard let connector = given["connector"] else {
            throw Failure(
                .invalidParameterValue, "sink \"\(create.name.text)\" needs option \"connector\"",
                at: create.name.location,
                hint: "WITH (connector = 'blackhole')")
        }
        guard let sink = connectors.first(where: { $0.name == connector.value })?.sink else {
            let names = connectors.filter { $0.sink != nil }.map(\.name)
            throw Failure(
                .invalidParameterValue, "unknown connector \"\(connector.value)\" of sink \"\(create.name.text)\"",
                at: connector.location,
                hint: Suggestion.hint(for: connector.value, among: names)
                    ?? "The connectors of sinks are \(names.joined(separator: ", ")).")
        }
        let others = OptionCheck.owners(connectors) { $0.sink?.options }
        var options: [String: String] = [:]
        for option in create.options where option.name != "connector" {
            try OptionCheck.check(option, among: sink.options, others, connector: connector.value)
        }
        for option in sink.options {
            if let value = given[option.name]?.value {
                if let key = option.key { options[key] = value }
            } else if let example = option.example {
                throw Failure(
                    .invalidParameterValue, "sink \"\(create.name.text)\" needs option \"\(option.name)\"",
                    at: connector.location,
                    hint: example)
            }
        }
        do throws(OptionProblem) {
            try sink.check?(options)
        } catch {
            throw OptionCheck.failure(error, given)
        }
        return (connector.value, options)
    }
}
