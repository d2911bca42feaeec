package import Dataflow

/// When a user deploys a change of a view (a *release*), each sink of that view is dropped and created again over the
/// view's new version. The sink's *target*, such as a Kafka topic or a PostgreSQL table, already has the old sink's
/// rows, and should not get them all a second time.
///
/// This extension makes the new sink the old one's successor. It checks that the target and the key are the same, and
/// hands over the old sink's history, so that the new sink writes only the difference. It also records the old column
/// layouts (*shapes*), which are needed for changes that the old sink has not delivered yet.
extension Deployment {
    /// The options that say where a sink's rows go and how they look. If one of them changes, the sink has a new
    /// target, to which it has written nothing yet.
    private static let optionsOfTarget: [String] = [
        "connection", "path", "url", "brokers", "host", "port", "database", "table", "index", "topic", "exchange",
        "queue",
        "routing_key", "subject", "stream", "prefix", "key", "bucket", "format", "delivery", "key_columns",
        "key_format", "value_columns",
    ]

    /// The integer types, from the narrowest to the widest.
    private static let integers: [DataType] = [.smallint, .integer, .bigint]

    /// Lets this sink go on where `old` stops, which the same change drops. It then writes only the difference of their
    /// inputs. ``notice`` says what else its target will see.
    ///
    /// - Parameters:
    ///   - before: a catalog that still has `old`.
    ///   - after: a catalog that has this sink's input, if its columns may have other names than those of the former input.
    /// - Throws: if the target could not take the difference.
    package mutating func succeed(sink old: Relation, in before: Catalog, reading after: Catalog? = nil)
        throws(Failure)
    {
        guard case .sink(let former)? = before.nodes.first(where: { $0.id == old.node })?.kind,
            case .sink(let own)? = graph.nodes.last?.kind, own.connector != "blackhole"
        else { return }
        func folder(of options: [String: String]) -> [Substring]? {
            options["folder"]?.split(separator: "/").filter { $0 != "." }
        }
        let names: [String: String] = inputNames(after: old, before, after)
        let columnOptions = SinkColumnOptions(former.options, renaming: names)
        let followed: [String: String] = columnOptions.followed
        // An option that keeps a name which has gone to another column means something else now.
        guard !columnOptions.changesKeys, followed.keys.allSatisfy({ own.options[$0] != former.options[$0] }),
            own.connector == former.connector, own.deadLetters == former.deadLetters,
            own.options["catalog"] != nil || folder(of: own.options) == folder(of: former.options),
            Self.optionsOfTarget.allSatisfy({
                SinkColumnOptions.areSame(own.options[$0], followed[$0] ?? former.options[$0], in: $0)
            })
        else {
            notice = "sink \"\(old.name)\" has another target: it writes all rows there, and leaves the former as it is"
            return
        }
        try keepKey(of: old)
        relation.isAppendOnly = relation.isAppendOnly && old.isAppendOnly
        keepWidths(of: old)
        follow(old, beginsAnew: false, before)
        follow(renames: names, formerOptions: former.options.filter { followed[$0.key] != nil })
        guard !ColumnMap(from: old.columns, to: relation.columns).isSame else { return }
        let effect: String =
            old.key.isEmpty
            ? "rows that it has written stay as they are, unless they differ in the new columns"
            : "it writes all rows again"
        notice = "sink \"\(old.name)\" gets other columns: \(effect)"
    }

    /// For each column of the former sink's input, its name in this sink's input. Empty unless these are versions of one relation.
    private func inputNames(after old: Relation, _ before: Catalog, _ after: Catalog?) -> [String: String] {
        guard !before.hasFormerNodes, let former: Relation = before.state.input(ofSink: old),
            let own: Relation = after?.state.input(ofSink: relation), former.schema?.topic == own.schema?.topic
        else { return [:] }
        return former.columnNames(in: own)
    }

    /// Updates the former column layouts after a renaming, so that undelivered changes go to the same columns under
    /// their new names. A batch that is already being written keeps the options that it had.
    private mutating func follow(renames names: [String: String], formerOptions: [String: String]) {
        guard names.contains(where: { $0.key != $0.value }), case .sink(var sink)? = graph.nodes.last?.kind else {
            return
        }
        sink.shapes = sink.shapes?.map { given in
            var shape: SinkShape = given
            shape.follow(renames: names)
            let options: [String: String] = formerOptions.merging(given.options ?? [:]) { _, earlier in earlier }
            shape.options = options.isEmpty ? nil : options
            return shape
        }
        graph.nodes[graph.nodes.count - 1].kind = .sink(sink)
    }

    /// Gives the sink the key of `old`, or throws if its input lacks that key. The target finds its rows by the names
    /// and values of the key.
    private mutating func keepKey(of old: Relation) throws(Failure) {
        let key: [Int] = old.key.map { old.columns[$0] }.compactMap { wanted in
            relation.columns.firstIndex {
                $0.name == wanted.name
                    && ($0.type == wanted.type || [$0.type, wanted.type].allSatisfy(Self.integers.contains))
            }
        }
        let isUnique: Bool = !relation.key.isEmpty && Set(relation.key).isSubset(of: key)
        guard old.key.isEmpty || key.count == old.key.count && isUnique else {
            func text(_ sink: Relation) -> String {
                let columns: [String] = sink.key.map { "\(sink.columns[$0].name) \(sink.columns[$0].type)" }
                return columns.isEmpty ? "no key" : "the key (\(columns.joined(separator: ", ")))"
            }
            throw Failure(
                .datatypeMismatch,
                "sink \"\(old.name)\" has written its rows with \(text(old)), and its new input has \(text(relation))",
                hint: "Keep the key. Or drop the sink, and create one with another name or target.")
        }
        relation.key = key
    }

    /// Integers that identify rows never get narrower. Otherwise the rows that do not fit could not be removed.
    private mutating func keepWidths(of old: Relation) {
        guard !relation.isAppendOnly, var node: GraphNode = graph.nodes.last else { return }
        var values: [Expression] = node.types.enumerated().map { .column($0, type: $1) }
        for place in old.key.isEmpty ? Array(relation.columns.indices) : relation.key {
            let column: ColumnSchema = relation.columns[place]
            guard let wide: DataType = old.columns.first(where: { $0.name == column.name })?.type,
                Self.integers.drop(while: { $0 != column.type }).dropFirst().contains(wide),
                let cast: Cast = FunctionRegistry.cast(from: column.type, to: wide)
            else { continue }
            values[place] = .call(cast.functionKey, [values[place]], type: wide)
            relation.columns[place].type = wide
        }
        let types: [DataType] = values.map(\.type)
        guard types != node.types else { return }
        graph.nodes[graph.nodes.count - 1] = GraphNode(
            id: node.id, kind: .project(values), inputs: node.inputs, types: types, owner: node.owner)
        (node.inputs, node.id, node.types) = ([node.id], OperatorID(node.id.rawValue + 1), types)
        relation.node = node.id
        graph.nodes.append(node)
    }

    /// This new sink goes on where `old` stops, and has its key. If it `beginsAnew`, it writes all its rows.
    mutating func follow(_ old: Relation, beginsAnew: Bool, _ before: Catalog) {
        relation.follow(old, beginsAnew: beginsAnew, before.state)
        relation.keepPromise(of: old)
        guard var node: GraphNode = graph.nodes.popLast(), case .sink(var sink) = node.kind,
            case .sink(let former)? = before.nodes.first(where: { $0.id == old.node })?.kind
        else { preconditionFailure("a sink's own node is its last") }
        var shapes: [SinkShape] = former.shapes ?? []
        // A sink without a sequence number was created by the same change, and never runs.
        let last: Int64? = old.sequence > 0 ? old.sequence : old.history?.inputs.last?.sequence
        if let last, shapes.last?.lastInput != last,
            sink.isOrdered != former.isOrdered || !ColumnMap(from: old.columns, to: relation.columns).isSame
        {
            shapes.append(
                SinkShape(
                    lastInput: last, columns: old.columns + (former.isOrdered == true ? SinkShape.places : []),
                    key: old.key))
        }
        // The node that commits the sink's batches (the driver) keeps older inputs than the new sink names, if the
        // sink's last batch came from them. So their layouts must stay too.
        let oldest: SinkInput? = beginsAnew ? nil : old.history?.inputs.first ?? relation.history?.inputs.first
        if beginsAnew || old.sequence > 0 { shapes.removeAll { $0.lastInput < oldest?.sequence ?? .max } }
        sink.shapes = shapes.isEmpty ? nil : shapes
        node.kind = .sink(sink)
        let spread: OperatorKind = .exchange(key: sink.spread(relation.columns, key: relation.key))
        if sink.hasTasks, graph.nodes.last?.kind != spread {
            graph.nodes.append(
                GraphNode(id: node.id, kind: spread, inputs: node.inputs, types: node.types, owner: node.owner))
            (node.inputs, node.id) = ([node.id], OperatorID(node.id.rawValue + 1))
            relation.node = node.id
        }
        graph.nodes.append(node)
    }
}
