import Cluster
import Coordination

/// Transactions read topics under their locks, and append what they have computed. Clients die or are taken for dead,
/// answers get lost, and former drivers go on. No append may miss an earlier one, and in the end nobody may wait.
struct LockWorld: World {
    enum Mutant: CaseIterable {
        case appendTwice, staleTickets, noFence, releaseDuringAppend, keepTableInDoubt, ignoreJournal, noRelease,
            noAbort
    }

    private struct Transaction {
        let holder: LockTable.Holder
        let server: Int
        var wanted: [String]
        var tickets: [String: UInt64] = [:]
        /// The ends of its topics when it got their locks.
        var read: [String: Int] = [:]
        var request: UInt64?
    }

    static let seeds: Range<UInt64> = 0..<200
    var random: UInt64
    private(set) var seen: Set<String> = []
    private let mutant: Mutant?
    /// One for each writer. The log takes only the last one's appends.
    private var servers = [LockTable()]
    private var open: [Transaction] = []
    private var appending: [Transaction] = []
    /// Committed transactions whose rows are still in the journal.
    private var journal: [Transaction] = []
    private var ends: [String: Int] = [:]
    private var number: UInt64 = 0

    init(seed: UInt64, mutant: Mutant?) {
        random = seed
        self.mutant = mutant
    }

    mutating func run() throws {
        for _ in 0..<500 {
            switch below(20) {
            case 0...2: if open.count < 5 { begin() }
            case 3...5: if let place = any(appending.indices) { try append(at: place) }
            case 6: if let committed = journal.popLast() { try write(committed) }
            case 7, 8: fail()
            default: if let place = any(open.indices) { advance(place) }
            }
        }
        for _ in 0..<60 {
            for place in open.indices.reversed() { advance(place) }
            while !appending.isEmpty { try append(at: 0) }
            while let committed = journal.popLast() { try write(committed) }
        }
        if let stuck = open.first { throw Fault(text: "a transaction waits for \(stuck.wanted) for ever") }
    }

    private mutating func begin() {
        number += 1
        var topics = ["a", "b", "c"]
        let wanted = (0...below(3)).map { _ in topics.remove(at: below(topics.count)) }
        let server = max(0, servers.count - (below(5) == 0 ? 2 : 1))
        open.append(Transaction(holder: .init(node: nil, number: number), server: server, wanted: wanted))
    }

    private mutating func fail() {
        switch below(8) {
        case 0: servers.append(LockTable())
        case 1:
            // The log does not say what has become of an append, which may still arrive.
            guard let own = any(appending) else { return }
            servers[own.server].endCommit(of: own.holder)
            if mutant != .keepTableInDoubt { servers.append(LockTable()) }
        case 2, 3:
            guard let own = any(open + appending) else { return }
            if mutant == .releaseDuringAppend { servers[own.server].endCommit(of: own.holder) }
            servers[own.server].release { $0 == own.holder }
            // Its node was removed, but runs on.
            if let place = open.firstIndex(where: { $0.holder == own.holder }) { timeOut(place) }
        case 4: if let place = any(open.indices) { end(place) }
        default: if let place = any(open.indices) { timeOut(place) }
        }
    }

    /// The client asks again. If the lock was granted, the answer is lost.
    private mutating func timeOut(_ place: Int) {
        let own = open[place]
        guard let ticket = open[place].request.take(), !servers[own.server].has([own.wanted[0]: ticket]) else { return }
        servers[own.server].withdraw(own.wanted[0], ticket: ticket)
    }

    private mutating func end(_ place: Int) {
        timeOut(place)
        let own = open.remove(at: place)
        if mutant != .noRelease { servers[own.server].release { $0 == own.holder } }
    }

    private mutating func advance(_ place: Int) {
        let own = open[place]
        guard let topic = own.wanted.first else { return commit(place) }
        if let ticket = own.request {
            let lacking = mutant == .ignoreJournal ? [] : journal.flatMap(\.read.keys)
            _ = servers[own.server].grant { lacking.contains($0) }
            guard servers[own.server].has([topic: ticket]) else { return note("wait") }
            open[place].request = nil
            open[place].wanted.removeFirst()
            open[place].tickets[topic] = ticket
            open[place].read[topic] = ends[topic] ?? 0
            return
        }
        number += 1
        if servers[own.server].request(topic, for: own.holder, ticket: number, since: Int64(own.holder.number)) {
            open[place].request = number
        } else if mutant != .noAbort {
            note("deadlock")
            end(place)
        }
    }

    private mutating func commit(_ place: Int) {
        let own = open[place]
        // The message arrives twice.
        for _ in 0..<2
        where servers[own.server].beginCommit(of: own.holder, with: mutant == .staleTickets ? [:] : own.tickets) {
            appending += mutant == .appendTwice ? [own, own] : [own]
        }
        if appending.last?.holder != own.holder { note("lost") }
        end(place)
    }

    private mutating func append(at place: Int) throws {
        let own = appending.remove(at: place)
        servers[own.server].endCommit(of: own.holder)
        guard own.server == servers.count - 1 || mutant == .noFence else { return note("fenced") }
        guard below(4) == 0 else { return try write(own) }
        note("journal")
        journal.append(own)
    }

    private mutating func write(_ own: Transaction) throws {
        note("write")
        for (topic, end) in own.read.sorted(by: <) {
            guard ends[topic] ?? 0 == end else { throw Fault(text: "an update of \(topic) is lost") }
            ends[topic] = end + 1
        }
    }

    private mutating func note(_ step: String) { seen.insert(step) }
}
