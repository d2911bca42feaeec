/// Sends each row to the worker that owns the vnode of its key. This worker's own rows pass on at once.
final class ExchangeOperator: Operator {
    private let key: [Int]
    private let index: Int
    private let workerCount: Int
    private let encoder: KeyEncoder
    private let encoded = EncodedKeys()
    private let send: (Int, Delta) -> Void
    /// The owner of each vnode.
    private let owners: [Int32]
    private let combiner: Combiner?
    /// The rows of other vnodes are dropped (``VNodeCut``). nil for none.
    var vnodes: Range<Int>?

    /// `send` sends a batch to another worker.
    init(
        key: [Int], combine: OperatorKind.Combine? = nil, types: [DataType], index: Int, workerCount: Int,
        owners: [Int32], send: @escaping (Int, Delta) -> Void
    ) {
        self.key = key
        self.index = index
        self.workerCount = workerCount
        self.send = send
        encoder = KeyEncoder(types: key.map { types[$0] }, equality: .sql)
        self.owners = owners
        combiner = combine.map { Combiner($0, types: types) }
    }

    override var needsFlush: Bool { false }

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {
        var delta: Delta = delta
        if let vnodes, !UpsertOperator.isTruncation(delta) {
            delta = delta.kept(VNodeRows(columns: key, vnodes: vnodes))
            guard delta.count > 0 else { return }
        }
        guard workerCount > 1 else { return emit(delta) }
        if UpsertOperator.isTruncation(delta) {
            for target in 0..<workerCount where target != index { send(target, delta) }
            return emit(delta)
        }
        encoder.encode(key.map { delta.columns[$0] }, count: delta.count, into: encoded)
        if let made = combiner?.combined(delta, hashes: encoded.hashes) {
            for part in made where part.count > 0 {
                encoder.encode(key.map { part.columns[$0] }, count: part.count, into: encoded)
                place(part, emit)
            }
        } else {
            place(delta, emit)
        }
    }

    /// Sends the rows whose keys were encoded last.
    private func place(_ delta: Delta, _ emit: (Delta) -> Void) {
        // Sorts the rows by owner: counts them, then places them.
        withUnsafeTemporaryAllocation(of: Int32.self, capacity: delta.count) { rows in
            withUnsafeTemporaryAllocation(of: Int.self, capacity: workerCount + 1) { ends in
                ends.initialize(repeating: 0)
                let hashes = encoded.hashes
                let shift: UInt64 = VNode.shift
                owners.withUnsafeBufferPointer { owners in
                    for row in 0..<delta.count {
                        ends[Int(owners[VNode.of(hash: hashes[row], shift: shift)]) &+ 1] &+= 1
                    }
                    for target in 0..<workerCount { ends[target + 1] += ends[target] }
                    // Each owner's end moves from its start to its end.
                    for row in 0..<delta.count {
                        let target = Int(owners[VNode.of(hash: hashes[row], shift: shift)])
                        rows[ends[target]] = Int32(truncatingIfNeeded: row)
                        ends[target] &+= 1
                    }
                }
                var start = 0
                for target in 0..<workerCount {
                    let part = UnsafeBufferPointer(rebasing: rows[start..<ends[target]])
                    start = ends[target]
                    guard !part.isEmpty else { continue }
                    let batch = part.count == delta.count ? delta : delta.gather(part)
                    if target == index { emit(batch) } else { send(target, batch) }
                }
            }
        }
    }
}
