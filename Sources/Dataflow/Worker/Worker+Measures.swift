internal import Synchronization

// Measurements that a worker takes for monitoring: the share of NULLs in a table's columns, the most frequent key of an
// exchange, the bytes that reach a sink, and which operator is running now. None of them affects the rows that
// operators produce.

/// How many of a table's rows were looked at, and how many of these had NULL in each column.
package struct NullCounts: Sendable, Codable, Hashable {
    package var rows: Int64 = 0
    package var columns: [Int64] = []

    package init() {}

    /// How many rows of one batch are looked at.
    private static let rowsMax: Int = 256

    /// Samples a batch. Deletions do not count, because they have only their key.
    mutating func note(_ delta: Delta, width: Int) {
        if columns.count < width { columns += Array(repeating: 0, count: width - columns.count) }
        let step: Int = delta.count / Self.rowsMax | 1
        let picks: StrideTo<Int> = stride(from: 0, to: delta.count, by: step)
        rows += Int64(picks.count { delta.weight(at: $0) == 1 })
        for (place, column) in delta.columns.prefix(width).enumerated() where column.validity != nil {
            columns[place] += Int64(picks.count { column.isNull($0) && delta.weight(at: $0) == 1 })
        }
    }

    func adding(_ other: NullCounts) -> NullCounts {
        var sum: NullCounts = self
        (sum.rows, sum.columns) = (rows + other.rows, columns.adding(other.columns))
        return sum
    }
}

extension [Int64] {
    /// Adds two lists element by element. The shorter list counts as padded with zeros.
    func adding(_ other: [Int64]) -> [Int64] {
        (0..<Swift.max(count, other.count)).map { ($0 < count ? self[$0] : 0) + ($0 < other.count ? other[$0] : 0) }
    }
}

extension Worker {
    /// The extra measurements of exchanges, sources and sinks, besides their rows and time.
    final class Meter {
        /// Set only for an exchange.
        var keys: KeySampler?
        /// Set only for a source.
        var nulls: NullCounts?
        /// For a sink, the size of the rows that it has received.
        var bytesIn: Int64?

        init?(_ spec: GraphNode) {
            switch spec.kind {
            case .exchange(let key, _): keys = KeySampler(key: key, types: spec.types)
            case .source: nulls = NullCounts()
            case .sink: bytesIn = 0
            default: return nil
            }
        }

        func note(_ delta: Delta, at now: Int64) {
            keys?.note(delta, at: now)
            if let before: Int64 = bytesIn { bytesIn = before + Int64(delta.byteCount) }
        }
    }

    /// Adds the time that decoding a batch of a source has taken. `whole` are its rows, if they have all of the table's
    /// columns.
    package func noteDecoding(of source: OperatorID, nanoseconds: Int64, whole: Delta?, width: Int) {
        guard let node: Node = entry(source) else { return }
        node.nanoseconds += nanoseconds
        if let whole { node.meter?.nulls?.note(whole, width: width) }
    }
}

/// Shows other threads which relations need each of a worker's operators.
package final class OperatorReaders: Sendable {
    fileprivate let all = Mutex<[OperatorID: Set<RelationID>]>([:])

    func set(_ readers: Set<RelationID>, of id: OperatorID) { all.withLock { $0[id] = readers } }

    func remove(_ ids: Set<OperatorID>) { all.withLock { for id in ids { $0[id] = nil } } }
}

/// Shows other threads which operator a worker's thread is in. One batch may keep it there for minutes.
package final class WorkerActivity: Sendable {
    /// The id of the running operator, or -1 if none runs.
    private let id: Atomic<Int> = Atomic(-1)
    private let since: Atomic<Int64> = Atomic(0)

    package init() {}

    @inline(__always)
    func show(_ working: (node: Worker.Node, since: Int64)?) {
        since.store(working?.since ?? 0, ordering: .relaxed)
        id.store(working?.node.id.rawValue ?? -1, ordering: .relaxed)
        ProcessMemory.charge(to: working?.node.id)
    }

    /// See ``Worker/relationsAtWork``.
    package func relations(among readers: OperatorReaders) -> Set<RelationID> {
        readers.all.withLock { $0[OperatorID(id.load(ordering: .relaxed))] ?? [] }
    }

    /// The time that the running operator has taken and that is not counted yet. nil if no operator is running.
    package func uncounted(at now: Int64) -> OperatorStatistics? {
        let (id, since): (Int, Int64) = (id.load(ordering: .relaxed), since.load(ordering: .relaxed))
        guard id >= 0, since > 0, now > since else { return nil }
        return OperatorStatistics(
            id: OperatorID(id), kind: "", owner: "", rowsIn: 0, rowsOut: 0, stateEntries: 0, stateBytes: 0,
            nanoseconds: now - since)
    }
}
