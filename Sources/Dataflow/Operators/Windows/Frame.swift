/// The frame of a window function, such as `ROWS BETWEEN 3 PRECEDING AND CURRENT ROW`. It finds the rows in a given
/// row's frame, to compute a result. It also finds the rows whose frames contain a given row, to know which results a
/// change affects.
///
/// A row's *position* is its index in the partition. Its *place* is its first sort key, as a 64-bit number.
struct Frame {
    typealias Entry = WindowPartition.Entry

    private let spec: WindowFrame
    private let start: Edge
    private let end: Edge

    /// The start or the end of a frame.
    private struct Edge {
        let bound: WindowFrame.Bound
        let isStart: Bool
        /// The number of rows or groups from the current row to this edge. For RANGE, only the sign counts.
        let distance: Int
        /// Set only for a `RANGE` frame with an offset.
        var offset: RangeEdge?
        /// The same offset, as a difference between the places of rows.
        var step: Int64?
        /// Replaces `step` if the offset counts days of a time zone.
        var days: ZonedDays?
    }

    /// More rows than any partition has.
    static let unbounded: Int = 1 << 40

    init(_ spec: WindowFrame, orderBy: [SortKey], types: [DataType]) {
        func edge(_ bound: WindowFrame.Bound, isStart: Bool) -> Edge {
            switch bound {
            case .unboundedPreceding: return Edge(bound: bound, isStart: isStart, distance: -Self.unbounded)
            case .unboundedFollowing: return Edge(bound: bound, isStart: isStart, distance: Self.unbounded)
            case .currentRow: return Edge(bound: bound, isStart: isStart, distance: 0)
            case .preceding(let offset), .following(let offset):
                let sign: Int = if case .preceding = bound { -1 } else { 1 }
                guard spec.unit == .range else {
                    return Edge(bound: bound, isStart: isStart, distance: sign * Self.count(offset))
                }
                let key: SortKey = orderBy[0]
                let zone: TimeZone? = spec.zone.flatMap(TimeZones.setting)
                let own = RangeEdge(
                    offset, isPreceding: sign < 0, isStart: isStart, key: key, type: types[key.column], zone: zone)
                if let zone, let step = own.step, case .interval(let length) = offset, length.days != 0,
                    let signed = own.subtracts ? length.negated : length
                {
                    let days = ZonedDays(signed, in: zone, step: step, isDescending: key.descending)
                    return Edge(bound: bound, isStart: isStart, distance: sign, offset: own, days: days)
                }
                return Edge(bound: bound, isStart: isStart, distance: sign, offset: own, step: own.step)
            }
        }
        self.spec = spec
        start = edge(spec.start, isStart: true)
        end = edge(spec.end, isStart: false)
    }

    private static func count(_ offset: Datum) -> Int {
        switch offset {
        case .smallint(let value): Int(value)
        case .integer(let value): Int(value)
        case .bigint(let value): min(Int(value), unbounded)
        default: preconditionFailure("a frame's offset is an integer")
        }
    }

    var excludes: Bool { spec.exclusion != .none }
    /// Whether each row is in its own frame.
    var hasCurrentRow: Bool { !excludes && start.distance <= 0 && end.distance >= 0 }
    var isOpenBefore: Bool { start.distance == -Self.unbounded }
    var isOpenAfter: Bool { end.distance == Self.unbounded }

    /// Whether the frame is *steady*: inserting or removing a row moves no other row into a frame or out of one.
    var isSteady: Bool {
        guard !excludes, spec.unit != .groups, spec.zone == nil else { return false }
        guard spec.unit == .rows else { return start.offset?.hasMonths != true && end.offset?.hasMonths != true }
        return isOpenBefore
            ? isOpenAfter || (-1...0).contains(end.distance) : isOpenAfter && (0...1).contains(start.distance)
    }

    /// Whether a frame that contains a row also contains that row's peers, the rows with equal sort keys.
    var hasAllPeers: Bool { spec.unit == .range && !excludes }

    /// For a steady frame, whether the frame contains the current row or ends next to it.
    var touchesRow: Bool { hasCurrentRow || spec.unit == .rows }

    // MARK: The rows of a frame

    /// The edges of the last frame that was found. The end may be before the start.
    struct Position {
        fileprivate var start: Int
        fileprivate var end: Int

        /// Prepares to find the frames of the rows from this position on.
        init(_ position: Int) {
            start = position
            end = position
        }
    }

    /// Returns the positions in a row's frame, including those that an EXCLUDE clause leaves out.
    @inline(__always)
    func rows(of position: Int, in partition: WindowPartition, after place: inout Position) -> Range<Int> {
        place.start = find(start, of: position, partition, near: place.start)
        place.end = find(end, of: position, partition, near: place.end)
        return place.start..<max(place.start, place.end)
    }

    private func find(_ edge: Edge, of position: Int, _ partition: WindowPartition, near guess: Int) -> Int {
        if abs(edge.distance) == Self.unbounded { return edge.distance < 0 ? 0 : partition.count }
        let distance: Int = edge.distance + (edge.isStart ? 0 : 1)
        if spec.unit == .rows { return min(max(position + distance, 0), partition.count) }
        let row: Entry = partition.rows.entry(at: position)
        if spec.unit == .groups { return partition.start(ofGroup: partition.group(of: row) + distance, near: guess) }
        if let days = edge.days, ZonedDays.places.contains(row.place) {
            let limit: Int64 = days.edge(of: position, in: partition) + (edge.isStart ? 0 : 1)
            return partition.rows.search(near: guess) { $0.place < limit }
        }
        guard edge.offset?.hasMonths == true else {
            return partition.rows.search(near: guess) { isBefore($0, edge, of: row, partition) }
        }
        // A month before a later time may be an earlier time. As in PostgreSQL, the edge never moves back.
        var found: Int = guess
        while found < partition.count, isBefore(partition.rows.entry(at: found), edge, of: row, partition) {
            found += 1
        }
        return found
    }

    /// For RANGE: whether `other` comes before this edge of a row's frame. With days of a time zone, it takes the
    /// widest frame that the row can have.
    @inline(__always)
    private func isBefore(_ other: Entry, _ edge: Edge, of row: Entry, _ partition: WindowPartition) -> Bool {
        if let step: Int64 = edge.step, RangeEdge.small.contains(row.place) {
            return other.place < row.place &+ step &+ (edge.isStart ? 0 : 1)
        }
        if let days = edge.days, ZonedDays.places.contains(row.place) {
            let margin: Int64 = edge.isStart ? -days.spread : days.spread + 1
            return other.place < row.place + days.step + margin
        }
        if let isBefore: Bool = edge.offset?.isBefore(other.row, edgeOf: row.row, partition.store) { return isBefore }
        if edge.distance != 0 { return edge.distance > 0 }
        return partition.compareKeys(other, row) < (edge.isStart ? 0 : 1)
    }

    /// The parts of a row's frame that are not excluded, in order.
    func parts(of frame: Range<Int>, for position: Int, in partition: WindowPartition) -> [Range<Int>] {
        let own: Range<Int> = position..<position + 1
        let gap: Range<Int> = spec.exclusion == .currentRow ? own : partition.peers(of: position)
        let kept: [Range<Int>] = spec.exclusion == .ties ? [own] : []
        return ([0..<gap.lowerBound] + kept + [gap.upperBound..<partition.count]).map { $0.clamped(to: frame) }
    }

    // MARK: The frames of a row

    /// The positions of the rows whose frames may differ after a change.
    func reach(of change: WindowPartition.Change, in partition: WindowPartition) -> Range<Int> {
        let before: Int = max(0, -start.distance, -end.distance)
        let after: Int = max(0, start.distance, end.distance)
        switch spec.unit {
        case .rows: return change.position - after..<change.removed.upperBound + before
        case .groups:
            let group: Int = partition.group(of: change.entry)
            let exists: Bool = !partition.peers(of: change.entry, near: change.position).isEmpty
            let first: Int = partition.start(ofGroup: group - after, near: change.position)
            return first..<partition.start(ofGroup: group + (exists ? 1 : 0) + before, near: change.position)
        case .range:
            if start.offset?.hasMonths == true || end.offset?.hasMonths == true { return 0..<partition.count }
            let first: Int = partition.rows.search(near: change.position) {
                !isBefore(change.entry, end, of: $0, partition)
            }
            let last: Int = partition.rows.search(near: change.position) {
                !isBefore(change.entry, start, of: $0, partition)
            }
            let place: Int64 = change.entry.place
            guard let limit = start.days?.lastHeld(by: place) ?? end.days?.lastHeld(by: place) else {
                return first..<max(first, last)
            }
            let held: Int = partition.rows.search(near: change.position) { $0.place <= limit }
            return min(first, change.position)..<max(last, held)
        }
    }
}

/// The start or the end of a `RANGE` frame with an offset.
private struct RangeEdge {
    private let offset: Datum
    private let key: SortKey
    private let isStart: Bool
    private let zone: TimeZone?
    /// Whether the offset is subtracted from the key. In descending order, everything is mirrored.
    let subtracts: Bool
    private let isUpper: Bool
    /// What is added to a row's place, if the key and the offset are integers or times and no sum can overflow.
    private(set) var step: Int64?
    private(set) var hasMonths: Bool = false

    static var small: Range<Int64> { -(1 << 55)..<1 << 55 }

    init(_ offset: Datum, isPreceding: Bool, isStart: Bool, key: SortKey, type: DataType, zone: TimeZone?) {
        self.offset = offset
        self.key = key
        self.isStart = isStart
        self.zone = zone
        subtracts = isPreceding != key.descending
        isUpper = isStart == key.descending
        switch offset {
        case .smallint(let value): step = Int64(value)
        case .integer(let value): step = Int64(value)
        case .bigint(let value): step = value
        case .interval(let value) where type == .timestamp || type == .timestamptz:
            hasMonths = value.months != 0
            if !hasMonths, Self.small.contains(value.microseconds) { step = Int64(exactly: value.span) }
        default: break
        }
        let isWhole: Bool = [.smallint, .integer, .bigint, .timestamp, .timestamptz].contains(type)
        step = step.flatMap { isWhole && Self.small.contains($0) ? (isPreceding ? -$0 : $0) : nil }
    }

    /// Whether `other` comes before this edge of a row's frame.
    @inline(never)
    func isBefore(_ other: Int32, edgeOf row: Int32, _ store: RowStore) -> Bool {
        let pair: Column = [other, row].withUnsafeBufferPointer { store.gather(column: key.column, $0) }
        // NULLs are peers only of each other, and come before or after all values.
        if pair.isNull(0), pair.isNull(1) { return !isStart }
        if pair.isNull(0) || pair.isNull(1) { return pair.isNull(0) == key.nullsFirst }
        return isStart
            != RangeOffset.isInside(pair, 0, pair, 1, offset, subtracts: subtracts, isUpper: isUpper, zone: zone)
    }
}
