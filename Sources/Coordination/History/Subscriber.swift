internal import Actors
package import Dataflow
package import Log
internal import Synchronization

/// The changes that one client has still to take. If it falls behind, they are merged into their net change.
package final class Subscriber: Sendable {
    private struct State {
        /// The rows, or what was missed before a resume. It does not count against the budget.
        var first: ViewChanges?
        var queue: [ViewChanges] = []
        /// What the queue weighs, and from which weight on it is merged.
        var weight: Int = 0
        var mergesAt: Int = 0
        /// The oldest changes are being merged, and are not in the queue meanwhile.
        var isMerging: Bool = false
        /// Comes after the queue.
        var end: CoordinationError?
        var listener: (@Sendable () -> Void)?
        /// See ``hold(from:)``. The second is for the test after the one that runs.
        var held: Epoch?
        var heldNext: Epoch?
        var test: (@Sendable (Subscriber) async -> Void)?
        var isTesting: Bool = false

        var isHeldBack: Bool { (first ?? queue.first).map { $0.epoch >= held ?? .max } == true }
    }

    /// The bytes of merged changes that may wait, unless a client asks for another budget.
    package static let budgetDefault: Int = 64 << 20
    /// Each epoch weighs this besides its rows. So 64 small ones wait apart before they are merged.
    private static let (epochWeight, weightMin): (Int, Int) = (16 << 10, 1 << 20)

    private let state: Mutex<State> = Mutex(State())
    private let bell: Doorbell = Doorbell()
    private let budget: Int
    private let merger: ChangeMerger
    /// nil for an administrator.
    private let signer: TokenSigner?
    package let filter: RowFilter?
    /// The last tokens that the user got. They outlive the subscription.
    private let tokens: Mutex<[String]> = Mutex([])
    private let inputs: Mutex<[RelationID]>

    private static let tokensMax: Int = 32

    init(budget: Int, merger: ChangeMerger, signer: TokenSigner?, filter: RowFilter?) {
        (self.budget, self.merger) = (min(budget, Int.max / 4), merger)
        self.signer = signer
        self.filter = filter
        inputs = Mutex(filter?.relations ?? [])
        state.withLock { $0.mergesAt = mergesAt(after: 0) }
    }

    /// The merged changes are merged again when as much has come, so each row is merged only a few times.
    private func mergesAt(after bytes: Int) -> Int { min(max(2 * bytes, Self.weightMin), budget + budget / 2) }

    // MARK: The client

    /// The next changes. nil if there are none yet, or if they have more than `bytesMax` bytes.
    ///
    /// - Throws: why the subscription has ended, at each call.
    package func take(upTo bytesMax: Int = .max) throws(CoordinationError) -> ViewChanges? {
        let taken = try state.withLock { (state) throws(CoordinationError) -> (ViewChanges, String, isFirst: Bool)? in
            guard let next: ViewChanges = state.first ?? (state.isMerging ? nil : state.queue.first) else {
                if let end: CoordinationError = state.end, !state.isMerging { throw end }
                return nil
            }
            guard next.byteCount <= bytesMax, !state.isHeldBack else { return nil }
            if state.first == nil {
                state.queue.removeFirst()
                state.weight -= next.byteCount + Self.epochWeight
                if state.queue.isEmpty { state.mergesAt = mergesAt(after: 0) }
            }
            let token: String = signer?.signed(ResumeTokens.marked(next.token, by: filter)) ?? next.token
            tokens.withLock { tokens in
                if tokens.count == (signer == nil ? 1 : Self.tokensMax) { tokens.removeFirst() }
                tokens.append(token)
            }
            return (next, token, state.first.take() != nil)
        }
        guard let (changes, token, isFirst) = taken else { return nil }
        guard let filter else { return signer == nil ? changes : ViewChanges(changes, token: token) }
        do throws(CoordinationError) {
            // The first ones are filtered already. They may take back rows of a former filter.
            let rows: [Delta] = isFirst ? changes.rows : try filter.rows(changes.rows)
            return ViewChanges(rows, epoch: changes.epoch, token: token, in: changes.budget)
        } catch {
            close(error)
            throw error
        }
    }

    package var lastToken: String? { tokens.withLock { $0.last } }

    func gave(_ token: String, to user: TokenSigner?) -> Bool {
        user?.holder == signer?.holder && tokens.withLock { $0.contains(token) }
    }

    /// Whether ``take(upTo:)`` has changes or an error.
    package var hasNews: Bool {
        state.withLock { !$0.isHeldBack && ($0.first != nil || !$0.isMerging && (!$0.queue.isEmpty || $0.end != nil)) }
    }

    /// Returns when there may be news, every few seconds, or when the task is cancelled. One task may wait at a time.
    package func wait() async { await bell.wait() }

    /// From now on, `listener` is called instead of ending a ``wait()``. It must return at once.
    package func listen(_ listener: @escaping @Sendable () -> Void) { state.withLock { $0.listener = listener } }

    /// Drops what waits. ``take(upTo:)`` throws this from now on.
    package func close(_ error: CoordinationError) {
        let listener: (@Sendable () -> Void)? = state.withLock { state in
            defer { state = State(end: error) }
            return state.listener
        }
        if let listener { listener() } else { bell.ring() }
    }

    /// Sets what looks at the client's rights after a ``hold(from:)``. If it does not close the subscriber, changes go on.
    package func vet(_ test: @escaping @Sendable (Subscriber) async -> Void) {
        state.withLock { $0.test = test }
        wake()
    }

    /// Changes from this epoch on wait until the test has run anew.
    package func hold(from epoch: Epoch = .min) {
        state.withLock { state in
            state.held = min(state.held ?? epoch, epoch)
            if state.isTesting { state.heldNext = min(state.heldNext ?? epoch, epoch) }
            beginTest(&state)
        }
    }

    /// Runs the test anew, whether or not the client takes its changes. It holds none of them back.
    func checkRights() { if signer != nil { hold(from: .max) } }

    /// A change of these relations may give it another filter.
    package var watched: [RelationID] {
        get { inputs.withLock { $0 } }
        set { inputs.withLock { $0 = newValue } }
    }

    private func beginTest(_ state: inout State) {
        guard let test = state.test, !state.isTesting, state.held != nil else { return }
        state.isTesting = true
        Task {
            await test(self)
            self.state.withLock { state in
                state.held = state.heldNext.take()
                state.isTesting = false
            }
            wake()
        }
    }

    // MARK: The node

    package var isOver: Bool { state.withLock { $0.end != nil } }

    var waitingBytes: Int { state.withLock { $0.queue.reduce($0.first?.byteCount ?? 0) { $0 + $1.byteCount } } }

    func begin(with first: ViewChanges) { state.withLock { $0.first = first } }

    func add(_ changes: ViewChanges) {
        // These are later than the filter's clock. The client gets them with the next filter.
        guard filter?.clock == nil else { return }
        // The client's time may have ended before these rows were written.
        if filter?.readsClock == true, !changes.rows.isEmpty { hold(from: changes.epoch) }
        let due: [ViewChanges]? = state.withLock { state in
            guard state.end == nil else { return nil }
            state.queue.append(changes)
            state.weight += changes.byteCount + Self.epochWeight
            guard !state.isMerging, state.queue.count > 1, state.weight >= state.mergesAt else { return nil }
            defer { (state.queue, state.weight, state.isMerging) = ([], 0, true) }
            return state.queue
        }
        guard let due else { return wake() }
        merger.merge(due, for: self)
    }

    func goOn(with merged: ViewChanges) {
        state.withLock { state in
            guard state.isMerging else { return }
            state.isMerging = false
            guard merged.byteCount <= budget, merged.fits else {
                let reason: String =
                    merged.fits
                    ? "\(merged.byteCount) bytes of changes wait for it, and its budget is \(budget)"
                    : merged.memory.refusal("what waits for it")
                (state.queue, state.end) = ([], CoordinationError(.tooLarge, "the subscriber is too slow: \(reason)"))
                return
            }
            state.queue.insert(merged, at: 0)
            state.weight += merged.byteCount + Self.epochWeight
            state.mergesAt = mergesAt(after: merged.byteCount)
        }
        wake()
    }

    /// No more changes come. The client still gets those that wait.
    func end(_ error: CoordinationError) {
        state.withLock { $0.end = $0.end ?? error }
        wake()
    }

    func wake() {
        let listener: (@Sendable () -> Void)? = state.withLock { state in
            beginTest(&state)
            return state.listener
        }
        if let listener { listener() } else { bell.ring() }
    }
}

extension RowFilter {
    func rows(_ all: [Delta]) throws(CoordinationError) -> [Delta] {
        // The error's own message may have a value of a hidden row.
        do throws(QueryError) { return try apply(all) } catch {
            throw CoordinationError(.notWritable, "a policy fails for a row (\(error.code))")
        }
    }
}
