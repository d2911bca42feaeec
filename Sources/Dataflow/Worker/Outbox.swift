/// A worker's messages for the others, and the barrier that it sends next. Its exchanges share it.
final class Outbox {
    private var messages: [OutboundMessage] = []
    /// The barriers of an epoch are numbered from 0.
    private var nextBarrier: Int = 0
    private var exchanges: ExchangeBarriers?

    /// An epoch begins. It has one barrier between two stages, unless `exchanges` names others.
    func begin(_ exchanges: ExchangeBarriers?) {
        nextBarrier = 0
        self.exchanges = exchanges
    }

    /// The last stage that needs no barrier.
    var firstStage: Int { exchanges?.freeStage ?? 0 }

    func send(_ rows: Delta, on edge: OperatorID, to target: Int) {
        let barrier = exchanges == nil ? nextBarrier : edge.rawValue
        messages.append(OutboundMessage(target: target, message: .rows(edge: edge, rows), barrier: barrier))
    }

    func sendBarrier(next: Int) {
        if let numbers: [Int] = exchanges?.takeStage() {
            for number in numbers { sendBarrier(number, next: ExchangeMessage.lastStage) }
        } else {
            sendBarrier(nextBarrier, next: next)
        }
        nextBarrier += 1
    }

    private func sendBarrier(_ number: Int, next: Int) {
        messages.append(
            OutboundMessage(target: OutboundMessage.everyone, message: .barrier(number, next: next), barrier: number))
    }

    /// All workers have reached a barrier. Returns the stage up to which this one may go on, or nil if it must wait for more.
    func pass(next: Int) -> Int? { exchanges == nil ? next : exchanges?.pass() }

    /// `body` may add messages. They wait for the next call.
    func drain(_ body: (OutboundMessage) -> Void) {
        guard !messages.isEmpty else { return }
        var taken: [OutboundMessage] = exchange(&messages, with: [])
        taken.forEach(body)
        taken.removeAll(keepingCapacity: true)
        if messages.isEmpty { messages = taken }
    }
}

/// The barriers that workers of wire version 11 wait for: one for each exchange that an epoch could reach, numbered by
/// its id. They are needed during a rolling upgrade.
struct ExchangeBarriers {
    /// The ids by stage, the next stage last.
    private var stages: [(key: Int, value: [Int])]
    private var awaited: Int = 0

    init(behind first: [Worker.Node]) {
        var open = first
        var seen: Set<OperatorID> = []
        var ids: [Int: [Int]] = [:]
        while let node = open.popLast() {
            guard seen.insert(node.spec.id).inserted else { continue }
            if node.role == .exchange { ids[node.stage, default: []].append(node.spec.id.rawValue) }
            open += node.consumers.map(\.node)
        }
        stages = ids.sorted { $0.key > $1.key }
    }

    /// The last stage before the next barriers.
    var freeStage: Int { stages.last.map { $0.key - 1 } ?? ExchangeMessage.lastStage }

    mutating func takeStage() -> [Int] {
        let ids: [Int] = stages.removeLast().value
        awaited = ids.count
        return ids
    }

    mutating func pass() -> Int? {
        awaited -= 1
        return awaited == 0 ? freeStage : nil
    }
}
