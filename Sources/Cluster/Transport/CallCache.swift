internal import Glibc
internal import Synchronization

// Makes it safe to repeat a call after a broken connection. The caller numbers the call with a ticket, and the serving
// node remembers the answer under that number.

/// Names a call, so that its repetition on another connection is recognised.
package struct CallTicket: Sendable, Equatable {
    package var number: Int64
    package var isRepetition: Bool

    /// The last ticket's number. It begins at the time in nanoseconds, so that a node's numbers still grow after a
    /// restart.
    private static let last = Atomic<Int64>(Int64(time(nil)) * 1_000_000_000 + Int64.random(in: 0..<1_000_000_000))

    package init(number: Int64, isRepetition: Bool) {
        self.number = number
        self.isRepetition = isRepetition
    }

    static func next() -> CallTicket {
        CallTicket(number: last.add(1, ordering: .relaxed).newValue, isRepetition: false)
    }

    /// The ticket as a header's value: its number, with a minus sign for a repetition.
    var header: String { String(isRepetition ? -number : number) }

    init?(header: String) {
        guard let number = Int64(header), number != .min else { return nil }
        self.init(number: abs(number), isRepetition: number < 0)
    }
}

/// Makes sure that a call runs at most once, although its caller repeats it after a broken connection.
///
/// The cache holds the running calls that have a ticket, and the last ones that have ended. A repetition gets the first
/// try's answer. If that answer may have been evicted, the repetition fails instead of running again.
final class CallCache: Sendable {
    private struct Key: Hashable {
        var caller: NodeName
        var number: Int64
    }

    private struct Ended {
        var key: Key
        var bytes: Int
        /// When the call ended, in nanoseconds of the monotonic clock.
        var time: Int64
    }

    /// The highest numbers among a caller's calls that are no longer kept.
    private struct Forgotten {
        var any: Int64 = 0
        /// The highest number among the calls whose repetition arrived first. Their first try may still be on its way.
        var overtaken: Int64 = 0
    }

    private struct State {
        var calls: [Key: (call: IncomingCall, overtook: Bool)] = [:]
        /// The ended calls whose answers are kept, the oldest first.
        var ended: ArraySlice<Ended> = []
        var bytes: Int = 0
        var forgotten: [NodeName: Forgotten] = [:]
    }

    private let limits: TransportLimits
    private let state = Mutex(State())

    init(_ limits: TransportLimits) { self.limits = limits }

    /// Returns the call that answers this ticket: an earlier call with the same ticket, or else `new`.
    ///
    /// - Throws: `unavailable` if the call may have run and its answer is no longer kept.
    func call(for ticket: CallTicket, of caller: NodeName, _ new: IncomingCall) throws(CallError) -> IncomingCall {
        let key = Key(caller: caller, number: ticket.number)
        let found: IncomingCall? = state.withLock { state in
            if let known = state.calls[key] { return known.call }
            let forgotten: Forgotten = state.forgotten[caller] ?? Forgotten()
            guard ticket.number > (ticket.isRepetition ? forgotten.any : forgotten.overtaken) else { return nil }
            state.calls[key] = (new, ticket.isRepetition)
            return new
        }
        guard let found else {
            throw CallError(.unavailable, "the call may have run, and its answer is no longer kept")
        }
        return found
    }

    /// Notes that a call has ended with an answer of this size, and evicts older answers to make room.
    func ended(_ ticket: CallTicket, of caller: NodeName, bytes: Int) {
        let now: Int64 = HTTP2Handler.now
        state.withLock { state in
            while let first: Ended = state.ended.first,
                state.ended.count >= limits.keptAnswersMax || state.bytes + bytes > limits.keptAnswerBytesMax
                    || now - first.time > limits.keptAnswerTime.nanoseconds
            {
                state.ended.removeFirst()
                state.bytes -= first.bytes
                var forgotten: Forgotten = state.forgotten[first.key.caller] ?? Forgotten()
                forgotten.any = max(forgotten.any, first.key.number)
                if state.calls.removeValue(forKey: first.key)?.overtook == true {
                    forgotten.overtaken = max(forgotten.overtaken, first.key.number)
                }
                state.forgotten[first.key.caller] = forgotten
            }
            state.ended.append(Ended(key: Key(caller: caller, number: ticket.number), bytes: bytes, time: now))
            state.bytes += bytes
        }
    }
}
