package import Dataflow

// A view may call a function that is not repeatable, such as a web service. Such a function is *recorded*: its answers
// are stored in a table, so that computing the view again gives the same rows.
//
// This file compiles each call into an outer join with that table. A row without an answer fails with the error
// `RecordedFunction.waiting`, whose message holds the arguments (the *question*), and the arrival of the answer takes
// that error back. The file also serves the code that fetches the answers: it finds the views that call a function, and
// builds an operator graph that yields their questions.

/// Binds the calls of recorded functions.
extension ExpressionBinder {
    /// Binds a call of a recorded function. Returns nil if the call is of another function.
    func recordedCall(_ call: CallSyntax, _ location: Int) throws(Failure) -> Expression? {
        guard let queries, let table: Relation = try queries.recorded(call, location) else { return nil }
        guard readsOtherRows else { throw .unsupported("a recorded function in \(clause)", at: location) }
        try checkPlain(call, location)
        let (operands, types): ([Bound], [DataType]) = (try bindAll(call.arguments), table.parameters.map(\.type))
        guard zip(call.argumentNames, table.parameters).allSatisfy({ $0 ?? $1.name == $1.name }) else {
            throw missing(call, operands, location, hint: "Give the arguments in the order of the parameters.")
        }
        _ = try choose([types], call, operands, location)
        let answers: Plan = .selecting(try queries.rows(of: table, at: location).plan, Array(table.columns.indices))
        let version: Expression = .literal(.integer(Int32(table.recorded?.version ?? 0)), type: .integer)
        let isOwn: Expression = Unnested.equal(answers.columns[table.columns.count - 1], version, isStrict: true)
        let hides: Bool = queries.mode == .adHoc && queries.catalog.refusal?(.read, table.id) != nil
        var value: Expression = try Self.result(of: table, hidesFailures: hides)
        let arguments: [Expression] = try converted(operands, to: types)
        searchTypes[call.name] = TypeLabel(table.columns[types.count]).ownType
        for (given, answer) in queries.catalog.answers[table.id] ?? [] {
            let result: Expression = .literal(answer, type: table.resultType)
            if arguments.map(\.literalValue) == given { return result }
            let same: [Expression] = types.enumerated().map {
                Unnested.equal(.column($0, type: $1), .literal(given[$0], type: $1), isStrict: true)
            }
            value = .branches(
                [Expression.Branch(condition: Plan.conjunction(same) ?? same[0], value: result)], otherwise: value,
                type: result.type)
        }
        return add(
            SubqueryUse(
                kind: .answer(arguments, value: value),
                plan: .filter(answers, isOwn), correlations: [], type: table.resultType, isNullable: true,
                location: location))
    }

    /// Returns the call's value, as an expression over the arguments followed by the columns of their answer.
    private static func result(of table: Relation, hidesFailures: Bool) throws(Failure) -> Expression {
        let names: [String] = table.parameters.indices.map { "a\($0)" }
        let columns: [Scope.Column] = zip(
            names + names.map { $0 + "_" } + RecordedFunction.ownColumns, table.parameters + table.columns
        )
        .map { Scope.Column(name: $0, type: $1.type, isNullable: true) }
        func bound(_ text: String) throws(Failure) -> Expression {
            var parser = try StatementParser(text)
            return try TextStyle.standard.apply { () throws(Failure) in
                try ExpressionBinder(scope: Scope(columns: columns), clause: "a call").bind(try parser.expression())
                    .expression
            }
        }
        func check(_ test: String, _ code: SQLState, _ message: String) throws(Failure) -> Expression {
            .call(
                Expression.checkKey, [try bound(test), .literal(.text(code.text), type: .text), try bound(message)],
                type: .boolean)
        }
        let question: String =
            "\(SQLText.literal(table.questionPrefix)) || ARRAY[\(names.map { $0 + "::text" }.joined(separator: ", "))]::text"
        let failure: String = hidesFailures ? SQLText.literal(RecordedFunction.hiddenFailure) : "error"
        let isGood: Expression = .and([
            try bound(names.map { $0 + " IS NOT NULL" }.joined(separator: " AND ")),
            try check("version IS NOT NULL", RecordedFunction.waiting, question),
            try check(
                "error IS NULL", .externalRoutineException,
                "coalesce(\(SQLText.literal(table.id.label + ": ")) || \(failure), '')"),
        ])
        return .branches(
            [Expression.Branch(condition: isGood, value: try bound("result"))],
            otherwise: .literal(.null, type: table.resultType), type: table.resultType)
    }
}

extension QueryBinder {
    /// See ``Relation/onlyCalls``.
    var onlyCalls: Bool? { recordedCalls > 0 && recordedCalls == answerReads ? true : nil }

    /// The recorded function that a call means. The statement then depends on it.
    fileprivate func recorded(_ call: CallSyntax, _ location: Int) throws(Failure) -> Relation? {
        let name: NameSyntax = Self.name(of: call)
        var found: Relation? = innermostView.map { $0.input(named: name, in: catalog) } ?? catalog[name]
        if innermostView == nil, catalog.keepsPlugins, let old: Relation = catalog.replaced.flatMap({ catalog[$0] }) {
            found = old.input(named: name, in: catalog).flatMap(successor) ?? found
        }
        guard let found, found.recorded != nil else {
            guard let code = PluginRegistry.candidates(named: call.name, kind: .recorded).first?.signature,
                !FunctionRegistry.functionNames.contains(call.name), functions(for: call).isEmpty
            else { return nil }
            throw Failure(
                .undefinedFunction, "function \(call.name) is not pure, so its answers must be recorded", at: location,
                hint: "Write this first: \(code.recordingStatement)")
        }
        if readsAsClient { try catalog.check(.call, found.id, at: location) }
        recordedCalls += 1
        note(found.id, as: name.text)
        return found
    }
}

extension Plan {
    /// Filters a plan of row errors. With `waiting`, it keeps the errors of rows that wait for an answer, and otherwise
    /// all other errors.
    func rowErrors(waiting: Bool) -> Plan {
        let waits: Expression = Unnested.equal(
            columns[0], .literal(.text(RecordedFunction.waiting.text), type: .text), isStrict: true)
        return .filter(self, waiting ? waits : .not(waits))
    }
}

extension Catalog {
    /// The materialized views and sinks whose own operators call a recorded function.
    package func callers(of function: RelationID) -> [Relation] {
        var (open, seen): ([RelationID], Set<RelationID>) = (readers(of: function), [])
        while let id: RelationID = open.popLast() {
            if seen.insert(id).inserted, self[id]?.isInlined == true { open += readers(of: id) }
        }
        return relations(among: seen).filter { !$0.isInlined }
    }

    /// The view that makes each call on the way to this one, the first call first.
    package func calls(below view: Relation) -> [Relation] {
        nodes(upTo: Set([view.node].compactMap(\.self))).flatMap { node in
            Set(node.kind.expressions.flatMap(\.waits)).compactMap { _ in self[node.owner] }
        }
    }

    /// A graph whose row errors are the questions of these relations: those that are open, or else all.
    package func questionGraph(of callers: [Relation], withAnswered: Bool) -> [GraphNode] {
        var copies: [GraphNode] = []
        for node in nodes(upTo: Set(callers.compactMap(\.node))) {
            // A row fails only once, so each call gets a copy of its operator.
            for wait in Set(node.kind.expressions.flatMap(\.waits)) {
                let always: Expression = wait.with(
                    children: [.literal(.boolean(false), type: .boolean)] + wait.children.dropFirst())
                let number: Int = nextOperator + copies.count
                let owner: RelationID = RelationID("_dataprism.questions.\(number)")
                let kind: OperatorKind = node.kind.mapping {
                    $0.rewriting { withAnswered && $0 == wait ? always : nil }
                }
                copies += [
                    GraphNode(id: OperatorID(number), kind: kind, inputs: node.inputs, types: node.types, owner: owner),
                    GraphNode(
                        id: OperatorID(number + 1), kind: .sink(.init(id: owner, connector: "blackhole", options: [:])),
                        inputs: [OperatorID(number)], types: node.types, owner: owner),
                ]
            }
        }
        return nodes(upTo: Set(copies.flatMap(\.inputs))) + copies
    }
}
