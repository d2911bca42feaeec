internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session
internal import Synchronization

/// Runs a query again when what it reads has changed, and tells the difference. Its token is an epoch.
///
/// Each run has the client's present rights and the present versions of the views.
final class QueryFeed: Feed {
    private struct State {
        var rows: [Delta] = []
        /// The query leaves the node at least as much time as it takes.
        var restsUntil: ContinuousClock.Instant = .now
        var waiting: ChangeBatches?
    }

    private let text: String
    private let columns: [ColumnSchema]
    private let session: SQLSession
    private let budget: Int
    /// They only tell that something has changed.
    private let inputs: [Subscription]
    private let bell = Doorbell()
    private let state = Mutex(State())
    /// Without a change, it runs again after so long: the clock or the client's rights may give other rows.
    private let patience: Duration

    init(
        _ text: String, _ plan: QueryPlan, over relations: [Relation], _ options: Subscription.Options,
        _ settings: SessionSettings, _ context: Action.Context
    ) async throws(SessionError) {
        self.text = text
        columns = plan.columns
        budget = options.budget
        patience = .seconds(plan.readsClock ? 1 : 10)
        session = context.sessions.open(settings, for: context.caller.client)
        var quiet = Subscription.Options()
        quiet.start = .nothing
        var inputs: [Subscription] = []
        for relation in relations {
            inputs.append(try await Subscription(to: relation, quiet, for: .node, context.sessions))
        }
        self.inputs = inputs
        for input in inputs { input.listen { [bell] in bell.ring() } }
        if case .after(let token) = options.start {
            guard let epoch: Int64 = Int64(token), epoch > 0 else {
                throw SessionError(
                    .statement, .invalidParameterValue, "\"\(token.prefix(60))\" is not a token of this query")
            }
            var past: SessionSettings = settings
            past.asOf = .epoch(Epoch(epoch))
            let rows: [Delta] = try await answer(in: context.sessions.open(past, for: context.caller.client)).rows
            state.withLock { $0.rows = rows }
        }
        let (changes, epoch): ([Delta], Epoch) = try await run()
        state.withLock { $0.waiting = batches(options.start == .nothing ? [] : changes, epoch) }
    }

    var hasNews: Bool { state.withLock { $0.waiting != nil } }

    func next() async throws(SessionError) -> ChangeBatches? {
        if let own: ChangeBatches = state.withLock({ $0.waiting.take() }) { return own }
        let began: ContinuousClock.Instant = .now
        while try !hasChanged(), ContinuousClock.now < began + patience, !Task.isCancelled {
            await bell.wait(atMost: began + patience - .now)
        }
        if case let rest = state.withLock({ $0.restsUntil }) - .now, rest > .zero {
            await Doorbell().wait(atMost: rest)
        }
        let (changes, epoch): ([Delta], Epoch) = try await run()
        return changes.isEmpty && ContinuousClock.now < began + .seconds(10) ? nil : batches(changes, epoch)
    }

    private func batches(_ changes: [Delta], _ epoch: Epoch) -> ChangeBatches {
        ChangeBatches(changes, of: columns, epoch: epoch, token: epoch.description)
    }

    private func hasChanged() throws(SessionError) -> Bool {
        var hasChanged: Bool = false
        for input in inputs {
            while let changes: ViewChanges = try input.take() {
                if changes.rows.contains(where: { $0.count > 0 }) { hasChanged = true }
            }
        }
        return hasChanged
    }

    private func run() async throws(SessionError) -> (changes: [Delta], epoch: Epoch) {
        let began: ContinuousClock.Instant = .now
        let (rows, epoch): ([Delta], Epoch) = try await answer(in: session)
        let former: [Delta] = state.withLock { exchange(&$0.rows, with: rows) }
        let changes: [Delta] = former.changes(to: rows, columns)
        state.withLock { $0.restsUntil = .now + (.now - began) }
        return (changes, epoch)
    }

    private func answer(in session: SQLSession) async throws(SessionError) -> (rows: [Delta], epoch: Epoch) {
        let result: StatementResult? = try await session.execute(text).first
        guard result?.rows?.columns.map(\.type) == columns.map(\.type) else {
            throw SessionError(
                .statement, .featureNotSupported, "the query now has other columns", hint: "Subscribe again.")
        }
        var rows: [Delta] = []
        var bytes: Int = 0
        while let batch: Delta = try await result?.rows?.pull() {
            rows.append(batch)
            bytes += batch.byteCount
            guard bytes <= budget else {
                throw SessionError(
                    .statement, .programLimitExceeded,
                    "the query's rows take more than the subscription's budget of \(budget) bytes",
                    hint: "Create a materialized view of it, and subscribe to that.")
            }
        }
        return (rows, result?.epoch ?? Epoch(0))
    }
}
