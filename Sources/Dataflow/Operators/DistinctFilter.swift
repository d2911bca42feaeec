/// Removes duplicates for aggregates such as `count(DISTINCT x)`. It counts how often each group has each value, and
/// passes only the first insertion and the last retraction of a value to the aggregate. All `DISTINCT` aggregates of
/// one argument share a filter, even if their FILTER clauses differ.
///
/// Values that SQL calls equal can differ in their bytes, their *encoding*, as 1.0 and 1.00 do. The least encoding that
/// is present then counts. Where that matters (the scale of a sum of numerics, the fields of a sum of intervals), all
/// encodings are kept, and when the least encoding changes, the aggregate gets a retraction and an insertion.
final class DistinctFilter {
    /// The pairs of group slot and value, compared by SQL's equality.
    private var values: KeyTable
    /// The sum of the rows' weights for each value slot and aggregate.
    private var weights = ContiguousArray<Int64>()
    private var lists: Lists?
    private let encoded = EncodedKeys()
    private let type: DataType
    /// The type of the values in ``values``.
    private let keyType: DataType
    private let aggregates: Int
    private let isAppendOnly: Bool
    /// The memory that a filter without values may keep for later ones.
    private static let emptyBytesMax = 1 << 20
    /// The encodings present for each value slot and aggregate. A zero of the same scale stands for a wide number.
    private var decimals = ContiguousArray<Encodings<Decimal>>()
    private var intervals = ContiguousArray<Encodings<Interval>>()
    /// A second filter for wide numerics. It keeps them as arrays of one element, whose bytes include the whole number.
    private var wides: DistinctFilter?
    /// Copies changed values to disk. Only a ``ColdOperator`` opens this journal, whose keys are the groups' keys.
    private var journal: RowJournal?

    /// The values of each group.
    private struct Lists {
        /// The first value of each group slot; −1 for none.
        var heads = ContiguousArray<Int32>()
        var links = ContiguousArray<Link>()

        struct Link: BitwiseCopyable {
            var group: Int32 = -1
            var next: Int32 = -1
            var previous: Int32 = -1
        }

        var byteCount: Int { heads.capacity * 4 + links.capacity * MemoryLayout<Link>.stride }
    }

    /// A batch as the filter sees it: the group, the value and the weight of each row (nil: all weights are 1).
    struct Rows {
        var slots: UnsafeBufferPointer<Int32>
        var argument: Column
        var weights: UnsafeBufferPointer<Int64>?
    }

    /// Creates a filter for a number of aggregates. A group that still has values can only be cleared if `groupsExpire`
    /// is set.
    init(_ type: DataType, keyType: DataType? = nil, aggregates: Int, isAppendOnly: Bool, groupsExpire: Bool) {
        self.type = type
        self.keyType = keyType ?? type
        self.aggregates = aggregates
        self.isAppendOnly = isAppendOnly
        values = KeyTable(encoder: KeyEncoder(types: [.integer, self.keyType], equality: .sql))
        lists = groupsExpire ? Lists() : nil
    }

    var count: Int { values.count + (wides?.count ?? 0) }

    var byteCount: Int {
        values.byteCount + weights.capacity * 8 + (lists?.byteCount ?? 0)
            + (decimals.capacity + intervals.capacity) * 16 + (wides?.byteCount ?? 0)
    }

    func filterOfWides() -> DistinctFilter {
        let filter =
            wides
            ?? DistinctFilter(
                type, keyType: .array(of: type), aggregates: aggregates, isAppendOnly: isAppendOnly,
                groupsExpire: lists != nil)
        wides = filter
        return filter
    }

    /// Calls `body` for each aggregate with the values that appear (+1) or disappear (−1) for it. A row counts for an
    /// aggregate if its argument is not NULL and its filter, if any, is true.
    func changes(_ rows: Rows, filters: [Column?], _ body: (Int, Rows) -> Void) {
        if type == .numeric, rows.argument.wides != nil { return changesOfWides(rows, filters: filters, body) }
        changes(rows, keys: rows.argument, filters: filters, body)
    }

    /// Like ``changes(_:filters:_:)``, but looks up the rows' values by `keys`.
    func changes(_ rows: Rows, keys: Column, filters: [Column?], _ body: (Int, Rows) -> Void) {
        let groups = Column(type: .integer, count: rows.slots.count) { (out: UnsafeMutableBufferPointer<Int32>) in
            for row in 0..<rows.slots.count { out[row] = rows.slots[row] }
        }
        let both: [Column] = Column.list(2, rows: keys.count) { $0 == 0 ? groups : keys }
        values.encoder.encode(both, count: rows.slots.count, into: encoded)
        withUnsafeTemporaryAllocation(of: Int32.self, capacity: rows.slots.count) { memory in
            let valueSlots = UnsafeBufferPointer(memory)
            values.findOrInsert(encoded, memory.baseAddress.unsafelyUnwrapped)
            let end = Int(values.slotEnd) * aggregates
            if weights.count < end {
                weights.append(contentsOf: repeatElement(0, count: max(end - weights.count, weights.count)))
            }
            link(rows.slots, valueSlots)
            if values.isTracked { values.noteChanges(valueSlots) }
            copy(valueSlots, weight: -1)
            for (aggregate, filter) in filters.enumerated() {
                Self.withCounted(rows, filter) { counted in
                    switch type {
                    case .numeric: choose(aggregate, rows, valueSlots, counted, &decimals, body)
                    case .interval: choose(aggregate, rows, valueSlots, counted, &intervals, body)
                    default: count(aggregate, rows, valueSlots, counted, body)
                    }
                }
            }
            copy(valueSlots, weight: 1)
            // If every row counts for some aggregate and none is retracted, no value can be dropped.
            if !isAppendOnly || rows.argument.validity != nil || !filters.contains(where: { $0 == nil }) {
                for slot in valueSlots where values.isLive(slot) && isEmpty(Int(slot)) { remove(slot) }
            }
        }
        if values.count == 0, byteCount > Self.emptyBytesMax {
            values = KeyTable(encoder: values.encoder)
            (weights, decimals, intervals) = ([], [], [])
            if lists != nil { lists = Lists() }
        }
    }

    /// Passes the numbers of the rows that count to `body`, or nil if all rows count.
    private static func withCounted(
        _ rows: Rows, _ filter: Column?, _ body: (UnsafeBufferPointer<Int32>?) -> Void
    ) {
        guard filter != nil || rows.argument.validity != nil else { return body(nil) }
        withUnsafeTemporaryAllocation(of: Int32.self, capacity: rows.slots.count) { memory in
            var count = 0
            func keep(_ isCounted: (Int) -> Bool) {
                for row in 0..<rows.slots.count {
                    memory[count] = Int32(truncatingIfNeeded: row)
                    count &+= isCounted(row) ? 1 : 0
                }
            }
            if let filter {
                filter.withValues(as: UInt8.self) { isTrue in
                    if filter.validity == nil, rows.argument.validity == nil {
                        keep { isTrue[$0] != 0 }
                    } else {
                        keep { isTrue[$0] != 0 && !filter.isNull($0) && !rows.argument.isNull($0) }
                    }
                }
            } else {
                keep { !rows.argument.isNull($0) }
            }
            body(UnsafeBufferPointer(rebasing: memory[0..<count]))
        }
    }

    /// Counts values that have only one encoding.
    private func count(
        _ aggregate: Int, _ rows: Rows, _ valueSlots: UnsafeBufferPointer<Int32>,
        _ counted: UnsafeBufferPointer<Int32>?, _ body: (Int, Rows) -> Void
    ) {
        let total = counted?.count ?? rows.slots.count
        withUnsafeTemporaryAllocation(of: Int32.self, capacity: 2 * total) { memory in
            withUnsafeTemporaryAllocation(of: Int64.self, capacity: total) { signs in
                var changed = 0
                weights.withUnsafeMutableBufferPointer { weights in
                    func add(_ row: Int) {
                        let place = Int(valueSlots[row]) &* aggregates &+ aggregate
                        let old = weights[place]
                        let new = old &+ (rows.weights?[row] ?? 1)
                        weights[place] = new
                        guard (old > 0) != (new > 0) else { return }
                        memory[changed] = Int32(truncatingIfNeeded: row)
                        memory[total &+ changed] = rows.slots[row]
                        signs[changed] = new > 0 ? 1 : -1
                        changed &+= 1
                    }
                    if let counted {
                        for row in counted { add(Int(row)) }
                    } else {
                        for row in 0..<total { add(row) }
                    }
                }
                guard changed > 0 else { return }
                body(
                    aggregate,
                    Rows(
                        slots: UnsafeBufferPointer(rebasing: memory[total..<total + changed]),
                        argument: rows.argument.gather(UnsafeBufferPointer(rebasing: memory[0..<changed])),
                        weights: UnsafeBufferPointer(rebasing: signs[0..<changed])))
            }
        }
    }

    /// Counts values with several encodings: the least one with a positive weight stands for all.
    private func choose<Value: DistinctValue>(
        _ aggregate: Int, _ rows: Rows, _ valueSlots: UnsafeBufferPointer<Int32>,
        _ counted: UnsafeBufferPointer<Int32>?, _ bags: inout ContiguousArray<Encodings<Value>>,
        _ body: (Int, Rows) -> Void
    ) {
        while bags.count < weights.count { bags.append(Encodings()) }
        let result = ColumnBuilder(type: type)
        var changedSlots: [Int32] = []
        var signs: [Int64] = []
        func note(_ value: Value, _ slot: Int32, _ sign: Int64) {
            result.append(value)
            changedSlots.append(slot)
            signs.append(sign)
        }
        let column = DecimalScratch.scoped {
            rows.argument.withValues(as: Value.self) { values in
                for index in 0..<(counted?.count ?? rows.slots.count) {
                    let row = counted.map { Int($0[index]) } ?? index
                    let place = Int(valueSlots[row]) * aggregates + aggregate
                    let weight = rows.weights?[row] ?? 1
                    let before = bags[place].least
                    weights[place] += weight
                    bags[place].add(values[row].encoding, weight: weight)
                    let after = bags[place].least
                    if let before, let after, Value.encodingOrder(before, after) == 0 { continue }
                    if let before { note(values[row].encoded(as: before), rows.slots[row], -1) }
                    if let after { note(values[row].encoded(as: after), rows.slots[row], 1) }
                }
            }
            return result.finish().owningWides()
        }
        guard !signs.isEmpty else { return }
        changedSlots.withUnsafeBufferPointer { slots in
            signs.withUnsafeBufferPointer { body(aggregate, Rows(slots: slots, argument: column, weights: $0)) }
        }
    }

    private func isEmpty(_ slot: Int) -> Bool {
        for place in slot * aggregates..<(slot + 1) * aggregates {
            if weights[place] != 0 { return false }
            if place < decimals.count, !decimals[place].isEmpty { return false }
            if place < intervals.count, !intervals[place].isEmpty { return false }
        }
        return true
    }

    private func remove(_ slot: Int32) {
        for place in Int(slot) * aggregates..<(Int(slot) + 1) * aggregates {
            weights[place] = 0
            if place < decimals.count { decimals[place] = Encodings() }
            if place < intervals.count { intervals[place] = Encodings() }
        }
        unlink(slot)
        values.remove(slot)
    }

    // MARK: lists of groups

    private func link(_ groups: UnsafeBufferPointer<Int32>, _ valueSlots: UnsafeBufferPointer<Int32>) {
        guard var lists else { return }
        self.lists = nil
        let end = Int(values.slotEnd)
        if lists.links.count < end {
            lists.links.append(
                contentsOf: repeatElement(Lists.Link(), count: max(end - lists.links.count, lists.links.count)))
        }
        for row in 0..<groups.count where lists.links[Int(valueSlots[row])].group < 0 {
            let (group, slot) = (Int(groups[row]), valueSlots[row])
            if lists.heads.count <= group {
                lists.heads.append(
                    contentsOf: repeatElement(-1, count: max(group + 1 - lists.heads.count, lists.heads.count)))
            }
            let head = lists.heads[group]
            lists.links[Int(slot)] = Lists.Link(group: Int32(group), next: head, previous: -1)
            if head >= 0 { lists.links[Int(head)].previous = slot }
            lists.heads[group] = slot
        }
        self.lists = lists
    }

    private func unlink(_ slot: Int32) {
        guard let link = lists?.links[Int(slot)] else { return }
        if link.next >= 0 { lists?.links[Int(link.next)].previous = link.previous }
        if link.previous >= 0 {
            lists?.links[Int(link.previous)].next = link.next
        } else {
            lists?.heads[Int(link.group)] = link.next
        }
        lists?.links[Int(slot)] = Lists.Link()
    }

    // MARK: snapshots

    func forgetSnapshots() {
        values.forgetSnapshots()
        wides?.forgetSnapshots()
    }

    /// The tables of the ordinary values and of the wide values. `groups` has the keys of the groups that the values
    /// belong to.
    func tables(of groups: KeyTable) -> [StateTable] {
        [table(of: groups)] + (type == .numeric ? [filterOfWides().table(of: groups)] : [])
    }

    private func table(of groups: KeyTable) -> StateTable {
        let (types, values) = (groups.encoder.types + [keyType], values)
        var table = StateTable(
            keys: values, key: Array(types.indices), types: types + [.bytea],
            write: { [self] slots, body in body(0, rows(of: slots, values, groups)) },
            read: { [self] (rows, _) throws(StateError) in try read(rows, groups) })
        journal = journal ?? RowJournal(groups)
        table.copied = journal
        table.removeKeys = { [self] slots in for slot in slots where values.isLive(slot) { remove(slot) } }
        table.isKeyedByColumns = false
        table.decode = { Self.named($0, values, groups) }
        table.encode = { columns, count in
            let owners = Self.slots(of: columns.dropLast(), count, groups)
            return values.encoder.encode([owners, columns[columns.count - 1]], count: count)
        }
        return table
    }

    private func rows(of slots: UnsafeBufferPointer<Int32>, _ values: KeyTable, _ groups: KeyTable) -> Delta {
        let counts: Column = StateBytes.column(slots) { pass(Int($0), &$1) }
        return Delta(columns: Self.named(slots, values, groups) + [counts], count: slots.count)
    }

    /// Gives the journal these values as they are now.
    private func copy(_ slots: some Sequence<Int32>, weight: Int64) {
        guard let journal, journal.isCopying else { return }
        let kept: [Int32] = Set(slots).filter { !isEmpty(Int($0)) }.sorted()
        guard !kept.isEmpty else { return }
        let rows: Delta = kept.withUnsafeBufferPointer { self.rows(of: $0, values, journal.keys) }
        journal.add(weight < 0 ? rows.negated() : rows, slots: EmptyCollection())
    }

    /// Decodes the entries in these slots as the columns of their group's key, followed by the value.
    private static func named(
        _ slots: UnsafeBufferPointer<Int32>, _ values: KeyTable, _ groups: KeyTable
    ) -> [Column] {
        let columns = values.decode(slots)
        return columns[0].withValues(as: Int32.self) { groups.decode($0) } + [columns[1]]
    }

    /// Finds the slots of these groups, with −1 for a group that does not exist.
    private static func slots(of columns: ArraySlice<Column>, _ count: Int, _ groups: KeyTable) -> Column {
        Column(type: .integer, count: count) { (out: UnsafeMutableBufferPointer<Int32>) in
            guard let base = out.baseAddress else { return }
            groups.find(groups.encoder.encode(Array(columns), count: count), base)
        }
    }

    private func read(_ all: Delta, _ groups: KeyTable) throws(StateError) {
        let width = groups.encoder.types.count
        let found = Self.slots(of: all.columns[..<width], all.count, groups)
        // A group may have ended while the snapshot was written.
        let kept = found.withValues(as: Int32.self) { found in (0..<Int32(all.count)).filter { found[Int($0)] >= 0 } }
        let (rows, owners) = kept.withUnsafeBufferPointer { (all.gather($0), found.gather($0)) }
        var slots = [Int32](repeating: 0, count: rows.count)
        values.encoder.encode([owners, rows.columns[width]], count: rows.count, into: encoded)
        values.findOrInsert(encoded, &slots)
        let end = Int(values.slotEnd) * aggregates
        if weights.count < end { weights.append(contentsOf: repeatElement(0, count: end - weights.count)) }
        owners.withValues(as: Int32.self) { owners in
            slots.withUnsafeBufferPointer { link(owners, $0) }
        }
        var isForeign = false
        for (row, slot) in slots.enumerated() {
            rows.columns[width + 1].withRaw(row) { source in
                var bytes = StateBytes(reading: source)
                pass(Int(slot), &bytes)
                isForeign = isForeign || bytes.isForeign
            }
        }
        if isForeign { throw StateError("the weights of a value are of another kind") }
    }

    /// Writes or reads the state of one value: its weight for each aggregate, and its encodings where they matter.
    private func pass(_ slot: Int, _ bytes: inout StateBytes) {
        if type == .numeric { while decimals.count < weights.count { decimals.append(Encodings()) } }
        if type == .interval { while intervals.count < weights.count { intervals.append(Encodings()) } }
        for place in slot * aggregates..<(slot + 1) * aggregates {
            bytes.pass(&weights[place])
            if type == .numeric { decimals[place].pass(&bytes) }
            if type == .interval { intervals[place].pass(&bytes) }
        }
    }

    /// Drops the values of a group that ends.
    func clear(_ group: Int32) {
        wides?.clear(group)
        if journal?.isCopying == true, let first: Int32 = first(of: Int(group)), let links = lists?.links {
            copy(sequence(first: first) { links[Int($0)].next }.prefix { $0 >= 0 }, weight: -1)
        }
        while let first = first(of: Int(group)) { remove(first) }
    }

    private func first(of group: Int) -> Int32? {
        guard let lists, group < lists.heads.count, lists.heads[group] >= 0 else { return nil }
        return lists.heads[group]
    }
}
