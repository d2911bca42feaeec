/// Window functions. Changes wait for the barrier. Then only the rows that they reach are computed: see ``WindowResults``.
final class OverOperator: Operator {
    /// A row that has come or gone.
    private struct Arrival {
        var row: Int32
        /// The arrival before it with the same key, or −1.
        var previous: Int32
        var weight: Int64
    }

    private let spec: OperatorKind.Over
    private let keys: KeyTable
    private let rows: RowStore
    private let encoded = EncodedKeys()
    private let partition: WindowPartition
    private let results: WindowResults
    /// By key: the lists that ``partition`` takes, and the last of `arrivals`.
    private var lists: [RowList] = []
    private var groupLists: [RowList] = []
    private var lastArrivals: [Int32] = []
    private var arrivals: [Arrival] = []
    private var touched: [Int32] = []
    /// By key: rows that were taken back before they came. They wait for that.
    private var owed: [Int32: [Arrival]] = [:]
    /// These are only used while one key is changed.
    private var sorted: [Arrival] = []
    private var changes: [WindowPartition.Change] = []
    /// Rows that are no longer needed, once their results are computed.
    private var leaving: [Int32] = []
    private var pace = ExpiryPace()

    init(_ spec: OperatorKind.Over, types: [DataType]) throws(GraphError) {
        self.spec = spec
        keys = KeyTable(encoder: KeyEncoder(types: spec.partitionBy.map { types[$0] }, equality: .sql))
        rows = RowStore(types: types)
        partition = WindowPartition(spec, store: rows)
        results = try WindowResults(spec, partition)
    }

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {
        if let expiry: Expiry = spec.anyExpiry { pace.note(delta.columns[expiry.column]) }
        keys.encoder.encode(spec.partitionBy.map { delta.columns[$0] }, count: delta.count, into: encoded)
        withUnsafeTemporaryAllocation(of: Int32.self, capacity: delta.count * 3) { memory in
            let base = memory.baseAddress.unsafelyUnwrapped
            let (slots, indices, numbers) = (base, base + delta.count, base + 2 * delta.count)
            keys.findOrInsert(encoded, slots)
            let extra: Int = max(Int(keys.slotEnd) - lists.count, 0)
            lists += repeatElement(RowList(), count: extra)
            lastArrivals += repeatElement(-1, count: extra)
            if partition.countsGroups { groupLists += repeatElement(RowList(), count: extra) }
            for row in 0..<delta.count { indices[row] = Int32(row) }
            rows.insert(delta.columns, rows: UnsafeBufferPointer(start: indices, count: delta.count), numbers: numbers)
            for call in results.calls { call.note(UnsafeBufferPointer(start: numbers, count: delta.count)) }
            for row in 0..<delta.count {
                let previous: Int32 = exchange(&lastArrivals[Int(slots[row])], with: Int32(arrivals.count))
                arrivals.append(Arrival(row: numbers[row], previous: previous, weight: delta.weight(at: row)))
                guard previous < 0 else { continue }
                touched.append(slots[row])
                keys.noteChange(slots[row])
            }
        }
    }

    /// Lends a key's rows to ``partition``. The key goes if it has none afterwards.
    private func withPartition(_ slot: Int32, _ body: () -> Void) {
        func exchangeLists() {
            partition.rows.exchange(with: &lists[Int(slot)])
            if partition.countsGroups { partition.groups.exchange(with: &groupLists[Int(slot)]) }
        }
        exchangeLists()
        partition.forgetPositions()
        body()
        exchangeLists()
        if lists[Int(slot)].count == 0, owed[slot] == nil { keys.remove(slot) }
    }

    // MARK: The barrier

    override func flush(_ emit: (Delta) -> Void) { applyArrivals(telling: true, emit) }

    override func abandonEpoch() { applyArrivals(telling: false) { _ in } }

    /// Without results, which nobody would see.
    override func takeBack(_ rows: Delta) {
        process(rows, port: 0) { _ in }
        applyArrivals(telling: false) { _ in }
    }

    private func applyArrivals(telling: Bool, _ emit: (Delta) -> Void) {
        var tells: Bool = telling
        for slot in touched {
            withPartition(slot) {
                findChanges(of: slot)
                guard !changes.isEmpty else { return }
                if tells { return results.apply(changes, key: slot) { leaving.append($0) } }
                for call in results.calls { call.forget(key: slot) }
                partition.apply(changes) { leaving.append($0) }
            }
            guard results.isFull else { continue }
            results.finish(emit: emit) { report($0, of: $1) }
            if stop?.endsWork() == true { tells = false }
        }
        results.finish(emit: emit) { report($0, of: $1) }
        for row in leaving { rows.remove(row) }
        leaving = []
        touched = []
        arrivals = []
        sorted = []
        changes = []
    }

    /// Sorts a key's arrivals, adds equal ones up, and finds their places in the partition.
    private func findChanges(of slot: Int32) {
        sorted.removeAll(keepingCapacity: true)
        changes.removeAll(keepingCapacity: true)
        var next: Int32 = exchange(&lastArrivals[Int(slot)], with: -1)
        while next >= 0 {
            sorted.append(arrivals[Int(next)])
            next = arrivals[Int(next)].previous
        }
        sorted.reverse()
        if !owed.isEmpty { sorted += owed.removeValue(forKey: slot) ?? [] }
        let isAscending: Bool = (1..<sorted.count).allSatisfy {
            partition.compare(sorted[$0 - 1].row, sorted[$0].row) < 0
        }
        if !isAscending { sorted.sort { [partition] in partition.compare($0.row, $1.row) < 0 } }
        var index: Int = 0
        while index < sorted.count {
            var sum: Arrival = sorted[index]
            index += 1
            while !isAscending, index < sorted.count, partition.compare(sorted[index].row, sum.row) == 0 {
                sum.weight += sorted[index].weight
                leaving.append(sorted[index].row)
                index += 1
            }
            place(sum, of: slot)
        }
    }

    /// All copies of a row have one number. They come and go at the end of their run.
    private func place(_ arrival: Arrival, of slot: Int32) {
        let end: Int = partition.rows.search(near: changes.last?.position ?? partition.count) {
            partition.compare($0, arrival.row) <= 0
        }
        var row: Int32 = arrival.row
        var copies: Int = 0
        if end > 0, partition.compare(partition.rows.row(at: end - 1), row) == 0 {
            row = partition.rows.row(at: end - 1)
            copies = end - partition.rows.search(near: end - 1) { partition.compare($0, row) < 0 }
        }
        let weight: Int = max(Int(arrival.weight), -copies)
        if weight != 0 { changes.append(.init(row: row, position: end + min(weight, 0), weight: weight)) }
        if weight != arrival.weight {
            owed[slot, default: []].append(
                Arrival(row: arrival.row, previous: -1, weight: arrival.weight - Int64(weight)))
        } else if weight == 0 || row != arrival.row {
            leaving.append(arrival.row)
        }
    }

    // MARK: Expiry

    override func beginEpoch(watermarks: [RelationID: Int64]) {
        guard let expiry: Expiry = spec.anyExpiry, let limit: Int64 = Self.expiryLimit(expiry, watermarks),
            pace.isDue(limit: limit, entries: keys.count)
        else { return }
        pace.begin()
        let reach: OperatorKind.Over.Reach? = spec.expiry == nil ? spec.reach : nil
        for slot in keys.liveSlots() where lists[Int(slot)].count > 0 {
            var count: Int = 0
            withPartition(slot) { count = expiredCount(by: expiry.column, through: limit, reach) }
            guard count > 0 else { continue }
            [slot].withUnsafeBufferPointer { keys.willChange($0) }
            keys.noteChange(slot)
            withPartition(slot) { dropFirst(count, of: slot) }
        }
    }

    /// How many of the partition's first rows no change can need. Only rows with a time after `limit` can still change.
    ///
    /// - Parameter reach: nil if the column is part of the key.
    private func expiredCount(by column: Int, through limit: Int64, _ reach: OperatorKind.Over.Reach?) -> Int {
        func time(at position: Int) -> Int64 { rows.timestamp(column: column, row: partition.rows.row(at: position)) }
        func first(after time: Int64, less length: Int64) -> Int {
            guard time > .min + length else { return 0 }
            return partition.rows.search(near: 0) { rows.timestamp(column: column, row: $0) <= time - length }
        }
        let open: Int = first(after: limit, less: 0)
        if open < partition.count { pace.keep(time(at: open)) }
        guard let reach else { return open }
        // From here on, results can change. So the rows that their frames have must stay.
        let changing: Int = max(min(open - reach.rowsAfter, first(after: limit, less: reach.timeAfter)), 0)
        var count: Int = min(changing - reach.rowsBefore, first(after: limit, less: reach.timeBefore))
        if changing < open { count = min(count, first(after: time(at: changing), less: reach.timeBefore + 1)) }
        count = max(count, 0)
        // The copies of a row go together.
        while count > 0, count < partition.count, partition.rows.row(at: count - 1) == partition.rows.row(at: count) {
            count -= 1
        }
        return count
    }

    private func dropFirst(_ count: Int, of slot: Int32) {
        for call in results.calls { call.dropFirst(count, key: slot) }
        for position in 0..<count
        where position == 0 || partition.rows.row(at: position - 1) != partition.rows.row(at: position) {
            rows.remove(partition.rows.row(at: position))
        }
        partition.rows.remove(0..<count)
        // Partitions with groups go only as a whole.
        partition.groups.remove(0..<partition.groups.count)
    }

    private func drop(_ slot: Int32) {
        for arrival in owed.removeValue(forKey: slot) ?? [] { rows.remove(arrival.row) }
        withPartition(slot) { dropFirst(partition.count, of: slot) }
    }

    override var tables: [StateTable] {
        [
            StateTable(rows, keys: keys, key: spec.partitionBy, of: self, drop: drop) { [self] slot, add in
                var last: Int32 = -1
                var copies: Int64 = 0
                lists[slot].forEach { row in
                    if row != last, copies > 0 { add(last, exchange(&copies, with: 0)) }
                    last = row
                    copies += 1
                }
                if copies > 0 { add(last, copies) }
                for arrival in owed[Int32(slot)] ?? [] { add(arrival.row, arrival.weight) }
            }
        ]
    }

    override var stateEntries: Int { rows.count }

    override var stateBytes: Int {
        let ofKeys: Int = (lists.capacity + groupLists.capacity) * MemoryLayout<RowList>.stride + keys.count * 48
        let ofRows: Int =
            rows.count * (partition.countsGroups ? 12 : 6) + arrivals.capacity * MemoryLayout<Arrival>.stride
        return results.calls.reduce(rows.byteCount + keys.byteCount + ofKeys + ofRows) { $0 + $1.byteCount }
    }
}

extension RowOrder {
    /// Whether two values, or NULLs, print the same.
    static func isIdentical(_ a: Column, _ i: Int, _ b: Column, _ j: Int) -> Bool {
        if a.isNull(i) || b.isNull(j) { return a.isNull(i) && b.isNull(j) }
        return compareValues(a, i, b, j) == 0 && compareEncodings(a, i, b, j) == 0
    }
}
