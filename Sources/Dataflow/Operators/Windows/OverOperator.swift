/// The operator for window functions (`OVER`). It keeps the rows of each partition in order, and collects changes until
/// the *barrier*, the end of the pipeline's present step (*epoch*). It then computes results only for the rows that
/// these changes can affect; see ``WindowResults``. It also drops rows that are too old to affect any result that can
/// still change.
final class OverOperator: Operator {
    /// A row that was inserted or retracted in this epoch. `entry.value` is the number of copies, and is negative for a
    /// retraction.
    private struct Arrival {
        var entry: RowLists.Entry
        /// The index of the previous arrival with the same key, or −1.
        var previous: Int32
    }

    private let spec: OperatorKind.Over
    private let keys: KeyTable
    private let rows: OrderedRows
    private let encoded = EncodedKeys()
    private let partition: WindowPartition
    private let results: WindowResults
    /// For each key, the index of its last entry in `arrivals`.
    private var lastArrivals = StateArray<Int32>()
    private var arrivals: [Arrival] = []
    private var touched: [Int32] = []
    /// For each key, the rows that were retracted before they were inserted. They wait here for their insertion.
    private var owed: [Int32: [RowLists.Entry]] = [:]
    /// Scratch space, which is used only while one key is changed.
    private var sorted: [RowLists.Entry] = []
    private var changes: [WindowPartition.Change] = []
    private var pace = ExpiryPace()

    /// The number of keys that are prefetched into the CPU's cache at once.
    private static var keysAhead: Int { 64 }

    init(_ spec: OperatorKind.Over, types: [DataType]) throws(GraphError) {
        self.spec = spec
        keys = KeyTable(encoder: KeyEncoder(types: spec.partitionBy.map { types[$0] }, equality: .sql))
        partition = WindowPartition(spec, types: types, keys: keys)
        rows = partition.ordered
        results = try WindowResults(spec, partition)
    }

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {
        if let expiry: Expiry = spec.anyExpiry { pace.note(delta.columns[expiry.column]) }
        keys.encoder.encode(spec.partitionBy, of: delta, into: encoded)
        var slots = [Int32](repeating: 0, count: delta.count)
        keys.findOrInsert(encoded, &slots)
        rows.lists.grow(to: Int(keys.slotEnd))
        lastArrivals.grow(to: Int(keys.slotEnd), with: -1)
        if partition.countsGroups { partition.groupLists.grow(to: Int(keys.slotEnd)) }
        let entries: [RowLists.Entry] = rows.store(delta)
        for call in results.calls { call.note(entries) }
        for (entry, slot) in zip(entries, slots) {
            let previous: Int32 = exchange(&lastArrivals[Int(slot)], with: Int32(arrivals.count))
            arrivals.append(Arrival(entry: entry, previous: previous))
            if previous < 0 { touched.append(slot) }
        }
    }

    private func removeIfEmpty(_ slot: Int32) { if rows.count(of: slot) == 0, owed[slot] == nil { keys.remove(slot) } }

    // MARK: The barrier

    override func flush(_ emit: (Delta) -> Void) { applyArrivals(telling: true, emit) }

    override func abandonEpoch() { applyArrivals(telling: false) { _ in } }

    /// Restores saved rows without computing results, because nothing would read the results.
    override func takeBack(_ rows: Delta) {
        process(rows, port: 0) { _ in }
        applyArrivals(telling: false) { _ in }
    }

    /// Applies the epoch's arrivals to their partitions. `telling` says whether to compute and emit the changed
    /// results.
    private func applyArrivals(telling: Bool, _ emit: (Delta) -> Void) {
        var tells: Bool = telling
        results.hasLongRows = rows.store.hasLongRows
        for (index, slot) in touched.enumerated() {
            if index % Self.keysAhead == 0 {
                touched[index...].prefix(Self.keysAhead).withUnsafeBufferPointer { prefetch($0) }
            }
            partition.move(to: slot)
            findChanges(of: slot)
            if tells, !changes.isEmpty {
                results.apply(changes, key: slot)
            } else if !changes.isEmpty {
                for call in results.calls { call.forget(key: slot) }
                partition.apply(changes)
            }
            removeIfEmpty(slot)
            guard results.isFull else { continue }
            results.finish(emit: emit) { report($0, of: $1) }
            if stop?.endsWork() == true { tells = false }
        }
        results.finish(emit: emit) { report($0, of: $1) }
        rows.tidy()
        partition.groupLists.tidy()
        touched = []
        arrivals = []
        sorted = []
        changes = []
    }

    private func prefetch(_ slots: UnsafeBufferPointer<Int32>) {
        rows.lists.prefetch(slots)
        arrivals.withUnsafeBufferPointer { all in
            guard let base: UnsafePointer<Arrival> = all.baseAddress else { return }
            prefetchChains(slots.count) {
                lastArrivals[Int(slots[$0])]
            } next: {
                (base + Int($0)).pointer(to: \.previous).unsafelyUnwrapped
            }
        }
    }

    /// Sorts a key's arrivals, adds equal ones up, and finds their places in the partition.
    private func findChanges(of slot: Int32) {
        sorted.removeAll(keepingCapacity: true)
        changes.removeAll(keepingCapacity: true)
        var next: Int32 = exchange(&lastArrivals[Int(slot)], with: -1)
        while next >= 0 {
            sorted.append(arrivals[Int(next)].entry)
            next = arrivals[Int(next)].previous
        }
        sorted.reverse()
        if !owed.isEmpty, let waiting: [RowLists.Entry] = owed.removeValue(forKey: slot) {
            sorted += waiting
            keys.noteChange(slot)
        }
        let isAscending: Bool = (1..<sorted.count).allSatisfy { rows.compare(sorted[$0 - 1], sorted[$0]) < 0 }
        if !isAscending { sorted.sort { [rows] in rows.compare($0, $1) < 0 } }
        var index: Int = 0
        while index < sorted.count {
            var sum: RowLists.Entry = sorted[index]
            index += 1
            while !isAscending, index < sorted.count, rows.compare(sorted[index], sum) == 0 {
                sum.value += sorted[index].value
                rows.release(sorted[index].row)
                index += 1
            }
            place(sum, of: slot)
        }
    }

    /// Finds the position of an arrival, and notes the change. All copies of a row have one row number, and copies are
    /// added and removed at the end of their run.
    private func place(_ arrival: RowLists.Entry, of slot: Int32) {
        let end: Int = partition.rows.search(near: changes.last?.position ?? partition.count) {
            rows.compare($0, arrival) <= 0
        }
        var entry = RowLists.Entry(place: arrival.place, value: 1, row: arrival.row)
        var copies: Int = 0
        if end > 0, rows.compare(partition.rows.entry(at: end - 1), arrival) == 0 {
            entry = partition.rows.entry(at: end - 1)
            copies = end - partition.rows.search(near: end - 1) { rows.compare($0, entry) < 0 }
        }
        let weight: Int = max(Int(arrival.value), -copies)
        if weight != 0 { changes.append(.init(entry: entry, position: end + min(weight, 0), weight: weight)) }
        if weight != arrival.value {
            owed[slot, default: []].append(
                RowLists.Entry(place: arrival.place, value: arrival.value - Int64(weight), row: arrival.row))
            keys.noteChange(slot)
        } else if weight == 0 || entry.row != arrival.row {
            rows.release(arrival.row)
        }
    }

    // MARK: Expiry

    override func beginEpoch(watermarks: [RelationID: Int64]) {
        guard let expiry: Expiry = spec.anyExpiry, let limit: Int64 = Self.expiryLimit(expiry, watermarks),
            pace.isDue(limit: limit, in: keys)
        else { return }
        pace.begin()
        let reach: OperatorKind.Over.Reach? = spec.expiry == nil ? spec.reach : nil
        let live: [Int32] = keys.liveSlots()
        for (index, slot) in live.enumerated() where rows.count(of: slot) > 0 {
            if index % Self.keysAhead == 0 {
                live[index...].prefix(Self.keysAhead).withUnsafeBufferPointer { rows.lists.prefetch($0) }
            }
            partition.move(to: slot)
            let count: Int =
                reach.map { expiredCount(through: limit, $0) } ?? expiredCount(by: expiry.column, through: limit)
            guard count > 0 else { continue }
            rows.expire(0..<count, of: slot)
            forgetFirst(count, of: slot)
        }
        rows.freeRows()
    }

    /// Counts the partition's expired rows by a time column that is part of the `PARTITION BY` key. So either all rows
    /// have expired, or none.
    private func expiredCount(by column: Int, through limit: Int64) -> Int {
        let time: Int64 = rows.store.timestamp(column: column, row: partition.rows.row(at: 0))
        if time > limit { pace.keep(time) }
        return time > limit ? 0 : partition.count
    }

    /// Counts the rows at the partition's start that no future change can need. Only rows with a time after `limit` can
    /// still be inserted or retracted. The time is the first sort key, so each entry has it as its `place`.
    private func expiredCount(through limit: Int64, _ reach: OperatorKind.Over.Reach) -> Int {
        func time(at position: Int) -> Int64 { partition.rows.entry(at: position).place }
        func first(after time: Int64, less length: Int64) -> Int {
            time > .min + length ? partition.rows.search(near: 0) { $0.place <= time - length } : 0
        }
        let open: Int = first(after: limit, less: 0)
        if open < partition.count { pace.keep(time(at: open)) }
        // The results of the rows from position `changing` on can still change. So all rows in their frames must stay.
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

    /// Updates the calls and the groups after the first `count` rows of a key were removed.
    private func forgetFirst(_ count: Int, of slot: Int32) {
        for call in results.calls { call.dropFirst(count, key: slot) }
        // A partition that tracks its groups of equally sorted rows is only ever removed as a whole, so all groups go.
        if partition.countsGroups { partition.groupLists.remove(0..<partition.groupLists.count(of: slot), in: slot) }
        removeIfEmpty(slot)
    }

    private func drop(_ slot: Int32) {
        let count: Int = rows.count(of: slot)
        for entry in owed.removeValue(forKey: slot) ?? [] { rows.release(entry.row) }
        rows.removeAll(of: slot)
        rows.freeRows()
        forgetFirst(count, of: slot)
    }

    override var tables: [StateTable] {
        var table: StateTable = rows.table(
            key: spec.partitionBy,
            extra: { [self] slot, add in for entry in owed[slot] ?? [] { add(entry.row, entry.value) } },
            read: takeBack)
        table.drop = drop
        return [table]
    }

    override var stateEntries: Int { rows.store.count }

    override var stateBytes: Int {
        let own: Int = lastArrivals.byteCount + arrivals.capacity * MemoryLayout<Arrival>.stride
        return results.calls.reduce(rows.byteCount + keys.byteCount + partition.groupLists.byteCount + own) {
            $0 + $1.byteCount
        }
    }
}

extension RowOrder {
    /// Whether two values, or NULLs, print the same. ``WindowResults`` uses this to skip results that have not changed.
    static func isIdentical(_ a: Column, _ i: Int, _ b: Column, _ j: Int) -> Bool {
        if a.isNull(i) || b.isNull(j) { return a.isNull(i) && b.isNull(j) }
        return compareValues(a, i, b, j) == 0 && compareEncodings(a, i, b, j) == 0
    }
}
