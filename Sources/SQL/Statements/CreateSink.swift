internal import Dataflow

/// The statement CREATE SINK. A sink delivers the changes of a table or view, or its dead letters, to an external
/// system through a connector. Binding checks the connector's options, and compiles the operators that feed the sink.
struct CreateSink: CustomStatement {
    static let form = "CREATE SINK name FROM view WITH (connector = '…')"
    private let ifNotExists: Bool
    private let sinkName: NameSyntax
    let input: NameSyntax
    private let written: [OptionSyntax]
    private let promise: OptionSyntax?

    var allOptions: [OptionSyntax] { written + [promise].compactMap(\.self) }

    init(_ parser: inout StatementParser) throws(Failure) {
        ifNotExists = parser.take("IF NOT EXISTS")
        sinkName = try parser.name(isNew: true)
        if parser.sees("AS") || parser.sees("(") {
            throw .unsupported(
                "CREATE SINK … AS", at: parser.location, hint: "Create a view, then CREATE SINK name FROM view.")
        }
        try parser.expect("FROM")
        input = try parser.name(allowsKeywords: !parser.sees("WITH ("))
        let all: [OptionSyntax] = parser.take("WITH") ? try parser.options() : []
        (written, promise) = (all.filter { $0.name != Promise.option }, all.last { $0.name == Promise.option })
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let sinkName: NameSyntax = try binder.catalog.placed(sinkName)
        return try binder.create(sinkName, ifNotExists: ifNotExists) { () throws(Failure) in
            let (connector, given) = try options(binder.connectors, binder.catalog)
            let options: [String: String] = try SinkDefaults.completing(given, connector: connector, binder.catalog)
            if options["path"] != nil, binder.catalog.replaced == nil,
                let other: Relation = binder.catalog.ordered.first(where: {
                    $0.kind == .sink && $0.firstName == sinkName.text && $0.name != sinkName.text
                })
            {
                throw Failure(
                    .duplicateTable,
                    "sink \"\(binder.catalog.name(of: other.id))\" has kept its former name \"\(sinkName.text)\" for what it writes",
                    at: sinkName.location, hint: "Create this one with another name. You can rename it afterwards.")
            }
            var made: (Deployment, Lowering) = try Self.deployment(
                sinkName.text, from: input, connector: connector, options: binder.catalog.withoutConnection(options),
                binder.text, binder.catalog, binder.connectors)
            made.0.relation.freshness = try promise.map(Promise.length)
            try checkMark(made.0.relation, connector: connector, options)
            try ProtobufNumbers.check(made.0.relation, connector: connector, options, binder.catalog)
            if let own: String = binder.connectors.first(where: { $0.name == connector })?.sink?.notice?(options) {
                made.0.notice = own + (made.0.notice.map { ". Also, " + $0 } ?? "")
            }
            do throws(OptionProblem) {
                let sink: ConnectorDescription.Sink? = binder.connectors.first { $0.name == connector }?.sink
                try sink?.checkColumns?(options, made.0.relation.columns, made.0.relation.key)
                try sink?.formats.first { $0.name == options["format"] }?.output?.checkColumns?(made.0.relation.columns)
            } catch {
                throw OptionCheck.failure(error, Dictionary(written.map { ($0.name, $0) }) { first, _ in first })
            }
            return made
        }
    }

    static func deployment(
        _ name: String, from input: NameSyntax, connector: String, options: [String: String], _ statement: String,
        _ catalog: Catalog, _ connectors: [ConnectorDescription]
    ) throws(Failure) -> (Deployment, Lowering) {
        let id: RelationID = catalog.newID(for: name)
        let lowering = Lowering(mode: .maintained, owner: id, catalog: catalog)
        var source: SinkSource =
            if let dead = try DeadLetterInput(input, catalog) { dead.lower(lowering) } else {
                try rows(of: input, lowering)
            }
        var relation = Relation(
            id: id, name: name, kind: .sink, columns: source.columns, node: nil, key: source.key,
            isAppendOnly: source.isAppendOnly, dependencies: source.dependencies, statement: statement)
        relation.bindings = source.binding
        var options: [String: String] = options
        options[Restriction.sinkOption] = source.binding.flatMap { _ in
            Restriction.digest(ofInputsOf: relation, catalog.state) { catalog.restriction?($0) }
        }
        var sink = OperatorKind.Sink(id: id, connector: connector, options: options)
        sink.deadLetters = source.deadLetters
        sink.failureHold = source.failureHold
        var types: [DataType] = source.columns.map(\.type)
        let writesEvents: Bool =
            source.deadLetters == nil && source.key.isEmpty
            && connectors.first { $0.name == connector }?.sink?.hasFormat == true
        let path: EventPath? = writesEvents ? EventPath(to: source.inputs[0], lowering) : nil
        if let path, path.expiring == nil {
            source.inputs = [path.lower()]
            types += SinkShape.places.map(\.type)
            sink.isOrdered = true
        }
        if sink.hasTasks {
            let key: [Int] = sink.spread(source.columns, key: source.key)
            source.inputs = [lowering.node(.exchange(key: key), source.inputs, types, "Exchange to the tasks")]
        }
        let node = lowering.node(.sink(sink), source.inputs, types, "Sink \(name): \(connector)")
        lowering.finish(node)
        try ExternalWatermarks.check(lowering.nodes, of: name, catalog)
        relation.node = node
        let exclusions: [RelationID] = source.dependencies.flatMap(catalog.state.exclusions(on:)).map(\.id)
        if source.deadLetters == nil, !exclusions.isEmpty { relation.exclusions = exclusions }
        var made = Deployment(relation: relation, graph: Graph(nodes: lowering.nodes))
        made.notice = path?.expiring.map {
            "the rows of a batch leave in no order, because \"\($0.name)\" deletes old records and a materialized view keeps no order. "
                + "A sink of a plain view keeps it, but lacks the deleted records."
        }
        return (made, lowering)
    }

    private static func rows(of input: NameSyntax, _ lowering: Lowering) throws(Failure) -> SinkSource {
        let read: SinkPolicies.Input = try SinkPolicies.input(input, lowering.catalog)
        let columns: [Scope.Column] = read.columns
        let visible = columns.indices.filter { !columns[$0].isHidden || columns[$0].isKey }
        func lower(_ plan: Plan, by lowering: Lowering) throws(Failure) -> (rows: Lowered, hold: FailureHold?) {
            let optimised: Plan = try Optimiser.optimise(
                ArrivalOrder(mode: .maintained).apply(.selecting(plan, visible)), for: .maintained)
            let unknown = UnknownRows(lowering)
            return (try unknown.lowerKnownRows(of: optimised), unknown.failureHold(of: optimised))
        }
        let (result, hold): (Lowered, FailureHold?) = try lower(read.plan, by: lowering)
        if lowering.usesClock {
            let subject: String = read.whole == nil ? "a sink of a view" : "a sink under a policy"
            throw .unsupported("\(subject) with this use of now()", at: nil, hint: TemporalFilters.hint)
        }
        // Policies only leave rows out, so the sink has the same key with and without them.
        var key: [Int]? = result.bestKey
        if let whole: Plan = read.whole {
            key = try lower(whole, by: Lowering(mode: .maintained, owner: "", catalog: lowering.catalog)).rows.bestKey
        }
        let schema = visible.map {
            ColumnSchema(
                name: columns[$0].name, type: columns[$0].type, modifier: columns[$0].label.modifier,
                isNullable: columns[$0].isNullable)
        }
        return SinkSource(
            inputs: [result.id], columns: schema, key: key ?? [], isAppendOnly: result.isAppendOnly,
            dependencies: read.dependencies, binding: read.binding, failureHold: hold)
    }

    /// A JSON or CSV sink flags a removed row in an extra field, `_deleted` or `__deleted`. Refuses an input whose own
    /// columns take both names.
    private func checkMark(_ sink: Relation, connector: String, _ options: [String: String]) throws(Failure) {
        guard connector != "blackhole", ["json", "csv"].contains(options["format"] ?? FormatDescription.standardName),
            !sink.isAppendOnly, Set(sink.columns.map(\.name)).isSuperset(of: ["_deleted", "__deleted"])
        else { return }
        throw Failure(
            .duplicateColumn,
            "\"\(input.text)\" has the columns \"_deleted\" and \"__deleted\", and the sink needs one of these names to mark removed rows",
            at: input.location, hint: "Give one of them another name in a view.")
    }

    private func options(
        _ connectors: [ConnectorDescription], _ catalog: Catalog
    ) throws(Failure) -> (connector: String, options: [String: String]) {
        let written: [OptionSyntax] = try catalog.connected(written, connectors)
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
        let own: FormatDescription.Output? =
            sink.formats.first { $0.name == options["format"] ?? FormatDescription.standardName }?.output
        for format in sink.formats {
            let others: [String] = (format.output?.options ?? []).map(\.name).filter { name in
                own?.options.contains { $0.name == name } != true && !given.isOfConnection(name)
            }
            guard let option = others.lazy.compactMap({ given[$0] }).first else { continue }
            throw Failure(
                .invalidParameterValue, "option \"\(option.name)\" is only for \(format.title)", at: option.location,
                hint: "Add format = '\(format.name)'.")
        }
        do throws(OptionProblem) {
            try sink.check?(options)
            try own?.check?(connector.value, options)
        } catch {
            throw OptionCheck.failure(error, given)
        }
        return (connector.value, options)
    }
}
