/// Runs a user-defined aggregate from a plug-in in a GROUP BY. The plug-in folds rows into a running state, whose bytes
/// only the plug-in can read. This class stores these bytes for each group, has the plug-in update them when rows are
/// inserted or retracted, and asks the plug-in for the results. A group is identified by its *slot*, a small integer.
final class AccumulatorState: AggregateState {
    private struct Group {
        /// nil before the first row.
        var state: [UInt8]?
        var rows: Int64 = 0
        /// The message of an update that has failed. The state lacks that update's rows, so the group has no result any
        /// more.
        var failure: [UInt8]?

        var byteCount: Int { (state?.count ?? -32) + (failure?.count ?? -32) + 64 }
    }

    private let aggregate: any PluginAggregate
    private var groups: [Group] = []
    private var stateBytes: Int = 0

    init(_ aggregate: any PluginAggregate) { self.aggregate = aggregate }

    override func grow(to end: Int) {
        if groups.count < end { groups += repeatElement(Group(), count: max(end - groups.count, groups.count)) }
    }

    private func change(_ slot: Int32, _ body: (inout Group) -> Void) {
        stateBytes -= groups[Int(slot)].byteCount
        body(&groups[Int(slot)])
        stateBytes += groups[Int(slot)].byteCount
    }

    override func update(
        _ slots: UnsafeBufferPointer<Int32>, _ columns: [Column], _ weights: UnsafeBufferPointer<Int64>?
    ) {
        for sign: Int64 in weights == nil ? [1] : [1, -1] {
            // Each pair has a slot in its upper half and a row in its lower half, so sorting brings a group's rows
            // together.
            var pairs: [Int64] = []
            for row in slots.indices {
                for _ in 0..<max((weights?[row] ?? 1) * sign, 0) {
                    pairs.append(Int64(slots[row]) << 32 | Int64(row))
                    if pairs.count == 16 * Delta.rowsMax { update(&pairs, columns, sign) }
                }
            }
            if !pairs.isEmpty { update(&pairs, columns, sign) }
        }
    }

    /// Applies all of `pairs` to their groups' states.
    private func update(_ pairs: inout [Int64], _ columns: [Column], _ sign: Int64) {
        pairs.sort()
        let ends: [Int] = (1...pairs.count).filter { $0 == pairs.count || pairs[$0] >> 32 != pairs[$0 - 1] >> 32 }
        let slots: [Int32] = ends.map { Int32(pairs[$0 - 1] >> 32) }
        let rows: [Column] = pairs.map { Int32(truncatingIfNeeded: $0) }.withUnsafeBufferPointer { rows in
            columns.map { $0.gather(rows) }
        }
        pairs.removeAll(keepingCapacity: true)
        var errors: [RowError] = []
        let made: Column = aggregate.update(
            states(slots) { _ in true }, with: rows, ends: ends, removing: sign < 0, &errors)
        for (place, slot) in slots.enumerated() {
            change(slot) { group in
                group.state = made.isNull(place) ? nil : made.withRaw(place) { [UInt8]($0) }
                group.rows += Int64(ends[place] - (place == 0 ? 0 : ends[place - 1])) * sign
            }
        }
        for error in errors { change(slots[error.row]) { $0.failure = $0.failure ?? Array(error.message.utf8) } }
    }

    private func states(_ slots: some Collection<Int32>, where counts: (Group) -> Bool) -> Column {
        let builder: ColumnBuilder = ColumnBuilder(type: .bytea, capacity: slots.count)
        for slot in slots {
            if counts(groups[Int(slot)]), let state: [UInt8] = groups[Int(slot)].state {
                state.withUnsafeBufferPointer { builder.append(utf8: $0) }
            } else {
                builder.appendNull()
            }
        }
        return builder.finish()
    }

    override func results(_ slots: UnsafeBufferPointer<Int32>, _ failures: inout [RowError]) -> Column {
        var errors: [RowError] = []
        for (place, slot) in slots.enumerated() {
            guard let failure: [UInt8] = groups[Int(slot)].failure else { continue }
            errors.append(
                RowError(row: place, code: .externalRoutineException, message: String(decoding: failure, as: UTF8.self))
            )
        }
        defer { failures += errors.sorted { $0.row < $1.row } }
        return aggregate.results(ofStates: states(slots) { $0.rows > 0 && $0.failure == nil }, &errors)
    }

    override func clear(_ slot: Int32) { change(slot) { $0 = Group() } }

    override func pass(_ slot: Int32, _ bytes: inout StateBytes) {
        change(slot) { group in
            bytes.pass(&group.rows)
            bytes.pass(&group.state, empty: []) { $1.pass(&$0) }
            bytes.pass(&group.failure, empty: []) { $1.pass(&$0) }
        }
    }

    override var byteCount: Int { groups.capacity * MemoryLayout<Group>.stride + stateBytes }
}
