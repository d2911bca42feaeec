/// The base class for one call of a window function, such as `rank() OVER (…)`. When rows of a partition change, a call
/// says which rows' results may differ, and computes these results.
///
/// To work on whole columns, the operator first asks for the results of rows in many partitions, and then collects all
/// these results at once. A call remembers rows by their numbers in the store, so a partition may change in between.
/// Subclasses override what they need.
///
/// ``OverOperator`` has one such object for each call. This file also has the subclasses for ranks and for values of
/// other rows.
class WindowCall {
    typealias Change = WindowPartition.Change
    typealias Entry = WindowPartition.Entry

    let spec: OverCall
    let partition: WindowPartition

    init(_ spec: OverCall, _ partition: WindowPartition) {
        self.spec = spec
        self.partition = partition
    }

    static func make(_ call: OverCall, of over: OperatorKind.Over, _ partition: WindowPartition) throws(GraphError)
        -> WindowCall
    {
        if let zone = call.frame.zone, TimeZones.setting(zone) == nil {
            throw GraphError("time zone \"\(zone)\" not recognized: install this node's tzdata")
        }
        var frame: Frame { Frame(call.frame, orderBy: over.orderBy, types: partition.store.types) }
        if call.ignoresNulls == true { return NonNullCall(call, frame, partition) }
        return switch call.function {
        case .rowNumber, .rank, .denseRank: RankCall(call, partition)
        case .percentRank, .cumeDist, .ntile: ShareCall(call, partition)
        case .lag, .lead: NeighbourCall(call, partition, column: call.arguments[0])
        case .firstValue, .lastValue, .nthValue: PickCall(call, frame, partition)
        case .aggregate(let aggregate) where aggregate.function.picksRow:
            FrameExtreme(call, aggregate, frame, partition)
        case .aggregate(let aggregate): try FrameAggregate(call, aggregate, frame, partition)
        }
    }

    /// Called with the rows that have been added to the store.
    func note(_ rows: [Entry]) {}

    /// Adds the positions of the rows whose results the changes may alter. They may lie beyond the partition's ends.
    func reach(of changes: [Change], _ ranges: inout [Range<Int>]) { ranges.append(0..<partition.count) }

    /// Called when `partition` has moved to the rows of this key.
    func begin(key: Int32) {}

    /// Requests the results of the rows at these positions.
    func ask(_ positions: Range<Int>) { preconditionFailure("abstract") }

    /// Called just before these changes are applied to the partition.
    func follow(_ changes: [Change]) {}

    /// Called when no more results of this key will be requested before ``results(for:_:)``.
    func end(key: Int32) {}

    /// Called when the rows of a key change without ``follow(_:)``. Anything that is cached for the key must be
    /// dropped.
    func forget(key: Int32) {}

    /// Called when the first `count` rows of a key are removed.
    func dropFirst(_ count: Int, key: Int32) {}

    /// Returns the results of all requested rows, which are `rows`. An error names an index into `rows`.
    func results(for rows: [Int32], _ failures: inout [RowError]) -> Column { preconditionFailure("abstract") }

    var byteCount: Int { 0 }
}

/// Computes `row_number`, `rank` and `dense_rank`.
private final class RankCall: WindowCall {
    private var ranks: [Int64] = []

    /// A change shifts the ranks of all later rows, up to another change that shifts them back.
    override func reach(of changes: [Change], _ ranges: inout [Range<Int>]) {
        var moved: Int = 0
        var last: Int = 0
        var next: Int = 0
        while next < changes.count {
            let change: Change = changes[next]
            var end: Int = change.removed.upperBound
            var weight: Int = change.weight
            next += 1
            if spec.function != .rowNumber {
                while next < changes.count, partition.compareKeys(changes[next].entry, change.entry) == 0 {
                    weight += changes[next].weight
                    next += 1
                }
                let peers: Range<Int> = partition.peers(of: change.entry, near: change.position)
                end = peers.upperBound
                if spec.function == .denseRank { weight = min(peers.count + weight, 1) - min(peers.count, 1) }
            }
            if moved != 0 { ranges.append(last..<end) }
            moved += weight
            last = end
        }
        if moved != 0 { ranges.append(last..<partition.count) }
    }

    override func ask(_ positions: Range<Int>) {
        for position in positions {
            switch spec.function {
            case .rowNumber: ranks.append(Int64(position + 1))
            case .rank: ranks.append(Int64(partition.peers(of: position).lowerBound + 1))
            default: ranks.append(Int64(partition.group(of: partition.rows.entry(at: position)) + 1))
            }
        }
    }

    override func results(for rows: [Int32], _ failures: inout [RowError]) -> Column {
        Column.bigints(exchange(&ranks, with: []))
    }
}

/// Computes `percent_rank`, `cume_dist` and `ntile`, which depend on the number of rows in the partition.
private final class ShareCall: WindowCall {
    private var shares: [Double] = []
    /// The results of `ntile`. 0 stands for NULL, and −1 for an error.
    private var buckets: [Int32] = []

    override func ask(_ positions: Range<Int>) {
        let count: Int = partition.count
        for position in positions {
            switch spec.function {
            case .percentRank:
                shares.append(Double(partition.peers(of: position).lowerBound) / Double(max(count - 1, 1)))
            case .cumeDist: shares.append(Double(partition.peers(of: position).upperBound) / Double(count))
            default: buckets.append(bucket(of: position))
            }
        }
    }

    /// The first row of the partition says how many buckets there are.
    private func bucket(of position: Int) -> Int32 {
        let first: Int32 = partition.rows.row(at: 0)
        guard let number: Int64 = partition.store.integer(column: spec.arguments[0], row: first) else { return 0 }
        guard number > 0 else { return -1 }
        let (size, larger) = partition.count.quotientAndRemainder(dividingBy: Int(number))
        let inLarger: Int = larger * (size + 1)
        return Int32(position < inLarger ? position / (size + 1) + 1 : (position - inLarger) / size + larger + 1)
    }

    override func results(for rows: [Int32], _ failures: inout [RowError]) -> Column {
        defer {
            shares = []
            buckets = []
        }
        guard spec.function == .ntile else {
            return Column(type: .double, count: rows.count) { (out: UnsafeMutableBufferPointer<Double>) in
                _ = out.initialize(fromContentsOf: shares)
            }
        }
        for place in buckets.indices where buckets[place] < 0 {
            let message: String = "argument of ntile must be greater than zero"
            failures.append(RowError(row: place, code: .invalidArgumentForNtileFunction, message: message))
        }
        let validity: Validity? = buckets.allSatisfy { $0 > 0 } ? nil : Validity(count: rows.count) { buckets[$0] > 0 }
        return Column(type: .integer, count: rows.count, validity: validity) {
            (out: UnsafeMutableBufferPointer<Int32>) in
            _ = out.initialize(fromContentsOf: buckets)
        }
    }
}

/// A function whose result is a column of another row.
class ValueCall: WindowCall {
    private let column: Int
    /// For each result, the row whose value it takes, or one of the markers below.
    var picks: [Int32] = []

    static var null: Int32 { -1 }
    /// The marker for the default value, which is the third argument of the row itself.
    static var standard: Int32 { -2 }
    static var failure: Int32 { -3 }

    init(_ spec: OverCall, _ partition: WindowPartition, column: Int) {
        self.column = column
        super.init(spec, partition)
    }

    override func results(for rows: [Int32], _ failures: inout [RowError]) -> Column {
        let picks: [Int32] = exchange(&self.picks, with: [])
        let found: [Int32] = picks.filter { $0 >= 0 }
        guard OutputChunker.admits(partition.store.textBytes(column: column, of: found), of: "a window function") else {
            return Column(nulls: rows.count, of: partition.store.types[column])
        }
        var parts: [Column] = [found.withUnsafeBufferPointer { partition.store.gather(column: column, $0) }]
        if found.count == picks.count { return parts[0] }
        parts.append(Column.repeating(.null, type: parts[0].type, count: 1))
        if spec.arguments.count > 2 {
            parts.append(rows.withUnsafeBufferPointer { partition.store.gather(column: spec.arguments[2], $0) })
        }
        var next: Int32 = -1
        let places: [Int32] = picks.enumerated().map { place, pick in
            if pick == Self.failure {
                let message: String = "argument of nth_value must be greater than zero"
                failures.append(RowError(row: place, code: .invalidArgumentForNthValueFunction, message: message))
            }
            guard pick >= 0 else { return Int32(found.count + (pick == Self.standard ? 1 + place : 0)) }
            next += 1
            return next
        }
        return places.withUnsafeBufferPointer { Column.concatenating(parts).gather($0) }
    }
}

/// Computes `lag` and `lead`.
private final class NeighbourCall: ValueCall {
    /// How far any row has looked back, and ahead.
    private var before: Int = 0
    private var after: Int = 0

    /// Returns the distance from a row to the row whose value it takes.
    private func distance(of row: Int32) -> Int? {
        let given: Int64? = spec.arguments.count > 1 ? partition.store.integer(column: spec.arguments[1], row: row) : 1
        return given.map { min(max(Int($0), -Frame.unbounded), Frame.unbounded) * (spec.function == .lag ? -1 : 1) }
    }

    override func note(_ rows: [Entry]) {
        for entry in rows.prefix(spec.arguments.count > 1 ? rows.count : 1) {
            guard let distance: Int = distance(of: entry.row) else { continue }
            before = max(before, -distance)
            after = max(after, distance)
        }
    }

    override func reach(of changes: [Change], _ ranges: inout [Range<Int>]) {
        for change in changes { ranges.append(change.position - after..<change.removed.upperBound + before) }
    }

    override func ask(_ positions: Range<Int>) {
        let outside: Int32 = spec.arguments.count > 2 ? Self.standard : Self.null
        for position in positions {
            let other: Int? = distance(of: partition.rows.row(at: position)).map { position + $0 }
            picks.append(
                other.map { $0 >= 0 && $0 < partition.count ? partition.rows.row(at: $0) : outside } ?? Self.null)
        }
    }
}

/// Computes `first_value`, `last_value` and `nth_value`.
private final class PickCall: ValueCall {
    private let frame: Frame
    /// The greatest n that any row has passed to `nth_value`.
    private var depth: Int = 1

    init(_ spec: OverCall, _ frame: Frame, _ partition: WindowPartition) {
        self.frame = frame
        super.init(spec, partition, column: spec.arguments[0])
    }

    override func note(_ rows: [Entry]) {
        for entry in rows where spec.function == .nthValue {
            depth = max(depth, Int(partition.store.integer(column: spec.arguments[1], row: entry.row) ?? 0))
        }
    }

    override func reach(of changes: [Change], _ ranges: inout [Range<Int>]) {
        let all: Range<Int> = 0..<partition.count
        for change in changes {
            if spec.function != .lastValue, frame.isOpenBefore, frame.isSteady || frame.hasCurrentRow && depth == 1 {
                if change.position < depth { ranges.append(all) }
            } else if frame.hasCurrentRow, spec.function == .lastValue, spec.frame.end == .currentRow {
                // Only a change of the last peer matters.
                let peers: Range<Int> = partition.peers(of: change.entry, near: change.position)
                if spec.frame.unit != .rows, change.removed.upperBound == peers.upperBound { ranges.append(peers) }
            } else if frame.hasCurrentRow, spec.function == .lastValue, spec.frame.end == .unboundedFollowing {
                if change.removed.upperBound == partition.count { ranges.append(all) }
            } else {
                ranges.append(frame.reach(of: change, in: partition))
            }
        }
    }

    override func ask(_ positions: Range<Int>) {
        var place = Frame.Position(positions.lowerBound)
        for position in positions {
            let rows: Range<Int> = frame.rows(of: position, in: partition, after: &place)
            picks.append(
                frame.excludes
                    ? pick(for: position, frame.parts(of: rows, for: position, in: partition))
                    : pick(for: position, CollectionOfOne(rows)))
        }
    }

    private func pick(for position: Int, _ parts: some Collection<Range<Int>>) -> Int32 {
        var skipped: Int = spec.function == .lastValue ? max(parts.reduce(0) { $0 + $1.count } - 1, 0) : 0
        if spec.function == .nthValue {
            let row: Int32 = partition.rows.row(at: position)
            guard let nth: Int64 = partition.store.integer(column: spec.arguments[1], row: row) else {
                return Self.null
            }
            guard nth > 0 else { return Self.failure }
            skipped = Int(nth) - 1
        }
        for part in parts {
            if skipped < part.count { return partition.rows.row(at: part.lowerBound + skipped) }
            skipped -= part.count
        }
        return Self.null
    }
}
