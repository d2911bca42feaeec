internal import Dataflow

struct CreateSink: OwnStatement {
    static let form = "CREATE SINK name FROM view WITH (connector = '…')"
    private let ifNotExists: Bool
    private let sinkName: NameSyntax
    private let input: NameSyntax
    private let written: [OptionSyntax]

    init(_ parser: inout StatementParser) throws(Failure) {
        ifNotExists = parser.take("IF NOT EXISTS")
        sinkName = try parser.name()
        if parser.sees("AS") || parser.sees("(") {
            throw .unsupported(
                "CREATE SINK … AS", at: parser.location, hint: "Create a view, then CREATE SINK name FROM view.")
        }
        try parser.expect("FROM")
        input = try parser.name(allowsKeywords: !parser.sees("WITH ("))
        written = parser.take("WITH") ? try parser.options() : []
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        try binder.create(sinkName, ifNotExists: ifNotExists) { () throws(Failure) in
            let (connector, options) = try options(binder.connectors)
            if options["path"] != nil,
                let other: Relation = binder.catalog.ordered.first(where: {
                    $0.kind == .sink && $0.firstName == sinkName.text && $0.name != sinkName.text
                })
            {
                throw Failure(
                    .duplicateTable,
                    "sink \"\(other.name)\" has kept its former name \"\(sinkName.text)\" for what it writes",
                    at: sinkName.location, hint: "Create this one with another name. You can rename it afterwards.")
            }
            return try Self.deployment(
                sinkName.text, from: input, connector: connector, options: options, binder.text, binder.catalog)
        }
    }

    static func deployment(
        _ name: String, from input: NameSyntax, connector: String, options: [String: String], _ statement: String,
        _ catalog: Catalog
    ) throws(Failure) -> (Deployment, Lowering) {
        let id: RelationID = catalog.newID(for: name)
        let binder = QueryBinder(catalog: catalog, mode: .maintained)
        let (plan, columns) = try binder.relation(input)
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

    private func options(
        _ connectors: [ConnectorDescription]
    ) throws(Failure) -> (connector: String, options: [String: String]) {
        let given = Dictionary(written.map { ($0.name, $0) }) { first, _ in first }
        guard let connector = given["connector"] else {
            throw Failure(
                .invalidParameterValue, "sink \"\(sinkName.text)\" needs option \"connector\"",
                at: sinkName.location,
                hint: "WITH (connector = 'blackhole')")
        }
        guard let sink = connectors.first(where: { $0.name == connector.value })?.sink else {
            let names = connectors.filter { $0.sink != nil }.map(\.name)
            throw Failure(
                .invalidParameterValue, "unknown connector \"\(connector.value)\" of sink \"\(sinkName.text)\"",
                at: connector.location,
                hint: Suggestion.hint(for: connector.value, among: names)
                    ?? "The connectors of sinks are \(names.joined(separator: ", ")).")
        }
        let others = OptionCheck.owners(connectors) { $0.sink?.options }
        var options: [String: String] = [:]
        for option in written where option.name != "connector" {
            try OptionCheck.check(option, among: sink.options, others, connector: connector.value)
        }
        for option in sink.options {
            if let value = given[option.name]?.value {
                if let key = option.key { options[key] = value }
            } else if let example = option.example {
                throw Failure(
                    .invalidParameterValue, "sink \"\(sinkName.text)\" needs option \"\(option.name)\"",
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
