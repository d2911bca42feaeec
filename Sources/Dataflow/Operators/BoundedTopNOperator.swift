internal import CXXHash

/// Keeps the first few rows of each partition, such as the three highest bids of each auction. It is a fast variant of
/// ``TopNOperator`` for `row_number()` with a small limit, over input that never deletes rows. At the end of each
/// *epoch* (a step of the pipeline), which is called the *barrier*, a changed partition emits the difference between
/// its old and new rows.
///
/// Each partition is a record of fixed size in one flat buffer, so millions of them need neither heap blocks nor chains
/// of pointers. If a partition is full, the first sort key shows that a row ranks too low, and the row is dropped
/// before it is stored.
final class BoundedTopNOperator: Operator {
    private let spec: OperatorKind.TopN
    private let keys: KeyTable
    private let rows: RowStore
    private let encoded = EncodedKeys()
    private var partial: PartialRows = PartialRows()
    /// For each key slot a ``Head``, then the numbers of the rows shown, in order; a row that occurs several times is
    /// repeated.
    private var records: UnsafeMutableRawPointer
    private var recordCapacity = 64
    private let recordBytes: Int
    private var epoch: UInt32 = 1
    /// Partitions touched in this epoch, and where ``captured`` has the rows that each showed before.
    private var touched: [(slot: Int32, start: Int, count: Int32)] = []
    private var captured: [Int32] = []
    /// Rows that left a partition in this epoch. They are kept until the barrier, since they may have to be retracted.
    private var leaving: [Int32] = []
    private var pace = ExpiryPace()
    /// The first sort key, if its values are 64-bit integers: it decides most comparisons.
    private let leadingKey: SortKey?
    /// Whether a NULL has been seen in the leading key.
    private var hasNullKeys = false

    private struct Head: BitwiseCopyable {
        /// The key of the last row of a full partition, as ``normalised(_:)`` makes it; `Int64.max` if the partition is
        /// not full or the key is NULL.
        var worst: Int64
        var count: Int32
        var touchedInEpoch: UInt32
    }

    /// The most places in a partition. With more, most of a record would often be empty.
    private static let limitMax = 16

    static func serves(_ spec: OperatorKind.TopN) -> Bool {
        spec.inputIsAppendOnly && spec.ranking == .rowNumber && (1...limitMax).contains(spec.limit)
    }

    init(_ spec: OperatorKind.TopN, types: [DataType]) {
        self.spec = spec
        keys = KeyTable(encoder: KeyEncoder(types: spec.partitionBy.map { types[$0] }, equality: .sql))
        rows = RowStore(types: types)
        recordBytes = (MemoryLayout<Head>.stride + 4 * spec.limit + 7) & ~7
        leadingKey = spec.orderBy.first.flatMap { types[$0.column].storage == .int64 ? $0 : nil }
        records = StateMemory.growRaw(nil, from: 0, to: 64 * recordBytes)
        for slot in 0..<64 { Self.clear(records + slot * recordBytes) }
    }

    deinit { StateMemory.freeRaw(records, bytes: recordCapacity * recordBytes) }

    // MARK: records

    private func clear(_ slots: Range<Int>) {
        for slot in slots { Self.clear(records + slot * recordBytes) }
    }

    private static func clear(_ record: UnsafeMutableRawPointer) {
        record.storeBytes(of: Head(worst: .max, count: 0, touchedInEpoch: 0), as: Head.self)
    }

    private func grow() {
        guard recordCapacity < Int(keys.slotEnd) else { return }
        let capacity = max(Int(keys.slotEnd), recordCapacity * 2)
        records = StateMemory.growRaw(records, from: recordCapacity * recordBytes, to: capacity * recordBytes)
        clear(recordCapacity..<capacity)
        recordCapacity = capacity
    }

    @inline(__always)
    private func head(_ slot: Int32) -> UnsafeMutablePointer<Head> {
        (records + Int(slot) &* recordBytes).assumingMemoryBound(to: Head.self)
    }

    @inline(__always)
    private func places(_ slot: Int32) -> UnsafeMutablePointer<Int32> {
        (records + Int(slot) &* recordBytes + MemoryLayout<Head>.stride).assumingMemoryBound(to: Int32.self)
    }

    // MARK: order

    /// A 64-bit key that sorts in the order asked for.
    @inline(__always)
    private func normalised(_ value: Int64) -> Int64 { leadingKey?.descending == true ? ~value : value }

    /// Compares by the sort keys, then by all columns from left to right, then by what they print.
    private func order(_ a: Int32, _ b: Int32) -> Int {
        if a == b { return 0 }
        if let leadingKey, !hasNullKeys {
            let x = normalised(rows.timestamp(column: leadingKey.column, row: a))
            let y = normalised(rows.timestamp(column: leadingKey.column, row: b))
            if x != y { return x < y ? -1 : 1 }
        }
        let result = rows.compare(by: spec.orderBy, a, b)
        return result != 0 ? result : rows.compareWhole(a, b)
    }

    // MARK: input

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {
        if let expiry = spec.expiry { pace.note(delta.columns[expiry.column]) }
        if let leadingKey, delta.columns[leadingKey.column].validity != nil { hasNullKeys = true }
        keys.encoder.encode(spec.partitionBy, of: delta, into: encoded)
        withUnsafeTemporaryAllocation(of: Int32.self, capacity: delta.count * 3) { memory in
            let base = memory.baseAddress.unsafelyUnwrapped
            let (slots, chosen, numbers) = (base, base + delta.count, base + 2 * delta.count)
            keys.findOrInsert(encoded, slots)
            grow()
            let count = choose(delta, slots, chosen)
            guard count > 0 else { return }
            rows.insert(delta.columns, rows: UnsafeBufferPointer(start: chosen, count: count), numbers: numbers)
            for index in 0..<count {
                if index &+ 8 < count { keys.prepareEntry(of: slots[Int(chosen[index &+ 8])]) }
                add(numbers[index], weight: delta.weight(at: Int(chosen[index])), to: slots[Int(chosen[index])])
            }
        }
    }

    /// Writes the rows of a batch that may be among the first; returns their number.
    private func choose(_ delta: Delta, _ slots: UnsafeMutablePointer<Int32>, _ chosen: UnsafeMutablePointer<Int32>)
        -> Int
    {
        var count = 0
        func pass(_ row: Int) {
            if delta.weight(at: row) == 0 {
                // The key may be new. If it has no rows, the barrier drops it.
                if head(slots[row]).pointee.count == 0 { touch(slots[row]) }
                return
            }
            chosen[count] = Int32(truncatingIfNeeded: row)
            count &+= 1
        }
        guard let leadingKey else {
            for row in 0..<delta.count { pass(row) }
            return count
        }
        let column = delta.columns[leadingKey.column]
        column.withValues(as: Int64.self) { values in
            for row in 0..<delta.count {
                if row &+ 8 < delta.count { cache_prefetch(records + Int(slots[row &+ 8]) &* recordBytes) }
                if normalised(values[row]) > head(slots[row]).pointee.worst, !column.isNull(row) { continue }
                pass(row)
            }
        }
        return count
    }

    /// Notes what a partition shows when it is touched for the first time in this epoch.
    private func touch(_ slot: Int32) {
        let head = head(slot)
        guard head.pointee.touchedInEpoch != epoch else { return }
        head.pointee.touchedInEpoch = epoch
        touched.append((slot, captured.count, head.pointee.count))
        captured.append(contentsOf: UnsafeBufferPointer(start: places(slot), count: Int(head.pointee.count)))
        keys.noteChange(slot)
    }

    private func add(_ added: Int32, weight: Int64, to slot: Int32) {
        precondition(weight > 0, "append-only input takes nothing back")
        let (head, places) = (head(slot), places(slot))
        let (count, limit) = (Int(head.pointee.count), spec.limit)
        var place = count
        var isEqual = false
        // The head knows the last row's key, so that row need not be read.
        if count == limit, let leadingKey, !hasNullKeys,
            normalised(rows.timestamp(column: leadingKey.column, row: added)) < head.pointee.worst
        {
            place -= 1
        }
        while place > 0 {
            let result = order(added, places[place - 1])
            if result > 0 { break }
            if result == 0 {
                isEqual = true
                break
            }
            place -= 1
        }
        guard place < limit else { return rows.remove(added) }
        touch(slot)
        let number = isEqual ? places[place - 1] : added
        if isEqual { rows.remove(added) }
        let copies = Int(min(weight, Int64(limit - place)))
        // Rows that no longer have a place are dropped at the barrier; copies of one row are next to each other.
        let kept = min(count, limit - copies)
        var last = kept > place ? places[kept - 1] : number
        for index in max(kept, place)..<max(count, place) where places[index] != last {
            last = places[index]
            leaving.append(last)
        }
        if kept > place { (places + place + copies).update(from: places + place, count: kept - place) }
        for index in place..<place + copies { places[index] = number }
        head.pointee.count = Int32(max(kept, place) + copies)
        guard head.pointee.count == limit, let leadingKey else { return }
        let worst = places[limit - 1]
        head.pointee.worst =
            rows.isNull(column: leadingKey.column, row: worst)
            ? .max : normalised(rows.timestamp(column: leadingKey.column, row: worst))
    }

    // MARK: barrier

    /// The rows, ranks and weights that the barrier emits.
    private struct Changes {
        var rows: [Int32] = []
        var ranks: [Int64] = []
        var weights: [Int64] = []

        mutating func append(_ row: Int32, _ rank: Int, _ weight: Int64) {
            rows.append(row)
            ranks.append(Int64(rank))
            weights.append(weight)
        }
    }

    private typealias Batches = ((_ needs: [Need]?) -> Delta) -> Void

    override func flush(_ emit: (Delta) -> Void) { flushParts { emit($0(nil)) } }

    override var flushesParts: Bool { true }

    override func flushParts(_ body: ((_ needs: [Need]?) -> Delta) -> Void) {
        var changes = Changes()
        captured.withUnsafeBufferPointer { captured in
            for (index, (slot, start, count)) in touched.enumerated() {
                if index + 16 < touched.count, let leadingKey {
                    cache_prefetch(head(touched[index + 16].slot))
                    let soon = touched[index + 8]
                    if soon.count > 0 {
                        rows.prefetch(column: leadingKey.column, row: captured[soon.start])
                        rows.prefetch(column: leadingKey.column, row: places(soon.slot)[0])
                    }
                }
                let before = UnsafeBufferPointer(rebasing: captured[start..<start + Int(count)])
                compare(before, with: slot, &changes, body)
            }
        }
        pass(&changes, body)
        rows.remove(all: leaving)
        leaving.removeAll(keepingCapacity: true)
        for (slot, _, _) in touched where head(slot).pointee.count == 0 { remove(slot) }
        touched.removeAll(keepingCapacity: true)
        captured.removeAll(keepingCapacity: true)
        epoch &+= 1
    }

    override var showsWhatItReads: Bool { spec.expiry == nil }

    override func showAll(_ emit: (Delta) -> Void) {
        var changes = Changes()
        for slot in keys.liveSlots() {
            compare(UnsafeBufferPointer(start: nil, count: 0), with: slot, &changes) { emit($0(nil)) }
        }
        pass(&changes) { emit($0(nil)) }
    }

    @inline(__always)
    private func compare(
        _ before: UnsafeBufferPointer<Int32>, with slot: Int32, _ changes: inout Changes, _ body: Batches
    ) {
        let now = UnsafeBufferPointer(start: places(slot), count: Int(head(slot).pointee.count))
        if spec.emitsRowNumber { compareRanks(before, now, &changes) } else { merge(before, now, &changes) }
        // The changes of the next partition must fit into the batch.
        if changes.rows.count > Delta.rowsMax - 2 * Self.limitMax { pass(&changes, body) }
    }

    private func pass(_ changes: inout Changes, _ body: Batches) {
        guard !changes.rows.isEmpty else { return }
        body { [changes] needs in
            let own: [Column] = partial.columns(rows.types, count: changes.rows.count, needs) { index in
                changes.rows.withUnsafeBufferPointer { rows.gather(column: index, $0) }
            }
            let columns: [Column] = Column.list(own.count + (spec.emitsRowNumber ? 1 : 0), rows: changes.rows.count) {
                $0 < own.count ? own[$0] : Column.bigints(changes.ranks)
            }
            return Delta(columns: columns, weights: Column.bigints(changes.weights), count: changes.rows.count)
        }
        changes.rows.removeAll(keepingCapacity: true)
        changes.ranks.removeAll(keepingCapacity: true)
        changes.weights.removeAll(keepingCapacity: true)
    }

    /// Rows that keep their rank are not emitted.
    private func compareRanks(
        _ before: UnsafeBufferPointer<Int32>, _ now: UnsafeBufferPointer<Int32>, _ changes: inout Changes
    ) {
        for index in 0..<max(before.count, now.count) {
            if index < before.count, index < now.count, order(before[index], now[index]) == 0 { continue }
            if index < before.count { changes.append(before[index], index + 1, -1) }
            if index < now.count { changes.append(now[index], index + 1, 1) }
        }
    }

    /// Both lists are in order, so one pass finds the rows that are in only one of them.
    private func merge(
        _ before: UnsafeBufferPointer<Int32>, _ now: UnsafeBufferPointer<Int32>, _ changes: inout Changes
    ) {
        var (i, j) = (0, 0)
        while i < before.count || j < now.count {
            let result = i == before.count ? 1 : j == now.count ? -1 : order(before[i], now[j])
            if result < 0 { changes.append(before[i], 0, -1) }
            if result > 0 { changes.append(now[j], 0, 1) }
            if result <= 0 { i += 1 }
            if result >= 0 { j += 1 }
        }
    }

    // MARK: expiry

    private func remove(_ slot: Int32) {
        let (count, places) = (Int(head(slot).pointee.count), places(slot))
        for index in 0..<count where index == 0 || places[index] != places[index - 1] { rows.remove(places[index]) }
        clear(Int(slot)..<Int(slot) + 1)
        keys.remove(slot)
    }

    override func beginEpoch(watermarks: [RelationID: Int64]) {
        guard let expiry = spec.expiry, let limit = Self.expiryLimit(expiry, watermarks),
            pace.isDue(limit: limit, entries: keys.count)
        else { return }
        pace.begin()
        for slot in keys.liveSlots() {
            // The expiry column is part of the partition's key, so any of its rows will do.
            let (count, places) = (Int(head(slot).pointee.count), places(slot))
            guard count > 0 else { continue }
            let time = rows.timestamp(column: expiry.column, row: places[0])
            if time > limit {
                pace.keep(time)
                continue
            }
            remove(slot)
        }
    }

    override var tables: [StateTable] {
        [
            StateTable(rows, keys: keys, key: spec.partitionBy, of: self, drop: remove) { [self] slot, add in
                let slot = Int32(slot)
                for place in 0..<Int(head(slot).pointee.count) { add(places(slot)[place], 1) }
            }
        ]
    }

    override var stateEntries: Int { rows.count }
    override var stateBytes: Int {
        rows.byteCount + keys.byteCount
            + StateMemory.bytes(used: Int(keys.slotEnd), of: recordCapacity, stride: recordBytes)
    }
}
