/// Keeps the recent changes of a ``ViewTable``, one worker's rows of a materialized view, the oldest first. Views
/// change in numbered steps, called *epochs*. A query that reads an earlier epoch subtracts the later changes from the
/// present rows.
///
/// Most changes are forgotten without ever being read. So small changes are kept as encoded bytes, and are decoded only
/// if a query reads them. That allocates nothing, and lets the next operator reuse the batch's buffers.
struct ViewHistory {
    /// A batch of changed rows, with their slots (their numbers in the view's table). Subtracting a slot's later
    /// changes from its present row gives the row that the slot had before.
    struct Change {
        let epoch: Int64
        let delta: Delta
        let slots: [Int32]
        /// One past the last slot at that time.
        let slotEnd: Int32
        let hashes: [UInt64]

        var byteCount: Int { delta.byteCount + delta.count * 12 }
    }

    private struct EncodedRow {
        let epoch: Int64
        let weight: Int64
        let hash: UInt64
        let slot: Int32
        let length: Int32
    }

    private let encoder: KeyEncoder
    /// The columns in the order of their encoding.
    private let order: [Int]
    private var changes: [Change] = []
    private var changeBytes: Int = 0
    /// The encoded rows, which are newer than all `changes`.
    private var rows: [EncodedRow] = []
    private var bytes: [UInt8] = []

    private static var rowsMax: Int { 128 }
    private static var bytesMax: Int { 16 << 10 }

    init(_ encoder: KeyEncoder, order: [Int]) {
        self.encoder = encoder
        self.order = order
    }

    var isEmpty: Bool { changes.isEmpty && rows.isEmpty }
    var byteCount: Int { changeBytes + bytes.count + rows.count * MemoryLayout<EncodedRow>.stride }

    /// One past the last slot that has changed.
    var slotEnd: Int32 { rows.reduce(changes.reduce(0) { max($0, $1.slotEnd) }) { max($0, $1.slot + 1) } }

    mutating func add(
        _ delta: Delta, as encoded: EncodedKeys, at slots: UnsafeBufferPointer<Int32>, slotEnd: Int32, epoch: Int64
    ) {
        let size: Int = encoded.offsets[delta.count]
        guard rows.count + delta.count <= Self.rowsMax, bytes.count + size <= Self.bytesMax, encoded.wides.isEmpty
        else {
            decode()
            let hashes = Array(UnsafeBufferPointer(start: encoded.hashes, count: delta.count))
            return append(Change(epoch: epoch, delta: delta, slots: Array(slots), slotEnd: slotEnd, hashes: hashes))
        }
        bytes += UnsafeBufferPointer(start: encoded.bytes, count: size)
        for row in 0..<delta.count {
            let length = Int32(encoded.offsets[row + 1] - encoded.offsets[row])
            rows.append(
                EncodedRow(
                    epoch: epoch, weight: delta.weight(at: row), hash: encoded.hashes[row], slot: slots[row],
                    length: length))
        }
    }

    /// Returns the changes after an epoch, or all changes if the epoch is nil.
    mutating func changes(after epoch: Int64?) -> [Change] {
        if rows.contains(where: { row in epoch.map { row.epoch > $0 } ?? true }) { decode() }
        guard let epoch else { return changes }
        return changes.filter { $0.epoch > epoch }
    }

    mutating func forget(upTo epoch: Int64) {
        if !changes.isEmpty {
            let count: Int = changes.firstIndex { $0.epoch > epoch } ?? changes.count
            changeBytes -= changes[..<count].reduce(0) { $0 + $1.byteCount }
            changes.removeFirst(count)
            guard changes.isEmpty else { return }
        }
        let count: Int = rows.firstIndex { $0.epoch > epoch } ?? rows.count
        bytes.removeFirst(rows[..<count].reduce(0) { $0 + Int($1.length) })
        rows.removeFirst(count)
    }

    private mutating func append(_ change: Change) {
        changes.append(change)
        changeBytes += change.byteCount
    }

    private mutating func decode() {
        while let epoch: Int64 = rows.first?.epoch {
            let own = Array(rows.prefix { $0.epoch == epoch })
            let starts: [Int] = own.reduce(into: [0]) { $0.append($0[$0.count - 1] + Int($1.length)) }
            // Rows without columns have no bytes.
            let decoded: [Column] = bytes.withUnsafeBufferPointer { all in
                all.baseAddress.map { base in encoder.decode(own.count) { base + starts[$0] } } ?? []
            }
            var delta = Delta(columns: decoded, weights: .bigints(own.map(\.weight)), count: own.count)
            for (place, column) in order.enumerated() { delta.columns[column] = decoded[place] }
            let slots: [Int32] = own.map(\.slot)
            append(
                Change(
                    epoch: epoch, delta: delta, slots: slots, slotEnd: (slots.max() ?? 0) + 1, hashes: own.map(\.hash)))
            rows.removeFirst(own.count)
            bytes.removeFirst(starts[own.count])
        }
    }
}
