internal import Coordination
internal import Dataflow
internal import SQL
internal import Session
internal import Synchronization

/// Answers with the rows of a view or a query, and then with their changes, without an end.
struct Subscribe: RowStatement {
    static let form: String = "SUBSCRIBE [TO] {name | (query)} [AFTER 'token'] [WITH (rows = false, budget = '64MB')]"

    private enum Subject {
        case relation(NameSyntax)
        case query(QuerySyntax, text: String)
    }

    private let subject: Subject
    private let token: String?
    private let given: [OptionSyntax]

    init(_ parser: inout StatementParser) throws(Failure) {
        _ = parser.take("TO")
        if ["(", "SELECT", "WITH", "TABLE"].contains(where: parser.sees) {
            let isBracketed: Bool = parser.take("(")
            let start: Int = parser.location
            subject = .query(try parser.query(), text: parser.text(from: start))
            if isBracketed { try parser.expect(")") }
        } else {
            subject = .relation(try parser.name())
        }
        token = parser.take("AFTER") ? try parser.string() : nil
        given = parser.take("WITH") ? try parser.options() : []
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let options: Subscription.Options = try self.options()
        switch subject {
        case .relation(let name):
            let view: Relation = try Self.checked(try binder.relation(name), at: name.location)
            return .action(
                Self.action(view.columns, needs: [.readSome(view.id, column: nil)]) { context in
                    ViewFeed(try await Subscription(to: view, options, for: context.caller.client, context.sessions))
                })
        case .query(let query, let text):
            guard case .query(let plan, let read) = try binder.query(query), plan.locks == nil
            else { throw .unsupported("SUBSCRIBE to a query with FOR UPDATE", at: nil) }
            let relations: [Relation] = try read.map { id throws(Failure) in
                guard let relation: Relation = binder.catalog[id] else {
                    throw .unsupported("SUBSCRIBE to dead letters", at: nil)
                }
                return try Self.checked(relation, at: nil)
            }
            let settings = Mutex(SessionSettings())
            var action: Action = Self.action(plan.columns, needs: []) { context in
                if context.rights?.mayDoAll != false, relations.count == 1, plan.readsSystem != true,
                    let each = RowByRow(plan, over: relations[0]), await !each.mayBeHeld(context.platform)
                {
                    return ViewFeed(
                        try await Subscription(to: relations[0], options, for: context.caller.client, context.sessions),
                        (each, context.platform))
                }
                return try await QueryFeed(text, plan, over: relations, options, settings.withLock { $0 }, context)
            }
            action.onSession = { session in
                let own: SessionSettings = session.settings
                settings.withLock { $0 = own }
            }
            return .action(action)
        }
    }

    private static func checked(_ relation: Relation, at location: Int?) throws(Failure) -> Relation {
        guard relation.hasShards else {
            throw Failure(
                .wrongObjectType, "\"\(relation.name)\" is neither a materialized view nor a table with a key",
                at: location, hint: "Create a materialized view of its rows, and subscribe to that.")
        }
        return relation
    }

    private static func action(
        _ columns: [ColumnSchema], needs: [Demand],
        _ begin: @escaping @Sendable (Action.Context) async throws -> any Feed
    ) -> Action {
        var action = Action(name: "SUBSCRIBE", needs: needs, isReadOnly: true) { context in
            let rows = ChangeRows(try await begin(context))
            let stream = Rows(ChangeRows.columns + columns, hasNews: { rows.hasNews }) {
                () async throws(SessionError) in
                try await rows.next()
            }
            return StatementResult(.rows(stream, of: .select))
        }
        action.columns = ChangeRows.columns + columns
        return action
    }

    private func options() throws(Failure) -> Subscription.Options {
        var options: Subscription.Options = Subscription.Options()
        for option in given {
            let word: String = option.value.lowercased()
            if option.name == "rows", ["true", "on", "1", "false", "off", "0"].contains(word) {
                options.start = ["true", "on", "1"].contains(word) ? .rows : .nothing
            } else if option.name == "budget", let bytes: Int = ByteSize.bytes(option.value) {
                options.budget = bytes
            } else {
                throw Failure(
                    .invalidParameterValue, "invalid option of SUBSCRIBE: \(option.name) = '\(option.value)'",
                    at: option.location, hint: "The options are rows = false and budget = '64MB'.")
            }
        }
        // So that a client can pass its last token, or NULL if it has none yet.
        if let token, !token.isEmpty { options.start = .after(token) }
        return options
    }
}
