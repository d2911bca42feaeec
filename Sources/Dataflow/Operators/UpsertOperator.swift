/// Holds the rows of a table with a primary key. It turns the table's records, which only say "set this key" or "delete
/// this key", into the changes that views need: the retraction of the old row and the insertion of the new row. In each
/// *epoch* (a step of the pipeline), a key emits at most one retraction and one insertion.
///
/// A row's *weight* says what to do: a positive weight replaces the key's row, and a negative weight removes it.
/// Special weights (``UpsertWeight``) stand for partial updates, conditional updates and truncations. Queries read the
/// stored rows, and a new version of the table with other columns can take them over.
final class UpsertOperator: Operator {
    let key: [Int]
    /// If set, a row does not replace a row that has a greater value in this column. NULL is the least value.
    private let newestBy: Int?
    /// The column with the partition of each row's record, or nil if the rows have no such column.
    private let partitionColumn: Int?
    let keys: KeyTable
    let rows: RowStore
    private let encoded = EncodedKeys()
    /// The row number of each slot; −1 for none.
    private var current = StateArray<Int32>()
    /// The row number that each slot had before this epoch, once it is touched.
    private var before = StateArray<Int32>()
    /// Slots touched in this epoch.
    private var touched: [Int32] = []
    private var partial: PartialRows = PartialRows()
    /// The arrays for the next flush. They are empty, but keep their room.
    private var keptNumbers: [Int32] = []
    private var keptWeights: [Int64] = []
    /// A change that the reader no longer needs. Its arrays are used again.
    var spentChange: TableRows.Change?
    /// Set if queries read the rows. The reader then decides when replaced rows are freed.
    weak var reader: TableRows?
    /// Whether queries read this operator after its worker has stopped. It must then not change again.
    var isLent: Bool = false
    /// Set once another version of the table has taken over the rows. A snapshot that began earlier still reads the
    /// rows through this operator.
    private var successor: (operation: UpsertOperator, columns: PreviousColumns)?

    private static let untouched: Int32 = -2

    /// - Parameter hasRecords: whether its rows come from a source.
    init(key: [Int], newestBy: Int? = nil, types: [DataType], hasRecords: Bool = false) {
        self.key = key
        self.newestBy = newestBy
        partitionColumn = hasRecords ? Self.partitionColumn(among: types) : nil
        keys = KeyTable(encoder: KeyEncoder(types: key.map { types[$0] }, equality: .sql))
        rows = RowStore(types: types)
    }

    /// Finds the column in which the rows of a source have their records' partitions. The column of offsets follows it.
    static func partitionColumn(among types: [DataType]) -> Int? {
        let metadata: [DataType] = TableSchema.metadataColumns.map(\.type)
        let first: Int = types.count - metadata.count - (types.last == .integer ? 1 : 0)
        return first > 0 && types[first...].starts(with: metadata) ? first : nil
    }

    private init(key: [Int], newestBy: Int?, keys: KeyTable, rows: RowStore) {
        self.key = key
        self.newestBy = newestBy
        self.keys = keys
        self.rows = rows
        partitionColumn = Self.partitionColumn(among: rows.types)
    }

    /// Hands the keys and rows to a new operator with other columns, between two epochs. This operator takes no more
    /// rows afterwards.
    func handOver(as origins: ColumnOrigins, key: [Int], newestBy: Int?) -> (UpsertOperator, back: PreviousColumns) {
        let (store, unused): (RowStore, RowStore?) = rows.reshaped(origins)
        let next = UpsertOperator(key: key, newestBy: newestBy, keys: keys, rows: store)
        swap(&next.current, &current)
        swap(&next.before, &before)
        let back = PreviousColumns(origins: origins.inverse(to: rows.types), dropped: unused)
        successor = (next, back)
        return (next, back)
    }

    /// Copies another operator, with the same keys in the same slots, as if it had flushed. `other` is not changed.
    init(copying other: UpsertOperator) {
        (key, newestBy) = (other.key, other.newestBy)
        partitionColumn = other.partitionColumn
        keys = KeyTable(copying: other.keys, into: nil)
        rows = RowStore(types: other.rows.types)
        super.init()
        current.grow(to: other.current.count, with: -1)
        before.grow(to: current.count, with: Self.untouched)
        let places: [Int32] = RowPrefilter.all(0..<Int32(Delta.rowsMax))
        var numbers: [Int32] = places
        TableRows.forEachBatch(of: KeyTable.select(0..<Int32(current.count)) { other.current[Int($0)] >= 0 }) { slots in
            let columns: [Column] = slots.map { other.current[Int($0)] }.withUnsafeBufferPointer(other.rows.gather)
            places.prefix(slots.count).withUnsafeBufferPointer { rows.insert(columns, rows: $0, numbers: &numbers) }
            for (slot, number) in zip(slots, numbers) { current[Int(slot)] = number }
        }
        for slot in other.touched where current[Int(slot)] < 0 { keys.remove(slot) }
    }

    /// The numbers of all rows. Read it only between two epochs.
    var currentRows: [Int32] { (0..<current.count).map { current[$0] }.filter { $0 >= 0 } }

    /// The number of the row that each key had at the last flush; −1 for none.
    func flushedRows(of wanted: EncodedKeys) -> [Int32] {
        var found: [Int32] = Array(repeating: -1, count: wanted.count)
        findFlushedRows(of: wanted, &found)
        return found
    }

    func findFlushedRows(of wanted: EncodedKeys, _ found: UnsafeMutablePointer<Int32>) {
        keys.find(wanted, found)
        for place in 0..<wanted.count where found[place] >= 0 {
            let slot = Int(found[place])
            found[place] = before[slot] == Self.untouched ? current[slot] : before[slot]
        }
    }

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) { take(delta, ordersRecords: true) }

    private func take(_ delta: Delta, ordersRecords: Bool) {
        if Self.isTruncation(delta) { return truncate(by: delta) }
        keys.encoder.encode(key, of: delta, into: encoded)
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
                if ordersRecords, isOvertaken(numbers[row], by: current[Int(slot)], isDeletion: weight <= 0) {
                    rows.remove(numbers[row])
                } else if weight <= 0 {
                    rows.remove(numbers[row])
                    set(slot, to: -1)
                } else if let newestBy, isOlder(numbers[row], than: current[Int(slot)], by: newestBy) {
                    rows.remove(numbers[row])
                } else if let basis: Int64 = UpsertWeight.basis(of: weight), isNewer(current[Int(slot)], than: basis) {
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

    /// Completes a partial update: the new row gets the stored row's values in the columns that `weight` says to keep.
    private func merge(_ number: Int32, with stored: Int32, _ weight: Int64) -> Int32 {
        let columns: [Column] = rows.types.indices.map { column in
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

    /// Whether the stored row stays, because its record was appended later. That is only tested across partitions. A
    /// key lies in several partitions if its table had another key before, or shares its topic.
    @inline(__always)
    private func isOvertaken(_ number: Int32, by stored: Int32, isDeletion: Bool) -> Bool {
        guard stored >= 0, let partition: Int = partitionColumn,
            rows.integer(column: partition, row: number) != rows.integer(column: partition, row: stored)
        else { return false }
        // The records are compared by append time, and in some tables also by their position in the request.
        let order: Int? = (partition + 2..<rows.types.count).lazy.map { self.rows.compare(column: $0, number, stored) }
            .first { $0 != 0 }
        guard order ?? 0 < 0 else { return false }
        return isDeletion || newestBy.map { isOlder(stored, than: number, by: $0) } != true
    }

    private func isNewer(_ stored: Int32, than offset: Int64) -> Bool {
        // Behind `_offset` are the append time and, in some tables, the place in the request.
        let column: Int = rows.types.count - (rows.types.last == .integer ? 3 : 2)
        return stored >= 0 && rows.timestamp(column: column, row: stored) > offset
    }

    static func isTruncation(_ delta: Delta) -> Bool {
        delta.count == 1 && UpsertWeight.swept(by: delta.weight(at: 0)) != nil
    }

    /// Removes the rows that came from the truncation's partition. Rows of other partitions stay, because they may be
    /// newer than the truncation.
    private func truncate(by truncation: Delta) {
        guard let partition: Int = truncation.columns.firstIndex(where: { !$0.isNull(0) }) else { return }
        let number: Int32 = insert(one: truncation.columns)
        let end: Int64 = UpsertWeight.swept(by: truncation.weight(at: 0)) ?? .max
        let slots: [Int32] = KeyTable.select(0..<Int32(current.count)) { slot in
            let row: Int32 = current[Int(slot)]
            return row >= 0 && rows.compare(column: partition, row, number) == 0
                && (end == .max || rows.timestamp(column: partition + 1, row: row) < end)
        }
        for start in stride(from: 0, to: slots.count, by: Delta.rowsMax) {
            slots[start...].prefix(Delta.rowsMax).withUnsafeBufferPointer { keys.willChange($0) }
        }
        for slot in slots { set(slot, to: -1) }
        rows.remove(number)
    }

    override func flush(_ emit: (Delta) -> Void) { flushParts { emit($0(nil)) } }

    override var flushesParts: Bool { true }

    /// With more changed keys than this, looking for unchanged columns costs more than passing the rows to the views.
    private static var comparedKeysMax: Int { 256 }

    override var changedColumns: ColumnSet {
        guard touched.count <= Self.comparedKeysMax,
            touched.allSatisfy({ before[Int($0)] >= 0 && current[Int($0)] >= 0 })
        else { return .all }
        var changed = ColumnSet.empty
        for column in rows.types.indices
        where touched.contains(where: { !rows.isSame(column: column, before[Int($0)], current[Int($0)]) }) {
            changed.insert(column)
        }
        return changed
    }

    override func flushParts(_ body: ((_ needs: [Need]?) -> Delta) -> Void) {
        // New keys come last, so that batches with nothing else need no weights.
        var numbers: [Int32] = exchange(&keptNumbers, with: [])
        var weights: [Int64] = exchange(&keptWeights, with: [])
        defer {
            numbers.removeAll(keepingCapacity: numbers.capacity <= Delta.rowsMax)
            weights.removeAll(keepingCapacity: weights.capacity <= Delta.rowsMax)
            keptNumbers = numbers
            keptWeights = weights
        }
        numbers.reserveCapacity(2 * touched.count)
        for slot in touched where before[Int(slot)] >= 0 {
            let (before, now) = (before[Int(slot)], current[Int(slot)])
            if now >= 0, rows.types.indices.reversed().allSatisfy({ rows.isSame(column: $0, before, now) }) { continue }
            numbers.append(before)
            weights.append(-1)
            guard now >= 0 else { continue }
            numbers.append(now)
            weights.append(1)
        }
        for slot in touched where before[Int(slot)] < 0 && current[Int(slot)] >= 0 {
            numbers.append(current[Int(slot)])
        }
        rows.forEachChunk(of: numbers) { chunk in
            body { needs in
                var batch: Delta = partial.gather(numbers[chunk], of: rows, needs)
                guard chunk.lowerBound < weights.count else { return batch }
                batch.weights = Column(type: .bigint, count: chunk.count) { (out: UnsafeMutableBufferPointer<Int64>) in
                    for (row, place) in chunk.enumerated() { out[row] = place < weights.count ? weights[place] : 1 }
                }
                return batch
            }
        }
        var change: TableRows.Change = spentChange.take() ?? TableRows.Change()
        change.added.removeAll(keepingCapacity: true)
        change.removed.removeAll(keepingCapacity: true)
        change.hashes.removeAll(keepingCapacity: true)
        for slot in touched {
            let (before, now) = (exchange(&self.before[Int(slot)], with: Self.untouched), current[Int(slot)])
            if now >= 0, now != before { change.added.append(now) }
            if before >= 0, before != now {
                change.removed.append(before)
                change.hashes.append(keys.hash(of: slot))
            }
            if now < 0 { keys.remove(slot) }
        }
        touched.removeAll(keepingCapacity: true)
        guard let reader, !change.added.isEmpty || !change.removed.isEmpty else {
            rows.remove(all: change.removed)
            if change.added.capacity + change.removed.capacity <= 512 { spentChange = change }
            return
        }
        reader.note(added: change.added, removed: change.removed, hashes: change.hashes)
    }

    /// Makes the next epoch emit all rows as if they were new. Call it between two epochs.
    func announceRows() {
        for slot in 0..<current.count where current[slot] >= 0 {
            before[slot] = -1
            touched.append(Int32(slot))
        }
    }

    /// Whether the next epoch will emit rows because of ``announceRows()``. Read it only between two epochs.
    var isAnnouncing: Bool { !touched.isEmpty }

    override func showAll(_ emit: (Delta) -> Void) { tables[0].showAll(emit) }

    override var tables: [StateTable] {
        var table = StateTable(
            keys: keys, key: key, types: rows.types, write: { [self] slots, body in write(slots) { body(0, $1) } },
            read: { [self] rows, _ in takeBack(rows) })
        table.drop = drop
        table.store = rows
        table.removeKeys = { [self] slots in
            for slot in slots { set(slot, to: -1) }
            flushParts { _ in }
        }
        return [table]
    }

    /// Passes on the rows of some keys in batches, each with the rows' numbers.
    private func write(_ slots: UnsafeBufferPointer<Int32>, _ body: (UnsafeBufferPointer<Int32>, Delta) -> Void) {
        guard let (next, columns) = successor else {
            return rows.batches({ add in for slot in slots { add(current[Int(slot)], 1) } }, body)
        }
        next.write(slots) { numbers, rows in body(numbers, columns.restore(rows, numbers: numbers)) }
    }

    override func takeBack(_ rows: Delta) {
        take(rows, ordersRecords: false)
        flushParts { _ in }
    }

    private func drop(_ slot: Int32) {
        rows.remove(current[Int(slot)])
        current[Int(slot)] = -1
        keys.remove(slot)
    }

    /// Replaced rows that queries may still read count too.
    override var stateEntries: Int { max(keys.count, rows.count) }
    override var stateBytes: Int { keys.byteCount + rows.byteCount + current.byteCount }
}
