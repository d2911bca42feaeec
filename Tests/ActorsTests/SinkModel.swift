import Actors
import Dataflow
import Log
import Synchronization

struct SinkRandom: RandomNumberGenerator {
    private var state: UInt64

    init(seed: UInt64) { state = seed }

    /// SplitMix64.
    mutating func next() -> UInt64 {
        state &+= 0x9E37_79B9_7F4A_7C15
        var value = state
        value = (value ^ (value >> 30)) &* 0xBF58_476D_1CE4_E5B9
        value = (value ^ (value >> 27)) &* 0x94D0_49BB_1331_11EB
        return value ^ (value >> 31)
    }
}

/// Rows of `k bigint, v text`, changed at random from epoch to epoch.
final class ModelInput: SinkFeed {
    typealias Rows = [Int64: String]

    private struct State {
        var rng: SinkRandom
        var epochs: [Rows] = [[:]]
        var isOver = false
    }

    private let state: Mutex<State>
    private let epochsMax: Int
    /// Notified when it is over.
    let end = AsyncSignal()

    /// Whether a batch may have a row that goes from one worker to another, which it lacks with other workers.
    private let movesRows: Bool

    init(seed: UInt64, epochs: Int, movesRows: Bool = false) {
        self.movesRows = movesRows
        state = Mutex(State(rng: SinkRandom(seed: seed)))
        epochsMax = epochs
    }

    func rows(at epoch: Epoch) -> Rows? {
        state.withLock { $0.epochs.indices.contains(Int(epoch.rawValue)) ? $0.epochs[Int(epoch.rawValue)] : nil }
    }

    private func commit() -> Bool {
        state.withLock { state in
            guard state.epochs.count <= epochsMax else { return false }
            var rows = state.epochs[state.epochs.count - 1]
            for _ in 0..<Int.random(in: 0...4, using: &state.rng) {
                let key = Int64.random(in: 0..<12, using: &state.rng)
                rows[key] = Bool.random(using: &state.rng) ? "a,\"\(Int.random(in: 0...9, using: &state.rng))" : nil
            }
            state.epochs.append(rows)
            return true
        }
    }

    func newest() throws(ConnectorError) -> SinkPoint {
        for _ in 0..<state.withLock({ Int.random(in: 0...2, using: &$0.rng) }) { _ = commit() }
        return SinkPoint(epoch: Epoch(Int64(state.withLock { $0.epochs.count - 1 })), frontier: "f1", clock: nil)
    }

    /// The sink has asked for more than there is.
    var isOver: Bool { state.withLock { $0.isOver } }

    func wait(after epoch: Epoch) async {
        if commit() { return }
        state.withLock { $0.isOver = true }
        end.notify()
        await AsyncSignal().wait()
    }

    func changes(
        after epoch: Epoch, upTo point: SinkPoint?
    ) throws(ConnectorError) -> (upTo: SinkPoint, changes: [Delta]) {
        let end = if let point { point } else { try newest() }
        let net = changes(after: epoch, upTo: end.epoch)
        guard movesRows, state.withLock({ Bool.random(using: &$0.rng) }), !net.isEmpty else { return (end, net) }
        let row = [
            Column.repeating(.bigint(-1), type: .bigint, count: 1), .repeating(.text("moved"), type: .text, count: 1),
        ]
        return (end, net + [Delta(columns: row, count: 1), Delta(columns: row, count: 1).negated()])
    }

    func laterChanges(after epoch: Epoch) throws(ConnectorError) -> [Delta] {
        changes(after: epoch, upTo: try newest().epoch)
    }

    /// Whether all epochs are committed.
    var isExhausted: Bool { state.withLock { $0.epochs.count > epochsMax } }

    func changes(after epoch: Epoch, upTo end: Epoch) -> [Delta] {
        state.withLock { state in
            let (before, after) = (state.epochs[Int(epoch.rawValue)], state.epochs[Int(end.rawValue)])
            let keys = ColumnBuilder(type: .bigint)
            let values = ColumnBuilder(type: .text)
            let weights = ColumnBuilder(type: .bigint)
            var count = 0
            for key in Set(before.keys).union(after.keys).shuffled(using: &state.rng) where before[key] != after[key] {
                for (value, weight) in [(before[key], Int64(-1)), (after[key], 1)] {
                    guard let value else { continue }
                    keys.append(key)
                    values.append(value)
                    weights.append(weight)
                    count += 1
                }
            }
            guard count > 0 else { return [] }
            return [Delta(columns: [keys.finish(), values.finish()], weights: weights.finish(), count: count)]
        }
    }
}

/// Dies at random before or after a step.
final class Mortal: SinkTarget {
    private let target: any SinkTarget
    private let rng: Mutex<SinkRandom>

    private let odds: Int

    init(_ target: any SinkTarget, seed: UInt64, oneIn odds: Int = 6) {
        (self.target, self.odds) = (target, odds)
        rng = Mutex(SinkRandom(seed: seed))
    }

    var knowsArrival: Bool { target.knowsArrival }
    var awaitsRecord: Bool { target.awaitsRecord }

    private func live() throws(ConnectorError) {
        if rng.withLock({ Int.random(in: 0..<odds, using: &$0) }) == 0 { throw ConnectorError("died", isFinal: true) }
    }

    func open(_ last: SinkRecord?) async throws(ConnectorError) -> Bool {
        try live()
        let hasArrived = try await target.open(last)
        try live()
        return hasArrived
    }

    func prepare(_ batch: SinkBatch) async throws(ConnectorError) -> String? {
        try live()
        let note = try await target.prepare(batch)
        try live()
        return note
    }

    func publish(_ batch: SinkBatch) async throws(ConnectorError) {
        try live()
        try await target.publish(batch)
        try live()
    }
}
