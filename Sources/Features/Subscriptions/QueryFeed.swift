internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session
internal import Synchronization

/// Runs a query again when what it reads has changed, and tells the difference.
///
/// Each run has the client's present rights and the present versions of the views. So a token has an epoch and a checksum of
/// the client's rows: it resumes only if the query still gives these rows for that epoch. Unless the client is an
/// administrator, a ``TokenSigner`` signs it together with the query's text.
final class QueryFeed: Feed {
    private struct State {
        var rows: [Delta] = []
        /// The query leaves the node at least as much time as it takes.
        var restsUntil: ContinuousClock.Instant = .now
        var waiting: ChangeBatches?
        /// That of the last run.
        var policy: Policy?
        /// Whether the query or one of its policies reads the clock.
        var readsClock: Bool = false
    }

    private let text: String
    private let columns: [ColumnSchema]
    private let session: SQLSession
    private let platform: Platform
    private let budget: Int
    /// They only tell that something has changed.
    private let inputs: [Subscription]
    private let bell = Doorbell()
    private let state = Mutex(State())
    private let signer: TokenSigner?

    /// Without a change, it runs again after so long: the clock, a system table or a policy's sub-query may give other rows.
    private var patience: Duration { .seconds(state.withLock { $0.readsClock } ? 1 : 10) }

    init(
        _ text: String, _ plan: QueryPlan, over relations: [Relation], _ options: Subscription.Options,
        _ settings: SessionSettings, _ context: Action.Context
    ) async throws(SessionError) {
        self.text = text
        columns = plan.columns
        budget = options.budget
        platform = context.platform
        signer = try await Subscription.signer(for: context.rights, context.sessions)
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
            guard case let parts = token.prefix(while: { $0 != "~" }).split(separator: "-"), parts.count == 2,
                let epoch = Int64(parts[0]), epoch > 0
            else {
                throw SessionError(
                    .statement, .invalidParameterValue, "\"\(token.prefix(60))\" is not a token of this query")
            }
            var past: SessionSettings = settings
            past.asOf = .epoch(Epoch(epoch))
            let rows: [Delta]? = try await formerRows(
                in: context.sessions.open(past, for: context.caller.client),
                areKnownToClient: signer?.hasSigned(token, of: text) == true)
            guard let rows, checksum(of: rows) == parts[1] else {
                throw SessionError(
                    .statement, .snapshotTooOld, "the query no longer gives the rows that this token was for",
                    hint: "Its views or your rights have changed. Subscribe without a token to begin with all rows.")
            }
            state.withLock { $0.rows = rows }
        }
        let (changes, epoch): ([Delta], Epoch) = try await run()
        let first: ChangeBatches = batches(options.start == .nothing ? [] : changes, epoch)
        state.withLock { $0.waiting = first }
    }

    /// The rows at a token's epoch. Only a client that has had them needs no HISTORY.
    ///
    /// - Returns: nil if the query fails for a row. The client's rights of today may reach rows that it never had, and
    ///   the error would quote them.
    private func formerRows(in past: SQLSession, areKnownToClient: Bool) async throws(SessionError) -> [Delta]? {
        do {
            return try await SQLSession.$repeatsFormerRead.withValue(areKnownToClient) {
                try await answer(in: past).rows
            }
        } catch {
            let failure = SessionError(any: error)
            guard areKnownToClient, failure.origin == .execution, failure.code != .snapshotTooOld else { throw failure }
            return nil
        }
    }

    var hasNews: Bool { state.withLock { $0.waiting != nil } }

    func next() async throws(SessionError) -> ChangeBatches? {
        if let own: ChangeBatches = state.withLock({ $0.waiting.take() }) { return own }
        let began: ContinuousClock.Instant = .now
        while try !hasChanged(), ContinuousClock.now < began + patience, !Task.isCancelled {
            await bell.wait(atMost: .seconds(1))
        }
        if case let rest = state.withLock({ $0.restsUntil }) - .now, rest > .zero {
            await Doorbell().wait(atMost: rest)
        }
        let (changes, epoch): ([Delta], Epoch) = try await run()
        return changes.isEmpty && ContinuousClock.now < began + .seconds(10) ? nil : batches(changes, epoch)
    }

    private func batches(_ changes: [Delta], _ epoch: Epoch) -> ChangeBatches {
        let token: String = "\(epoch)-\(checksum(of: state.withLock { $0.rows }))"
        return ChangeBatches(changes, of: columns, epoch: epoch, token: signer?.signed(token, of: text) ?? token)
    }

    /// It does not depend on the order of the rows.
    private func checksum(of rows: [Delta]) -> String {
        let encoder = KeyEncoder(types: columns.map(\.type), equality: .exact)
        var sum: UInt64 = 0
        for batch in rows {
            let keys: EncodedKeys = encoder.encode(batch.columns, count: batch.count)
            withExtendedLifetime(keys) {
                for row in 0..<batch.count {
                    sum &+= keys.hashes[row] &* UInt64(truncatingIfNeeded: batch.weight(at: row))
                }
            }
        }
        return String(sum, radix: 16)
    }

    private func hasChanged() throws(SessionError) -> Bool {
        var hasChanged: Bool = state.withLock { $0.policy !== platform.lastPolicy }
        do throws(SessionError) {
            for input in inputs {
                while let changes: ViewChanges = try input.take() {
                    if changes.rows.contains(where: { $0.count > 0 }) { hasChanged = true }
                }
            }
        } catch {
            var own: SessionError = error
            // An input's token is not the client's.
            if own.hint != nil { own.hint = "Subscribe again." }
            throw own
        }
        return hasChanged
    }

    private func run() async throws(SessionError) -> (changes: [Delta], epoch: Epoch) {
        let began: ContinuousClock.Instant = .now
        let policy: Policy? = platform.lastPolicy
        if state.withLock({ exchange(&$0.policy, with: policy) }) !== policy {
            let readsClock: Bool = try await session.readsClock(text)
            state.withLock { $0.readsClock = readsClock }
        }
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
