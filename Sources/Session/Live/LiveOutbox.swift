internal import Coordination
internal import Dataflow
internal import Log
internal import Synchronization

/// The queue between a node's live queries and one subscribed client. ``LiveQueries`` adds a batch whenever the results
/// of the client's subscriptions change, and the client's connection takes the batches as fast as it can send them.
///
/// If the client falls behind, the waiting batches are merged into their net change, so that a slow client holds less
/// memory. A subscription whose merged changes still exceed its budget of bytes is ended with an error. The queue also
/// maps the client's subscription ids to serial numbers, so that an ended subscription gets no more updates.
final class LiveOutbox: Sendable {
    /// An update of a subscription, or its end. The subscription is identified by a number that is unique on the node.
    struct QueuedItem: Sendable {
        enum ItemContent: Sendable {
            case update(LiveUpdate)
            case failure(SessionError)
        }

        let serial: Int
        let id: Int
        var content: ItemContent
        /// The most bytes that may wait for the subscription, besides its first rows.
        var budget: Int = 0
        /// The bytes of the first rows among the changes. nil for a later update.
        var firstBytes: Int?

        var update: LiveUpdate? { if case .update(let update) = content { update } else { nil } }
        var bytes: Int { update?.changes.byteCount ?? 0 }
    }

    struct QueuedBatch: Sendable {
        let epoch: Epoch
        var position: String?
        var items: [QueuedItem]

        var bytes: Int { items.reduce(0) { $0 + $1.bytes } }
        fileprivate var weight: Int {
            items.reduce(LiveOutbox.batchWeight) { $0 + max($1.bytes - ($1.firstBytes ?? 0), 0) }
        }
    }

    private struct OutboxState {
        /// The serial numbers of the subscriptions, by their ids.
        var serials: [Int: Int] = [:]
        var queue: [QueuedBatch] = []
        /// The weight of the queue now, and its weight after the last merge.
        var weight: Int = 0
        var mergedWeight: Int = 0
        /// The place in the queue of the batches that are being merged. The client gets no batch meanwhile.
        var mergingAt: Int?
        var wantsMerge: Bool = false
        var end: SessionError?
        var listener: (@Sendable () -> Void)?

        var isMerging: Bool { mergingAt != nil }
    }

    /// Runs one merge at a time, so that merges cannot take all threads from the node's other tasks.
    private actor Merger {
        func merged(_ batches: [QueuedBatch]) -> QueuedBatch { LiveOutbox.merged(batches) }
    }

    /// The bytes that each batch counts for in addition to its rows. With this weight, up to 64 small batches wait
    /// separately before they are merged.
    private static let batchWeight: Int = 16 << 10
    private static let weightMin: Int = 1 << 20
    private static let merger = Merger()
    private static let lastSerial: Atomic<Int> = Atomic(0)

    private let state: Mutex<OutboxState> = Mutex(OutboxState())
    /// Called for each subscription that was ended because too many changes waited for it.
    private let didOverflow: @Sendable (LiveOutbox, _ serial: Int) -> Void

    init(didOverflow: @escaping @Sendable (LiveOutbox, Int) -> Void) { self.didOverflow = didOverflow }

    // MARK: The client

    /// Returns the serial number of a new subscription.
    func open(_ id: Int, countMax: Int) throws(SessionError) -> Int {
        try state.withLock { (state) throws(SessionError) in
            if let end: SessionError = state.end { throw end }
            guard state.serials[id] == nil else {
                throw SessionError(
                    .statement, .duplicateObject, "this client already has a subscription with the id \(id)")
            }
            guard state.serials.count < countMax else {
                throw SessionError(
                    .statement, .programLimitExceeded, "this client has \(countMax) subscriptions already",
                    hint: "End those that you no longer need.")
            }
            let serial: Int = Self.lastSerial.add(1, ordering: .relaxed).newValue
            state.serials[id] = serial
            return serial
        }
    }

    /// Returns the serial number of the subscription, if it had not ended.
    ///
    /// - Parameter serial: if given, a later subscription with the same id stays.
    @discardableResult
    func remove(_ id: Int, serial: Int? = nil) -> Int? {
        state.withLock { state in
            guard serial == nil || state.serials[id] == serial else { return nil }
            return state.serials.removeValue(forKey: id)
        }
    }

    func has(_ id: Int, serial: Int) -> Bool { state.withLock { $0.serials[id] == serial } }

    func listen(_ listener: @escaping @Sendable () -> Void) { state.withLock { $0.listener = listener } }

    var hasUpdates: Bool { state.withLock { $0.end != nil || !$0.isMerging && !$0.queue.isEmpty } }

    func take(upTo bytesMax: Int) throws(SessionError) -> LiveBatch? {
        try state.withLock { (state) throws(SessionError) in
            if let end: SessionError = state.end { throw end }
            while !state.isMerging, let next: QueuedBatch = state.queue.first, next.bytes <= bytesMax {
                state.queue.removeFirst()
                state.weight -= next.weight
                if state.queue.isEmpty { state.mergedWeight = 0 }
                var updates: [LiveUpdate] = []
                var failures: [(id: Int, error: SessionError)] = []
                for item in next.items where state.serials[item.id] == item.serial {
                    switch item.content {
                    case .update(let update): updates.append(update)
                    case .failure(let error):
                        failures.append((item.id, error))
                        state.serials[item.id] = nil
                    }
                }
                guard !updates.isEmpty || !failures.isEmpty else { continue }
                return LiveBatch(epoch: next.epoch, position: next.position, updates: updates, failures: failures)
            }
            return nil
        }
    }

    func close(_ error: SessionError) {
        state.withLock { state in
            defer { state = OutboxState(end: state.end ?? error) }
            return state.listener
        }?()
    }

    // MARK: The node

    var end: SessionError? { state.withLock { $0.end } }

    var isIdle: Bool { state.withLock { $0.queue.isEmpty && !$0.isMerging } }

    func waitingBytes(of serial: Int) -> Int {
        state.withLock { $0.queue.lazy.flatMap(\.items).reduce(0) { $0 + ($1.serial == serial ? $1.bytes : 0) } }
    }

    /// - Parameter mergesAll: whether rights have changed, so that the client must not get the rows that came and went.
    func add(_ batch: QueuedBatch, mergesAll: Bool = false) {
        change { state in
            state.queue.append(batch)
            state.weight += batch.weight
            state.wantsMerge = state.wantsMerge || mergesAll
        }
    }

    /// Ends a subscription after the updates that wait for it, or in their place.
    func fail(_ id: Int, serial: Int, _ error: SessionError, at epoch: Epoch, dropsUpdates: Bool) {
        if dropsUpdates {
            // The subscription gets a new serial number, so the updates under the former number are never taken.
            let last: Int = Self.lastSerial.add(1, ordering: .relaxed).newValue
            state.withLock { if $0.serials[id] == serial { $0.serials[id] = last } }
            return fail(id, serial: last, error, at: epoch, dropsUpdates: false)
        }
        add(QueuedBatch(epoch: epoch, items: [QueuedItem(serial: serial, id: id, content: .failure(error))]))
    }

    /// Changes the queue with `body`. Afterwards it begins a merge if one is due, and otherwise notifies the client.
    private func change(_ body: (inout OutboxState) -> Void) {
        let (due, listener): ([QueuedBatch], (@Sendable () -> Void)?) = state.withLock { state in
            guard state.end == nil else { return ([], nil) }
            body(&state)
            guard !state.isMerging else { return ([], nil) }
            let due: [QueuedBatch] = Self.takeDue(&state)
            return (due, due.isEmpty ? state.listener : nil)
        }
        listener?()
        guard !due.isEmpty else { return }
        Task { goOn(with: await Self.merger.merged(due)) }
    }

    private static func takeDue(_ state: inout OutboxState) -> [QueuedBatch] {
        let wantsAll: Bool = exchange(&state.wantsMerge, with: false)
        guard state.queue.count > 1 else { return [] }
        // Merged changes are merged again only when their weight has doubled, so each row is merged only a few times.
        let budget: Int = min(
            state.queue.last?.items.compactMap { $0.update == nil ? nil : $0.budget }.min() ?? .max, Int.max / 4)
        guard wantsAll || state.weight >= min(max(2 * state.mergedWeight, weightMin), budget + budget / 2) else {
            return []
        }
        // A batch of first rows is left out of the merge, because it may be large and other clients share it.
        let staying: Int = !wantsAll && state.queue[0].items.contains { $0.firstBytes != nil } ? 1 : 0
        let due = Array(state.queue[staying...])
        guard due.count > 1 else { return [] }
        state.queue.removeLast(due.count)
        state.weight -= due.reduce(0) { $0 + $1.weight }
        state.mergingAt = staying
        return due
    }

    private func goOn(with given: QueuedBatch) {
        var merged: QueuedBatch = given
        var slow: [(item: QueuedItem, reason: String)] = []
        merged.items.removeAll { item in
            guard let changes: LiveChanges = item.update?.changes else { return false }
            if !changes.fits {
                slow.append((item, changes.refusal(of: "what waits for it").message))
            } else if changes.byteCount - (item.firstBytes ?? 0) > item.budget {
                slow.append(
                    (item, "\(changes.byteCount) bytes of changes wait for it, and its budget is \(item.budget) bytes"))
            }
            return slow.last?.item.serial == item.serial
        }
        // The failure takes the place of the changes, and comes before all later ones.
        merged.items += slow.map { item, reason in
            QueuedItem(serial: item.serial, id: item.id, content: .failure(.tooSlow(reason)))
        }
        change { state in
            state.queue.insert(merged, at: state.mergingAt ?? 0)
            state.weight += merged.weight
            state.mergedWeight = merged.weight
            state.mergingAt = nil
        }
        for (item, _) in slow { didOverflow(self, item.serial) }
    }

    private static func merged(_ batches: [QueuedBatch]) -> QueuedBatch {
        var items: [QueuedItem] = []
        for (_, all) in Dictionary(grouping: batches.flatMap(\.items), by: \.serial).sorted(by: { $0.key < $1.key }) {
            // The client resumes after the last token that it has got.
            if let failure: QueuedItem = all.first(where: { $0.update == nil }) {
                items.append(failure)
                continue
            }
            var item: QueuedItem = all[all.count - 1]
            item.firstBytes = all.compactMap(\.firstBytes).last
            item.content = .update(LiveUpdate(merging: all.compactMap(\.update)))
            items.append(item)
        }
        let last: QueuedBatch = batches[batches.count - 1]
        return QueuedBatch(epoch: last.epoch, position: last.position, items: items)
    }
}

extension LiveUpdate {
    /// Merges consecutive updates into one.
    init(merging updates: [LiveUpdate]) {
        let reset: Int? = updates.lastIndex(where: \.isReset)
        let last: LiveUpdate = updates[updates.count - 1]
        self.init(
            id: last.id, isReset: reset != nil, isStale: last.isStale, token: last.token,
            changes: .merged(updates[(reset ?? 0)...].map(\.changes)))
    }
}

extension SessionError {
    /// The client may resume after its last token.
    static func tooSlow(_ reason: String) -> SessionError {
        SessionError(.overload, .programLimitExceeded, "the subscriber is too slow: \(reason)")
    }
}
