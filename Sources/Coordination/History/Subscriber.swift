internal import Actors
internal import Dataflow
internal import Log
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
        /// See ``vet(_:)``. Changes after the epoch wait for it.
        var test: (@Sendable () async -> CoordinationError?)?
        var tested: Epoch = .max
        var isTesting: Bool = false

        var isHeldBack: Bool { (first ?? queue.first).map { $0.epoch > tested } == true }
    }

    /// The bytes of merged changes that may wait, unless a client asks for another budget.
    package static let budgetDefault: Int = 64 << 20
    /// Each epoch weighs this besides its rows. So 64 small ones wait apart before they are merged.
    private static let (epochWeight, weightMin): (Int, Int) = (16 << 10, 1 << 20)

    private let state: Mutex<State> = Mutex(State())
    private let bell: Doorbell = Doorbell()
    private let budget: Int
    private let merger: ChangeMerger

    init(budget: Int, merger: ChangeMerger) {
        (self.budget, self.merger) = (min(budget, Int.max / 4), merger)
        state.withLock { $0.mergesAt = mergesAt(after: 0) }
    }

    /// The merged changes are merged again when as much has come, so each row is merged only a few times.
    private func mergesAt(after bytes: Int) -> Int { min(max(2 * bytes, Self.weightMin), budget + budget / 2) }

    // MARK: The client

    /// The next changes. nil if there are none yet, or if they have more than `bytesMax` bytes.
    ///
    /// - Throws: why the subscription has ended, at each call.
    package func take(upTo bytesMax: Int = .max) throws(CoordinationError) -> ViewChanges? {
        try state.withLock { (state) throws(CoordinationError) -> ViewChanges? in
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
            state.first = nil
            return next
        }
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

    /// From now on, changes go out only after `test` has run behind their epoch. Its error ends the subscription.
    package func vet(_ test: @escaping @Sendable () async -> CoordinationError?) {
        state.withLock { state in
            state.test = test
            state.tested = .min
        }
        wake()
    }

    private func beginTest(_ state: inout State) {
        guard let test = state.test, !state.isTesting, let epoch: Epoch = (state.queue.last ?? state.first)?.epoch,
            epoch > state.tested
        else { return }
        state.isTesting = true
        Task {
            if let error: CoordinationError = await test() { return close(error) }
            self.state.withLock { state in
                state.tested = epoch
                state.isTesting = false
            }
            wake()
        }
    }

    // MARK: The node

    var isOver: Bool { state.withLock { $0.end != nil } }

    var waitingBytes: Int { state.withLock { $0.queue.reduce($0.first?.byteCount ?? 0) { $0 + $1.byteCount } } }

    func begin(with first: ViewChanges) { state.withLock { $0.first = first } }

    func add(_ changes: ViewChanges) {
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
