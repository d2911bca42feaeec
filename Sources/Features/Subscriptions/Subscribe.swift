internal import Coordination
internal import Dataflow
internal import SQL
internal import Session
internal import Synchronization

/// The statement `SUBSCRIBE`, for a SQL client that wants to follow a view or a query live instead of polling it. Its
/// answer has the present rows, followed by their changes, and never ends by itself. A client that has lost its
/// connection resumes with `AFTER 'token'`, using the last token that it received. This type parses the statement and
/// its options, and starts the subscription; ``ChangeRows`` formats the rows.
struct Subscribe: SubscribingStatement {
    static let form: String =
        "SUBSCRIBE [TO] {name | (query)} [AFTER 'token'] [WITH (rows = false, reset = true, position = true, budget = '64MB')]"

    private enum Subject {
        case relation(NameSyntax)
        case query(QuerySyntax, text: String, arguments: [String?])
    }

    private struct SubscribeOptions {
        var hasRows: Bool = true
        var acceptsReset: Bool = false
        var showsPosition: Bool = false
        var budget: Int = LiveRequest.budgetDefault
    }

    private let subject: Subject
    private let token: String?
    private let given: [OptionSyntax]

    init(_ parser: inout StatementParser) throws(Failure) {
        _ = parser.take("TO")
        if ["(", "SELECT", "WITH", "TABLE"].contains(where: parser.sees) {
            let isBracketed: Bool = parser.take("(")
            let start: Int = parser.location
            subject = .query(try parser.query(), text: parser.text(from: start), arguments: parser.givenArguments)
            if isBracketed { try parser.expect(")") }
        } else {
            subject = .relation(try parser.name())
        }
        token = parser.take("AFTER") ? try parser.string() : nil
        given = parser.take("WITH") ? try parser.options() : []
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let showsPosition: Bool = try options().showsPosition
        let columns: [ColumnSchema]
        var needs: [Demand] = []
        switch subject {
        case .relation(let name):
            let view: Relation = try binder.relation(name)
            guard view.hasShards else {
                throw Failure(
                    .wrongObjectType, "\"\(view.name)\" is neither a materialized view nor a table with a key",
                    at: name.location, hint: "Subscribe to a query of its rows, as in SUBSCRIBE TO (SELECT …).")
            }
            columns = view.columns
            needs = [.readSome(view.id, column: nil)]
        case .query(let query, _, _):
            guard case .query(let plan, _) = try binder.query(query), plan.locks == nil
            else { throw .unsupported("SUBSCRIBE to a query with FOR UPDATE", at: nil) }
            columns = plan.columns
        }
        let request = Mutex(try self.request(SessionSettings(), binder.catalog))
        let first: [ColumnSchema] = ChangeRows.columns(showsPosition: showsPosition)
        var action = Action(name: "SUBSCRIBE", needs: needs, isReadOnly: true) { context in
            let subscription = try await Subscription(
                request.withLock { $0 }, for: context.caller.client, context.sessions)
            let rows = ChangeRows(subscription, showsPosition: showsPosition)
            return StatementResult(.rows(Rows(first + subscription.columns, endless: rows), of: .select))
        }
        action.columns = first + columns
        action.onSession = { session in
            let settings: SessionSettings = session.settingsForSubscription
            request.withLock { $0.settings = settings }
        }
        return .action(action)
    }

    func request(_ settings: SessionSettings, _ catalog: Catalog) throws(Failure) -> LiveRequest {
        var request: LiveRequest
        switch subject {
        case .relation(let name):
            guard let view: Relation = catalog[name] else {
                throw Failure(.undefinedTable, "relation \"\(name.text)\" does not exist", at: name.location)
            }
            request = LiveRequest(.relation(view, rows: nil), settings)
        case .query(_, let text, let arguments): request = LiveRequest(.query(text, arguments: arguments), settings)
        }
        let options: SubscribeOptions = try options()
        request.start = options.hasRows ? .rows : .nothing
        // An empty token counts as none, so that a client can always pass its last token, or NULL if it has none yet.
        if let token, !token.isEmpty { request.start = .after(token) }
        request.acceptsReset = options.acceptsReset
        request.budget = options.budget
        return request
    }

    private func options() throws(Failure) -> SubscribeOptions {
        var options = SubscribeOptions()
        for option in given {
            let word: String = option.value.lowercased()
            let isOn: Bool? = ["true": true, "on": true, "1": true, "false": false, "off": false, "0": false][word]
            if option.name == "rows", let isOn {
                options.hasRows = isOn
            } else if option.name == "reset", let isOn {
                options.acceptsReset = isOn
            } else if option.name == "position", let isOn {
                options.showsPosition = isOn
            } else if option.name == "budget", let bytes: Int = ByteSize.bytes(option.value) {
                options.budget = bytes
            } else {
                throw Failure(
                    .invalidParameterValue, "invalid option of SUBSCRIBE: \(option.name) = '\(option.value)'",
                    at: option.location,
                    hint: "The options are rows = false, reset = true, position = true and budget = '64MB'.")
            }
        }
        return options
    }
}
