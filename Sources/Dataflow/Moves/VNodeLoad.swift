/// Measures the load on each vnode, a hash range of keys that belongs to one worker, so that vnodes can be balanced
/// among the workers. The load is the size of the vnode's state and the number of rows that it has received. The
/// measurements of several workers add up.
package struct VNodeLoad: Hashable, Sendable, Codable {
    /// The approximate size of each vnode's state, in memory or on disk.
    package var bytes: [Int] = Array(repeating: 0, count: VNode.count)
    /// How many rows exchanges have sent to each.
    package var rows: [Int] = Array(repeating: 0, count: VNode.count)
    /// The bytes of rows that belong to no vnode.
    package var fixedBytes: Int = 0

    /// The number of a table's rows that are sampled to estimate their vnodes, and to estimate their sizes.
    private static let placeSamples: Int = 2048
    private static let sizeSamples: Int = 16

    package init() {}

    package static func += (sum: inout Self, more: Self) {
        sum.bytes = zip(sum.bytes, more.bytes).map(+)
        sum.rows = zip(sum.rows, more.rows).map(+)
        sum.fixedBytes += more.fixedBytes
    }

    /// Adds an estimate of a table's size, between two epochs. The table's allocated memory would be misleading,
    /// because it does not shrink when rows are removed.
    package mutating func add(_ table: StateTable, own: [Int]) {
        var weights: [(vnode: Int, count: Int)] = []
        var total = 0
        if let store: ColdStore = table.cold {
            total = store.liveBytes
            if table.place == .columns(store.key) { weights = own.map { ($0, store.rowCount(ofVNode: $0)) } }
        } else if let store: RowStore = table.store {
            let rows: [Int32] = store.withoutFree(Self.samples(below: store.rowEnd))
            guard !rows.isEmpty else { return }
            let few: [Int32] = Self.few(rows)
            total =
                StateSender.cost(of: Delta(columns: few.withUnsafeBufferPointer { store.gather($0) }, count: few.count))
                / few.count * store.count
            if table.place.isByVNode {
                weights = table.place.vnodes(count: rows.count) { column in
                    rows.withUnsafeBufferPointer { store.gather(column: column, $0) }
                }.map { ($0, 1) }
            }
        } else if let keys: KeyTable = table.keys {
            let slots: [Int32] = Self.samples(below: keys.slotEnd).filter(keys.isLive)
            let few: [Int32] = Self.few(slots).filter { table.rowCount?($0, Delta.rowsMax) ?? 0 < Delta.rowsMax }
            total =
                table.rows(of: few).reduce(0) { $0 + StateSender.cost(of: $1.rows) } / max(few.count, 1) * keys.count
            if table.hasVNodeInKey, total / max(keys.count, 1) < 1024 {
                table.forVNodes(of: slots) { weights.append(($1, 1)) }
            }
        }
        if weights.isEmpty, table.place.isByVNode { weights = own.map { ($0, 1) } }
        let sum: Int = weights.reduce(0) { $0 + $1.count }
        guard sum > 0 else { return fixedBytes += total }
        for (vnode, count) in weights { bytes[vnode] += Int(Double(total) * Double(count) / Double(sum)) }
    }

    private static func samples(below end: Int32) -> [Int32] {
        // The samples are scattered, because evenly spaced samples could coincide with a pattern in the rows.
        guard end > placeSamples else { return Array(0..<end) }
        return (0..<placeSamples).map { Int32(truncatingIfNeeded: $0 &* 2_654_435_761 % Int(end)) }
    }

    private static func few(_ all: [Int32]) -> [Int32] {
        stride(from: 0, to: all.count, by: all.count / sizeSamples + 1).map { all[$0] }
    }
}

extension RowStore {
    /// Returns the row numbers among `numbers` that are in use.
    fileprivate func withoutFree(_ numbers: [Int32]) -> [Int32] {
        guard !free.isEmpty else { return numbers }
        var isFree = [Bool](repeating: false, count: Int(rowEnd))
        for number in free { isFree[Int(number)] = true }
        return numbers.filter { !isFree[Int($0)] }
    }
}
