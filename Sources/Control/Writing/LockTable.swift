package import Cluster

/// Lets one SQL transaction at a time write to a topic (a table's part of the log), by tracking who holds each topic's
/// lock and who waits for it. The driver, the node that runs the pipeline, keeps this table for the transactions of all
/// nodes. It is a value without I/O.
///
/// A transaction calls `request` for each topic, gets its ticket from `grant`, and appends between `beginCommit` and
/// `endCommit`. A request that would deadlock is refused.
///
/// The table belongs to one writer of the log, and ends with that writer. A lock is identified by the ticket of its
/// request, so a later table never mistakes it for one of its own.
package struct LockTable: Sendable {
    /// A transaction. `node` is nil for those of the driver's node.
    package struct Holder: Hashable, Sendable {
        package let node: NodeID?
        package let number: UInt64

        package init(node: NodeID?, number: UInt64) {
            self.node = node
            self.number = number
        }
    }

    private struct Request {
        let holder: Holder
        let topic: String
        let ticket: UInt64
        let since: Int64
    }

    private var locks: [String: Request] = [:]
    /// The waiting requests, with the one that has waited longest first.
    private var waiting: [Request] = []
    /// The transactions whose appends are under way. They keep their locks until the log has answered.
    private var committing: Set<Holder> = []

    package init() {}

    package var topics: some Sequence<String> { locks.keys }

    package func holder(of topic: String) -> Holder? { locks[topic]?.holder }

    /// Whether all these locks still count.
    package func has(_ tickets: WriteRequest.Tickets) -> Bool {
        tickets.allSatisfy { locks[$0.key]?.ticket == $0.value }
    }

    /// Puts a request in line. Returns false if that would be a deadlock.
    package mutating func request(_ topic: String, for holder: Holder, ticket: UInt64, since: Int64) -> Bool {
        var blocker: Holder? = locks[topic]?.holder
        for _ in waiting where blocker != holder {
            guard let awaited: String = waiting.first(where: { $0.holder == blocker })?.topic else { break }
            blocker = locks[awaited]?.holder
            if blocker == holder { return false }
        }
        let place: Int = waiting.firstIndex { $0.since > since } ?? waiting.count
        waiting.insert(Request(holder: holder, topic: topic, ticket: ticket, since: since), at: place)
        return true
    }

    /// Gives each free lock to the request that has waited longest, and returns the tickets of the granted requests.
    /// Call it after each change.
    ///
    /// - Parameter lacksRows: whether a committed transaction's rows are still on their way from the journal to a
    ///   topic.
    package mutating func grant(unless lacksRows: (String) -> Bool) -> [UInt64] {
        var granted: [UInt64] = []
        for request in waiting where !committing.contains(request.holder) {
            // A holder asks again if it has lost the answer.
            guard holder(of: request.topic).map({ $0 == request.holder }) ?? !lacksRows(request.topic) else { continue }
            locks[request.topic] = request
            granted.append(request.ticket)
        }
        waiting.removeAll { granted.contains($0.ticket) }
        return granted
    }

    /// Takes back a request, granted or not, whose holder has not got the ticket.
    package mutating func withdraw(_ topic: String, ticket: UInt64) {
        waiting.removeAll { $0.ticket == ticket }
        if locks[topic]?.ticket == ticket { locks[topic] = nil }
    }

    /// Ends the locks of these transactions, unless their appends are under way.
    package mutating func release(where hasEnded: (Holder) -> Bool) {
        locks = locks.filter { committing.contains($0.value.holder) || !hasEnded($0.value.holder) }
    }

    /// Returns whether the holder may append. It may do so once.
    package mutating func beginCommit(of holder: Holder, with tickets: WriteRequest.Tickets) -> Bool {
        has(tickets) && committing.insert(holder).inserted
    }

    /// Releases a transaction's locks after the log has taken or refused its append. If the outcome is unknown, the
    /// whole table must be discarded instead.
    package mutating func endCommit(of holder: Holder) {
        committing.remove(holder)
        release { $0 == holder }
    }
}
