/// Gives window functions access by position to the rows of one `PARTITION BY` key at a time. The rows are in order,
/// each as often as it occurs. *Peers* are rows with equal sort keys, and a *group* is a run of peers.
final class WindowPartition {
    typealias Entry = RowLists.Entry

    /// The insertion or removal of copies of one row.
    struct Change {
        var entry: Entry
        /// The position at which the copies are inserted, or of the first copy that is removed. It refers to the rows
        /// before any change.
        var position: Int
        var weight: Int

        /// The positions of the removed copies.
        var removed: Range<Int> { position..<position + max(-weight, 0) }
    }

    /// The rows of all keys. Each copy of a row has an entry of its own.
    let ordered: OrderedRows
    let store: RowStore
    /// For each key, a list with one row of each group of peers.
    let groupLists = RowLists()
    private let orderBy: [SortKey]
    /// Whether entries with the same `place` are peers, unless that place is the least or the greatest number.
    private let isExact: Bool
    /// Whether `groups` is maintained.
    let countsGroups: Bool
    var rows: RowCursor
    var groups: RowCursor
    /// The last answers of ``peers(of:)`` and ``group(of:)``.
    private var lastPeers: Range<Int> = 0..<0
    private var lastGroup: Int = .max

    init(_ spec: OperatorKind.Over, types: [DataType], keys: KeyTable) {
        ordered = OrderedRows(types: types, order: spec.orderBy + (spec.tieBy ?? []), keys: keys)
        store = ordered.store
        orderBy = spec.orderBy
        isExact = orderBy.count == 1 && RangeKeys.isExact(types[orderBy[0].column])
        countsGroups = spec.calls.contains { $0.function == .denseRank || $0.frame.unit == .groups }
        rows = RowCursor(ordered.lists)
        groups = RowCursor(groupLists)
    }

    var count: Int { rows.count }

    /// Makes this the partition of another key.
    func move(to slot: Int32) {
        rows.move(to: slot)
        if countsGroups { groups.move(to: slot) }
        forgetPositions()
    }

    private func forgetPositions() {
        lastPeers = 0..<0
        lastGroup = .max
    }

    /// Compares by the sort keys alone, so peers are equal.
    @inline(__always)
    func compareKeys(_ a: Entry, _ b: Entry) -> Int {
        if a.place != b.place { return orderBy.isEmpty ? 0 : a.place < b.place ? -1 : 1 }
        if a.row == b.row || isExact && a.place != .min && a.place != .max { return 0 }
        return store.compare(by: orderBy, a.row, b.row)
    }

    // MARK: Peers

    /// The positions of the peers of any row of the store.
    func peers(of entry: Entry, near guess: Int) -> Range<Int> {
        let start: Int = rows.search(near: guess) { compareKeys($0, entry) < 0 }
        return start..<rows.search(near: guess) { compareKeys($0, entry) <= 0 }
    }

    func peers(of position: Int) -> Range<Int> {
        if !lastPeers.contains(position) { lastPeers = peers(of: rows.entry(at: position), near: position) }
        return lastPeers
    }

    /// How many groups come before a row of the store.
    func group(of entry: Entry) -> Int {
        lastGroup = groups.search(near: lastGroup) { compareKeys($0, entry) < 0 }
        return lastGroup
    }

    /// The position of a group's first row. The group may be beyond either end.
    func start(ofGroup group: Int, near guess: Int) -> Int {
        guard group > 0, group < groups.count else { return group <= 0 ? 0 : count }
        let member: Entry = groups.entry(at: group)
        return rows.search(near: guess) { compareKeys($0, member) < 0 }
    }

    // MARK: Changing

    /// Applies changes, which must be in order. A row of which no copy is left is released.
    func apply(_ changes: [Change]) {
        var shift: Int = 0
        for change in changes {
            let position: Int = change.position + shift
            shift += change.weight
            ordered.note(change.entry.row, weight: Int64(change.weight), of: rows.slot)
            if change.weight > 0 {
                for copy in 0..<change.weight { rows.insert(change.entry, at: position + copy) }
            } else {
                rows.remove(position..<position - change.weight)
                if position > 0, rows.row(at: position - 1) == change.entry.row { continue }
                ordered.release(change.entry.row)
            }
            if countsGroups { updateGroup(of: change.entry, at: position) }
        }
        forgetPositions()
    }

    /// Chooses one of the remaining peers to stand for the group, after a row was added or removed at `position`.
    private func updateGroup(of entry: Entry, at position: Int) {
        let place: Int = group(of: entry)
        if place < groups.count, compareKeys(groups.entry(at: place), entry) == 0 { groups.remove(place..<place + 1) }
        for neighbour in max(position - 1, 0)..<min(position + 1, count)
        where compareKeys(rows.entry(at: neighbour), entry) == 0 {
            return groups.insert(rows.entry(at: neighbour), at: place)
        }
    }
}
