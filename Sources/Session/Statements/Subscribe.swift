internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Synchronization

/// Answers with the rows of a view, and then with its changes, without an end.
struct Subscribe: RowStatement {
    static let form: String = "SUBSCRIBE [TO] name [AFTER 'token'] [WITH (rows = false, budget = '64MB')]"
    private let name: NameSyntax
    private let token: String?
    private let given: [OptionSyntax]

    init(_ parser: inout StatementParser) throws(Failure) {
        _ = parser.take("TO")
        if parser.sees("(") || parser.sees("SELECT") {
            throw .unsupported(
                "SUBSCRIBE to a query", at: parser.location, hint: "Create a materialized view of it, and name that.")
        }
        name = try parser.name()
        token = parser.take("AFTER") ? try parser.string() : nil
        given = parser.take("WITH") ? try parser.options() : []
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let view: Relation = try binder.relation(name)
        guard view.hasShards else {
            throw Failure(
                .wrongObjectType, "\"\(name.text)\" is neither a materialized view nor a table with a key",
                at: name.location, hint: "Create a materialized view of its rows, and subscribe to that.")
        }
        let options: Subscription.Options = try self.options()
        let columns: [ColumnSchema] = ChangeRows.columns + view.columns
        var action: Action = Action(name: "SUBSCRIBE", needs: [.readSome(view.id, column: nil)], isReadOnly: true) {
            context in
            let rows = ChangeRows(
                try await Subscription(to: view, options, for: context.caller.client, context.sessions))
            let stream: Rows = Rows(
                QueryResult(columns: columns, batches: []), hasNews: { rows.hasNews },
                then: { () async throws(SessionError) -> Delta? in try await rows.next() })
            return StatementResult(.rows(stream, of: .select))
        }
        action.columns = columns
        return .action(action)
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

/// A subscription as rows. Each epoch ends with a row that has only its token.
private final class ChangeRows: Sendable {
    static let columns: [ColumnSchema] = [
        ColumnSchema(name: "_epoch", type: .bigint), ColumnSchema(name: "_diff", type: .bigint),
        ColumnSchema(name: "_token", type: .text),
    ]

    private struct Batches: Sendable {
        let all: [Delta]
    }

    private let subscription: Subscription
    /// What is left of the last changes. They count against the node's memory until all is taken.
    private let rest: Mutex<(batches: ArraySlice<Delta>, of: ViewChanges?)> = Mutex(([], nil))

    init(_ subscription: Subscription) { self.subscription = subscription }

    var hasNews: Bool { rest.withLock { !$0.batches.isEmpty } || subscription.subscriber.hasNews }

    func next() async throws(SessionError) -> Delta {
        while true {
            let batch: Delta? = rest.withLock { rest in
                defer { if rest.batches.isEmpty { rest = ([], nil) } }
                return rest.batches.popFirst()
            }
            if let batch { return batch }
            if Task.isCancelled { throw .cancelled }
            guard let changes: ViewChanges = try subscription.take() else {
                await subscription.subscriber.wait()
                continue
            }
            let batches: Batches = changes.shared { [subscription] in Self.batches($0, subscription.view.columns) }
            rest.withLock { $0 = (batches.all[...], changes) }
        }
    }

    private static func batches(_ changes: ViewChanges, _ columns: [ColumnSchema]) -> Batches {
        func batch(_ diffs: Column, _ tokens: Column, _ values: [Column]) -> Delta {
            let epochs: Column = .repeating(.bigint(changes.epoch.rawValue), type: .bigint, count: diffs.count)
            return Delta(columns: [epochs, diffs, tokens] + values, count: diffs.count)
        }
        let rows: [Delta] = changes.rows.map { rows in
            batch(
                rows.weights ?? .repeating(.bigint(1), type: .bigint, count: rows.count),
                Column(nulls: rows.count, of: .text), rows.columns)
        }
        let end: Delta = batch(
            .repeating(.bigint(0), type: .bigint, count: 1), .repeating(.text(changes.token), type: .text, count: 1),
            columns.map { Column(nulls: 1, of: $0.type) })
        return Batches(all: rows + [end])
    }
}
