/// The partition that a window operator works on: its rows in order, each as often as it occurs.
final class WindowPartition {
    /// Copies of one row that come or go.
    struct Change {
        var row: Int32
        /// Where they come, or where the first one is that goes. It counts the rows before any change.
        var position: Int
        var weight: Int

        /// The positions of those that go.
        var removed: Range<Int> { position..<position + max(-weight, 0) }
    }

    let store: RowStore
    private let orderBy: [SortKey]
    private let tieBy: [SortKey]
    /// Whether it has `groups`.
    let countsGroups: Bool
    var rows = RowCursor()
    /// One row of each group of peers.
    var groups = RowCursor()
    /// The last answers of ``peers(of:)`` and ``group(of:)``.
    private var lastPeers: Range<Int> = 0..<0
    private var lastGroup: Int = .max

    init(_ spec: OperatorKind.Over, store: RowStore) {
        self.store = store
        orderBy = spec.orderBy
        tieBy = spec.tieBy ?? []
        countsGroups = spec.calls.contains { $0.function == .denseRank || $0.frame.unit == .groups }
    }

    var count: Int { rows.count }

    /// Call it when it has got other rows.
    func forgetPositions() {
        lastPeers = 0..<0
        lastGroup = .max
    }

    /// By the sort keys alone. Peers are equal.
    @inline(__always)
    func compareKeys(_ a: Int32, _ b: Int32) -> Int { a == b ? 0 : store.compare(by: orderBy, a, b) }

    /// By the sort keys, then by those that break ties, then by all columns. Only identical rows are equal.
    func compare(_ a: Int32, _ b: Int32) -> Int {
        if a == b { return 0 }
        var result: Int = store.compare(by: orderBy, a, b)
        if result == 0 { result = store.compare(by: tieBy, a, b) }
        return result != 0 ? result : store.compareWhole(a, b)
    }

    // MARK: Peers

    /// The positions of the peers of any row of the store.
    func peers(ofRow row: Int32, near guess: Int) -> Range<Int> {
        let start: Int = rows.search(near: guess) { compareKeys($0, row) < 0 }
        return start..<rows.search(near: guess) { compareKeys($0, row) <= 0 }
    }

    func peers(of position: Int) -> Range<Int> {
        if !lastPeers.contains(position) { lastPeers = peers(ofRow: rows.row(at: position), near: position) }
        return lastPeers
    }

    /// How many groups come before a row of the store.
    func group(of row: Int32) -> Int {
        lastGroup = groups.search(near: lastGroup) { compareKeys($0, row) < 0 }
        return lastGroup
    }

    /// The position of a group's first row. The group may be beyond either end.
    func start(ofGroup group: Int, near guess: Int) -> Int {
        guard group > 0, group < groups.count else { return group <= 0 ? 0 : count }
        let member: Int32 = groups.row(at: group)
        return rows.search(near: guess) { compareKeys($0, member) < 0 }
    }

    // MARK: Changing

    /// The changes are in order. Calls `gone` with each row of which no copy is left.
    func apply(_ changes: [Change], gone: (Int32) -> Void) {
        var shift: Int = 0
        for change in changes {
            let position: Int = change.position + shift
            shift += change.weight
            if change.weight > 0 {
                for copy in 0..<change.weight { rows.insert(change.row, at: position + copy) }
            } else {
                rows.remove(position..<position - change.weight)
                if position > 0, rows.row(at: position - 1) == change.row { continue }
                gone(change.row)
            }
            if countsGroups { updateGroup(of: change.row, at: position) }
        }
        forgetPositions()
    }

    /// After a row has come or gone there, one of its peers that are left stands for the group.
    private func updateGroup(of row: Int32, at position: Int) {
        let place: Int = group(of: row)
        if place < groups.count, compareKeys(groups.row(at: place), row) == 0 { groups.remove(place..<place + 1) }
        for neighbour in max(position - 1, 0)..<min(position + 1, count)
        where compareKeys(rows.row(at: neighbour), row) == 0 {
            return groups.insert(rows.row(at: neighbour), at: place)
        }
    }
}
