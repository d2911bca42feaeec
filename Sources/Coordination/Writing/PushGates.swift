internal import Actors
internal import Log
internal import Synchronization

/// A *push* is an HTTP request that appends records to a table's *topic*, its stream in the log. Pushes take no locks.
/// So while a `COMMIT` checks that the rows which it has read are unchanged and appends its own rows, a push could slip
/// in and invalidate that check. This class prevents that with a gate for each topic, which holds back this node's
/// pushes meanwhile.
///
/// Each push calls ``enter(_:)`` before its append and ``leave(_:at:)`` after it. A transaction calls
/// ``close(_:for:)``, waits until the running pushes have left, and later calls ``open(_:for:)``. At most one
/// transaction has a gate closed.
final class PushGates: Sendable {
    private struct Gate {
        /// The transaction that has closed the gate, and the signal that tells it that no push is running.
        var closer: (holder: UInt64, drained: AsyncSignal)?
        var running: Int = 0
        var waiting: [CheckedContinuation<Void, Never>] = []
        /// For each partition, the offset after the pushes that have passed. It is kept here because Kafka may report a
        /// topic's new end only a little later.
        var end: Frontier = Frontier()

        mutating func open() {
            closer.take()?.drained.notify()
            running += waiting.count
            for push in exchange(&waiting, with: []) { push.resume() }
        }
    }

    private let gates: Mutex<[String: Gate]> = Mutex([:])

    /// Returns when a push may be appended. The caller must then call ``leave(_:at:)``.
    func enter(_ topic: String) async {
        func passes(_ gate: inout Gate) -> Bool {
            if gate.closer == nil { gate.running += 1 }
            return gate.closer == nil
        }
        if gates.withLock({ passes(&$0[topic, default: Gate()]) }) { return }
        await withCheckedContinuation { push in
            gates.withLock {
                if passes(&$0[topic, default: Gate()]) { push.resume() } else { $0[topic]?.waiting.append(push) }
            }
        }
    }

    /// Ends a push. `end` covers its records, and is nil if the push has failed.
    func leave(_ topic: String, at end: Frontier?) {
        gates.withLock { gates in
            guard var gate: Gate = gates.removeValue(forKey: topic) else { return }
            gate.running -= 1
            if let end { gate.end = gate.end.merging(end) }
            if gate.running == 0 { gate.closer?.drained.notify() }
            if gate.running > 0 || gate.closer != nil || !gate.end.isEmpty { gates[topic] = gate }
        }
    }

    /// Stops new pushes to the topic. The returned signal is notified when no push is running.
    func close(_ topic: String, for holder: UInt64) -> AsyncSignal {
        let drained = AsyncSignal()
        gates.withLock { gates in
            // If another transaction has the gate closed, that transaction has lost the topic's lock. So the gate is
            // opened first.
            if gates[topic]?.closer?.holder != holder { gates[topic, default: Gate()].open() }
            gates[topic]?.closer = (holder, drained)
            if gates[topic]?.running == 0 { drained.notify() }
        }
        return drained
    }

    func end(of topic: String) -> Frontier { gates.withLock { $0[topic]?.end ?? Frontier() } }

    func open(_ topic: String, for holder: UInt64) {
        gates.withLock { if $0[topic]?.closer?.holder == holder { $0[topic]?.open() } }
    }

    /// Forgets the ends of past pushes, because a topic may have been deleted, and a new topic with its name starts at
    /// offset 0.
    func forgetEnds() {
        gates.withLock { gates in
            gates = gates.filter { $0.value.running > 0 || $0.value.closer != nil }
            for topic in Array(gates.keys) { gates[topic]?.end = Frontier() }
        }
    }
}
