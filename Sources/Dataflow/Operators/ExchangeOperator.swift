/// Shuffles rows between *workers*, the threads that compute views, so that all rows of a key meet on one worker for a
/// join or an aggregate. A key is hashed to a *vnode*, a fixed range of hashes, and its rows go to the worker that owns
/// that vnode.
///
/// Each exchange splits its batches, so after a few exchanges, rows would travel one by one. If an exchange has
/// received several batches in the last *epoch* (a step of the pipeline), small batches wait for more rows or for the
/// end of the epoch, and go on as one batch. Other rows pass on at once.
final class ExchangeOperator: Operator {
    private let key: [Int]
    private let index: Int
    private let workerCount: Int
    private let encoder: KeyEncoder
    private let encoded = EncodedKeys()
    private let send: (Int, Delta) -> Void
    /// The owner of each vnode. While a large vnode moves in smaller parts, the owner of each part.
    var owners: [Int32]
    private let counter: VNodeCounter
    private let combiner: Combiner?
    /// If set, only the rows of these vnodes pass, and the other rows are dropped; see ``VNodeSlice``.
    var vnodes: Range<Int>?
    /// The column by which the batches of this one epoch are put back in order; see
    /// ``Worker/restoreOrder(behind:by:)``.
    var orderColumn: Int?
    private var held: [Delta] = []
    private var heldRows: Int = 0
    private var heldBytes: Int = 0
    /// How many batches have come for this worker in this epoch.
    private var batches: Int = 0
    private var joinsBatches: Bool = false

    private static var heldBatchesMax: Int { 32 }
    private static var heldBytesMax: Int { 256 << 10 }

    /// `send` sends a batch to another worker.
    init(
        key: [Int], combine: OperatorKind.Combine? = nil, types: [DataType], index: Int, workerCount: Int,
        owners: [Int32], counter: VNodeCounter = VNodeCounter(), send: @escaping (Int, Delta) -> Void
    ) {
        self.key = key
        self.index = index
        self.workerCount = workerCount
        self.send = send
        encoder = KeyEncoder(types: key.map { types[$0] }, equality: .sql)
        self.owners = owners
        self.counter = counter
        combiner = combine.map { Combiner($0, types: types) }
    }

    override func beginEpoch(watermarks: [RelationID: Int64]) {
        joinsBatches = exchange(&batches, with: 0) > 1
        orderColumn = nil
    }

    override var needsFlush: Bool { !held.isEmpty }

    override func flush(_ emit: (Delta) -> Void) {
        guard !held.isEmpty else { return }
        if let orderColumn {
            func first(_ rows: Delta) -> Int64 { rows.columns[orderColumn].withValues(as: Int64.self) { $0[0] } }
            held.sort { first($0) > first($1) }
            while let rows: Delta = held.popLast() { emit(rows) }
            return
        }
        let rows = held.count == 1 ? held[0] : Delta(joining: held)
        held.removeAll(keepingCapacity: true)
        heldRows = 0
        heldBytes = 0
        emit(rows)
    }

    override func receive(_ delta: Delta, emit: (Delta) -> Void) {
        batches += 1
        if orderColumn != nil { return held.append(delta) }
        // With many workers, even the pieces of a full batch are so small that joining them is worth the copy.
        let isPart: Bool = delta.isSmall || workerCount > 3 && delta.count <= Delta.rowsMax / 3
        guard joinsBatches, isPart, !UpsertOperator.isTruncation(delta), case let bytes = delta.byteCount,
            bytes <= Self.heldBytesMax / 2
        else {
            flush(emit)
            return emit(delta)
        }
        if heldRows + delta.count > Delta.rowsMax || heldBytes + bytes > Self.heldBytesMax
            || held.count == Self.heldBatchesMax
        {
            flush(emit)
        }
        held.append(delta)
        heldRows += delta.count
        heldBytes += bytes
    }

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {
        guard let vnodes, !UpsertOperator.isTruncation(delta) else { return spread(delta, emit) }
        let kept = delta.kept(VNodeRows(columns: key, vnodes: vnodes))
        if kept.count > 0 { spread(kept, emit) }
    }

    private func spread(_ delta: Delta, _ emit: (Delta) -> Void) {
        guard workerCount > 1 else { return emit(delta) }
        if UpsertOperator.isTruncation(delta) {
            for target in 0..<workerCount where target != index { send(target, delta) }
            return receive(delta, emit: emit)
        }
        encoder.encode(key, of: delta, into: encoded)
        if !delta.isSmall, let made = combiner?.combined(delta, hashes: encoded.hashes) {
            for part in made where part.count > 0 {
                encoder.encode(key, of: part, into: encoded)
                place(part, emit)
            }
        } else {
            place(delta, emit)
        }
    }

    private func pass(_ delta: Delta, to target: Int, _ emit: (Delta) -> Void) {
        if target == index { receive(delta, emit: emit) } else { send(target, delta) }
    }

    /// Sends the rows whose keys were encoded last.
    private func place(_ delta: Delta, _ emit: (Delta) -> Void) {
        // Sorts the rows by owner: counts them, then places them.
        withUnsafeTemporaryAllocation(of: Int32.self, capacity: delta.count) { rows in
            withUnsafeTemporaryAllocation(of: Int.self, capacity: workerCount + 1) { ends in
                ends.initialize(repeating: 0)
                let hashes = encoded.hashes
                let shift: UInt64 = VNode.shift
                let counts: UnsafeMutableBufferPointer<Int> = counter.counts
                owners.withUnsafeBufferPointer { owners in
                    let ownerShift: UInt64 = owners.count == VNode.partCount ? VNode.partShift : shift
                    for row in 0..<delta.count {
                        counts[VNode.of(hash: hashes[row], shift: shift)] &+= 1
                        ends[Int(owners[VNode.of(hash: hashes[row], shift: ownerShift)]) &+ 1] &+= 1
                    }
                    for target in 0..<workerCount { ends[target + 1] += ends[target] }
                    // Each owner's entry in `ends` begins at the owner's first position, and advances to its end.
                    for row in 0..<delta.count {
                        let target = Int(owners[VNode.of(hash: hashes[row], shift: ownerShift)])
                        rows[ends[target]] = Int32(truncatingIfNeeded: row)
                        ends[target] &+= 1
                    }
                }
                var start = 0
                for target in 0..<workerCount {
                    let part = UnsafeBufferPointer(rebasing: rows[start..<ends[target]])
                    start = ends[target]
                    guard !part.isEmpty else { continue }
                    if part.count == delta.count { return pass(delta, to: target, emit) }
                    pass(delta.gather(part), to: target, emit)
                }
            }
        }
    }
}
