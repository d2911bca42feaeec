/// The latest row per key. A row of positive weight replaces its key's row, one of negative weight removes it. In each
/// epoch a key emits at most one retraction and one insertion.
final class UpsertOperator: Operator {
    private let key: [Int]
    /// A row does not replace one that has a greater value in this column. NULL is the least.
    private let newestBy: Int?
    private let keys: KeyTable
    private let rows: RowStore
    private let encoded = EncodedKeys()
    /// The row number of each slot; −1 for none.
    private var current = StateArray<Int32>()
    /// The row number that each slot had before this epoch, once it is touched.
    private var before = StateArray<Int32>()
    /// Slots touched in this epoch.
    private var touched: [Int32] = []
    private var unread: [UnreadColumn]

    private static let untouched: Int32 = -2

    init(key: [Int], newestBy: Int? = nil, types: [DataType]) {
        self.key = key
        self.newestBy = newestBy
        keys = KeyTable(encoder: KeyEncoder(types: key.map { types[$0] }, equality: .sql))
        rows = RowStore(types: types)
        unread = types.map { UnreadColumn($0) }
    }

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {
        if Self.isTruncation(delta) { return truncate(by: delta) }
        keys.encoder.encode(key.map { delta.columns[$0] }, count: delta.count, into: encoded)
        withUnsafeTemporaryAllocation(of: Int32.self, capacity: delta.count * 3) { memory in
            let base = memory.baseAddress.unsafelyUnwrapped
            let (slots, indices, numbers) = (base, base + delta.count, base + 2 * delta.count)
            keys.findOrInsert(encoded, slots)
            current.grow(to: Int(keys.slotEnd), with: -1)
            before.grow(to: current.count, with: Self.untouched)
            for row in 0..<delta.count { indices[row] = Int32(row) }
            rows.insert(delta.columns, rows: UnsafeBufferPointer(start: indices, count: delta.count), numbers: numbers)
            for row in 0..<delta.count {
                let slot: Int32 = slots[row]
                let weight: Int64 = delta.weight(at: row)
                if weight <= 0 {
                    rows.remove(numbers[row])
                    set(slot, to: -1)
                } else if let newestBy, isOlder(numbers[row], than: current[Int(slot)], by: newestBy) {
                    rows.remove(numbers[row])
                } else if UpsertWeight.keepsAny(weight), current[Int(slot)] >= 0 {
                    set(slot, to: merge(numbers[row], with: current[Int(slot)], weight))
                } else {
                    set(slot, to: numbers[row])
                }
            }
        }
    }

    @inline(__always)
    private func set(_ slot: Int32, to number: Int32) {
        let index: Int = Int(slot)
        keys.noteChange(slot)
        if before[index] == Self.untouched {
            touched.append(slot)
            before[index] = current[index]
        } else if current[index] >= 0, current[index] != before[index] {
            rows.remove(current[index])
        }
        current[index] = number
    }

    /// Replaces a new row by one that has the stored row's values in the columns that it keeps.
    private func merge(_ number: Int32, with stored: Int32, _ weight: Int64) -> Int32 {
        let columns: [Column] = unread.indices.map { column in
            withUnsafePointer(to: UpsertWeight.keeps(column, weight) ? stored : number) {
                rows.gather(column: column, UnsafeBufferPointer(start: $0, count: 1))
            }
        }
        defer { rows.remove(number) }
        return insert(one: columns)
    }

    private func insert(one columns: [Column]) -> Int32 {
        var number: Int32 = 0
        withUnsafePointer(to: Int32(0)) {
            rows.insert(columns, rows: UnsafeBufferPointer(start: $0, count: 1), numbers: &number)
        }
        return number
    }

    private func isOlder(_ number: Int32, than stored: Int32, by column: Int) -> Bool {
        guard stored >= 0, !rows.isNull(column: column, row: stored) else { return false }
        return rows.isNull(column: column, row: number) || rows.compare(column: column, number, stored) < 0
    }

    static func isTruncation(_ delta: Delta) -> Bool {
        delta.count == 1 && delta.weight(at: 0) == UpsertWeight.truncation
    }

    /// Removes the rows that came from the truncation's partition. Rows of other partitions may be newer than it.
    private func truncate(by truncation: Delta) {
        guard let partition: Int = truncation.columns.firstIndex(where: { !$0.isNull(0) }) else { return }
        let number: Int32 = insert(one: truncation.columns)
        for slot in 0..<current.count
        where current[slot] >= 0 && rows.compare(column: partition, current[slot], number) == 0 {
            set(Int32(slot), to: -1)
        }
        rows.remove(number)
    }

    override func flush(_ emit: (Delta) -> Void) { flush(batches: { emit($0(nil)) }) }

    /// Passes on the changes in batches. Each makes its rows when it is called, with the columns that are needed or all.
    func flush(batches body: ((_ needs: [Need]?) -> Delta) -> Void) {
        var retracted: [Int32] = []
        var inserted: [Int32] = []
        for slot in touched {
            let (before, now) = (before[Int(slot)], current[Int(slot)])
            if before >= 0, now >= 0, rows.compareWhole(before, now) == 0 { continue }
            if before >= 0 { retracted.append(before) }
            if now >= 0 { inserted.append(now) }
        }
        for (numbers, isRetracted) in [(retracted, true), (inserted, false)] {
            for start in stride(from: 0, to: numbers.count, by: Delta.rowsMax) {
                body { needs in
                    let batch: Delta = gather(numbers[start...].prefix(Delta.rowsMax), needs)
                    return isRetracted ? batch.negated() : batch
                }
            }
        }
        for slot in touched {
            let before: Int32 = exchange(&self.before[Int(slot)], with: Self.untouched)
            if before >= 0, before != current[Int(slot)] { rows.remove(before) }
            if current[Int(slot)] < 0 { keys.remove(slot) }
        }
        touched.removeAll(keepingCapacity: true)
    }

    private func gather(_ numbers: ArraySlice<Int32>, _ needs: [Need]?) -> Delta {
        let columns: [Column] = unread.indices.map { index in
            if needs?[index] == .nothing { return unread[index].column(count: numbers.count) }
            return numbers.withUnsafeBufferPointer { rows.gather(column: index, $0) }
        }
        return Delta(columns: columns, count: numbers.count)
    }

    /// Between two epochs: the next one emits all rows as new ones.
    func announceRows() {
        for slot in 0..<current.count where current[slot] >= 0 {
            before[slot] = -1
            touched.append(Int32(slot))
        }
    }

    override var tables: [StateTable] {
        [StateTable(rows, keys: keys, key: key, of: self, drop: drop) { [self] slot, add in add(current[slot], 1) }]
    }

    private func drop(_ slot: Int32) {
        rows.remove(current[Int(slot)])
        current[Int(slot)] = -1
        keys.remove(slot)
    }

    override var stateEntries: Int { keys.count }
    override var stateBytes: Int { keys.byteCount + rows.byteCount + current.capacity * 8 }
}
