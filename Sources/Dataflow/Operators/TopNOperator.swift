/// Keeps the first rows of each partition in some order, as for `ORDER BY … LIMIT` or the ten best products of each
/// shop. The pipeline advances in steps, called *epochs*. At the end of each epoch, the *barrier*, each changed
/// partition emits the difference between its previous first rows and its present first rows.
///
/// The operator stores all rows, because a retraction (deletion) may bring any row to the top. If the input is
/// append-only, it stores only the rows that it shows. If it also emits ranks, it stores the rows shown at the last
/// barrier and the rows that may be shown at the next. *Peers* are rows with equal sort keys, which share a rank.
final class TopNOperator: Operator {
    private typealias Entry = OrderedRows.Entry

    private let spec: OperatorKind.TopN
    private let keys: KeyTable
    private let rows: OrderedRows
    private let encoded = EncodedKeys()
    /// The partitions of the last batch's rows.
    private var slots: [Int32] = []
    private var partitions = StateArray<Partition>()
    private var touched: [(slot: Int32, shown: [Shown])] = []
    /// With ranks, this has the epoch's changes to rows in shown ranks, as if no rank had moved.
    private var inRanks = Changes()
    private var pace = ExpiryPace()
    /// Empty arrays that keep their capacity for reuse.
    private var spareShown: [[Shown]] = []

    private struct Partition: BitwiseCopyable {
        /// The index in `touched`, or −1.
        var touched: Int32 = -1
        /// Whether no row after the last stored row can ever be shown. It matters only for ranks of append-only input.
        var isFull: Bool = false
    }

    /// A row that is shown, with its number. With ranks, one row stands for all its peers.
    private struct Shown {
        var entry: Entry
        var number: Int64
    }

    /// The rows, ranks and weights that the barrier emits.
    private struct Changes {
        var rows: [Int32] = []
        var ranks: [Int64] = []
        var weights: [Int64] = []

        mutating func append(_ row: Int32, _ rank: Int64, _ weight: Int64) {
            rows.append(row)
            ranks.append(rank)
            weights.append(weight)
        }

        mutating func removeAll() {
            guard rows.count <= Delta.rowsMax else { return self = Changes() }
            rows.removeAll(keepingCapacity: true)
            ranks.removeAll(keepingCapacity: true)
            weights.removeAll(keepingCapacity: true)
        }
    }

    init(_ spec: OperatorKind.TopN, types: [DataType]) {
        self.spec = spec
        keys = KeyTable(encoder: KeyEncoder(types: spec.partitionBy.map { types[$0] }, equality: .sql))
        rows = OrderedRows(types: types, order: spec.orderBy, keys: keys)
    }

    private var isRanked: Bool { spec.ranking != .rowNumber }

    /// Compares two rows. With ranks, peers are equal. Otherwise only identical rows are equal.
    private func order(_ a: Entry, _ b: Entry) -> Int {
        isRanked ? rows.store.compare(by: spec.orderBy, a.row, b.row) : rows.compare(a, b)
    }

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {
        if let expiry: Expiry = spec.expiry { pace.note(delta.columns[expiry.column]) }
        keys.encoder.encode(spec.partitionBy, of: delta, into: encoded)
        slots.removeAll(keepingCapacity: true)
        slots += repeatElement(0, count: delta.count)
        keys.findOrInsert(encoded, &slots)
        rows.lists.grow(to: Int(keys.slotEnd))
        partitions.grow(to: Int(keys.slotEnd), with: Partition())
        for (entry, slot) in zip(rows.store(delta), slots) { add(entry, to: slot) }
    }

    private func add(_ entry: Entry, to slot: Int32) {
        if spec.inputIsAppendOnly, entry.value > 0, case let count = rows.count(of: slot), count > 0,
            isRanked ? partitions[Int(slot)].isFull : count >= spec.limit,
            order(entry, rows.lists[slot, count - 1]) >= (isRanked ? 1 : 0)
        {
            return rows.store.remove(entry.row)
        }
        if partitions[Int(slot)].touched < 0 {
            partitions[Int(slot)].touched = Int32(touched.count)
            touched.append((slot, shown(slot).rows))
        }
        let rank: Int64? = isRanked ? number(of: entry, in: touched[Int(partitions[Int(slot)].touched)].shown) : nil
        let row: Int32 = rows.add(entry, to: slot)
        if let rank, entry.value != 0 { inRanks.append(row, rank, entry.value) }
        if spec.inputIsAppendOnly, !isRanked, case let count = rows.count(of: slot), count > spec.limit {
            rows.remove(spec.limit..<count, of: slot)
        }
    }

    private func number(of entry: Entry, in shown: [Shown]) -> Int64? {
        var range: Range<Int> = shown.indices
        while !range.isEmpty {
            let middle: Int = (range.lowerBound + range.upperBound) / 2
            let result: Int = order(entry, shown[middle].entry)
            if result == 0 { return shown[middle].number }
            range = result < 0 ? range.lowerBound..<middle : middle + 1..<range.upperBound
        }
        return nil
    }

    /// Returns the rows that a partition shows. With ranks, `end` is the position after the last shown row, or nil
    /// while later rows could still be shown.
    private func shown(_ slot: Int32) -> (rows: [Shown], end: Int?) {
        var shown: [Shown] = spareShown.popLast() ?? []
        guard isRanked else {
            shown.reserveCapacity(min(spec.limit, rows.count(of: slot)))
            rows.lists.forEach(slot) { entry in
                for _ in 0..<max(min(Int(entry.value), spec.limit - shown.count), 0) {
                    shown.append(Shown(entry: entry, number: Int64(shown.count + 1)))
                }
                return shown.count < spec.limit
            }
            return (shown, nil)
        }
        var position: Int = 0
        while true {
            let number: Int64 =
                1 + (spec.ranking == .rank ? rows.lists.sum(of: slot, before: position) : Int64(shown.count))
            guard number <= spec.limit else { return (shown, position) }
            guard position < rows.count(of: slot) else { return (shown, nil) }
            let entry: Entry = rows.lists[slot, position]
            shown.append(Shown(entry: entry, number: number))
            position = rows.lists.search(slot) { order($0, entry) <= 0 }
        }
    }

    override func flush(_ emit: (Delta) -> Void) {
        var changes: Changes = exchange(&inRanks, with: Changes())
        let mayCancel: Bool = !changes.rows.isEmpty
        for place in touched.indices {
            let slot: Int32 = touched[place].slot
            var now: (rows: [Shown], end: Int?) = shown(slot)
            compare(touched[place].shown, now.rows, slot, &changes)
            reuse(exchange(&touched[place].shown, with: []))
            reuse(exchange(&now.rows, with: []))
            partitions[Int(slot)] = Partition(isFull: now.end != nil)
            if spec.inputIsAppendOnly, let end: Int = now.end { rows.remove(end..<rows.count(of: slot), of: slot) }
        }
        pass(changes, mayCancel: mayCancel, emit)
        changes.removeAll()
        inRanks = changes
        rows.tidy()
        for (slot, _) in touched where rows.count(of: slot) == 0 { keys.remove(slot) }
        touched.removeAll(keepingCapacity: true)
    }

    private func reuse(_ shown: consuming [Shown]) {
        guard spareShown.count < 16, shown.capacity <= 256 else { return }
        shown.removeAll(keepingCapacity: true)
        spareShown.append(shown)
    }

    override var showsWhatItReads: Bool { spec.expiry == nil }

    override func showAll(_ emit: (Delta) -> Void) {
        for start in stride(from: 0, to: keys.slotEnd, by: Delta.rowsMax) {
            var changes = Changes()
            for slot in keys.liveSlots(in: start..<start + Int32(Delta.rowsMax)) {
                compare([], shown(slot).rows, slot, &changes)
            }
            pass(changes, mayCancel: false, emit)
        }
    }

    private func pass(_ changes: Changes, mayCancel: Bool, _ emit: (Delta) -> Void) {
        guard !changes.rows.isEmpty else { return }
        let width: Int = rows.store.types.count
        let columns: [Column] = Column.list(width + (spec.emitsRowNumber ? 1 : 0), rows: changes.rows.count) { index in
            guard index < width else { return Column.bigints(changes.ranks) }
            return changes.rows.withUnsafeBufferPointer { rows.store.gather(column: index, $0) }
        }
        let all = Delta(columns: columns, weights: Column.bigints(changes.weights), count: changes.rows.count)
        guard mayCancel, changes.weights.contains(where: { $0 < 0 }) else { return all.forEachBatch(emit) }
        for rows in Consolidation.consolidate([all], types: columns.map(\.type)) { emit(rows) }
    }

    /// Notes the difference between the old and the new shown rows. Both lists are in order, so one pass finds it.
    private func compare(_ before: [Shown], _ now: [Shown], _ slot: Int32, _ changes: inout Changes) {
        func note(_ shown: Shown, _ sign: Int64) {
            guard isRanked else { return changes.append(shown.entry.row, shown.number, sign) }
            let first: Int = rows.lists.search(slot) { order($0, shown.entry) < 0 }
            rows.lists.forEach(slot, first..<rows.lists.search(slot) { order($0, shown.entry) <= 0 }) { peer in
                changes.append(peer.row, shown.number, sign * peer.value)
                return true
            }
        }
        // Copies of a row that keep their numbers are not emitted.
        let isByNumber: Bool = spec.emitsRowNumber && !isRanked
        var old: Int = 0
        var new: Int = 0
        while old < before.count || new < now.count {
            var result: Int = old == before.count ? 1 : new == now.count ? -1 : order(before[old].entry, now[new].entry)
            let isSame: Bool = result == 0 && (!spec.emitsRowNumber || before[old].number == now[new].number)
            if isByNumber, old < before.count, new < now.count { result = 0 }
            if result <= 0, !isSame { note(before[old], -1) }
            if result >= 0, !isSame { note(now[new], 1) }
            if result <= 0 { old += 1 }
            if result >= 0 { new += 1 }
        }
    }

    override func beginEpoch(watermarks: [RelationID: Int64]) {
        guard let expiry: Expiry = spec.expiry, let limit: Int64 = Self.expiryLimit(expiry, watermarks),
            pace.isDue(limit: limit, entries: keys.count)
        else { return }
        pace.begin()
        for slot in keys.liveSlots() where rows.count(of: slot) > 0 {
            // The expiry column is part of the partition's key, so any of its rows will do.
            let time: Int64 = rows.store.timestamp(column: expiry.column, row: rows.lists[slot, 0].row)
            if time > limit { pace.keep(time) } else { drop(slot) }
        }
    }

    private func drop(_ slot: Int32) {
        rows.removeAll(of: slot)
        if rows.notes?.isEmpty == true { rows.freeRows() }
        partitions[Int(slot)] = Partition()
        keys.remove(slot)
    }

    override var tables: [StateTable] {
        var table: StateTable = rows.table(key: spec.partitionBy, read: takeBack)
        table.drop = drop
        return [table]
    }

    override var stateEntries: Int { rows.store.count }
    override var stateBytes: Int { rows.byteCount + keys.byteCount + partitions.byteCount }
}
