/// Computes an aggregate, such as `sum(x) OVER (…)`, over the window frame of each row.
///
/// An accumulator slides from frame to frame: it adds the rows that enter, and retracts the rows that leave. Many
/// accumulators slide side by side, in rounds, so that each update has a whole column. An accumulator with a large
/// frame is kept until its key changes again, so a running total costs only as much as its new rows. A large frame at
/// another position is the sum of a few partial aggregates, which are cached for the nodes of the partition's tree.
final class FrameAggregate: WindowCall {
    private struct Accumulator {
        let slot: Int32
        /// The positions of its rows.
        var rows: Range<Int>
        /// The round that its next steps belong to. Each result ends a round.
        var round: Int32 = 0
    }

    /// Says that a row enters or leaves an accumulator's frame.
    private struct Step {
        let round: Int32
        let slot: Int32
        let row: Int32
        let position: Int32
        let weight: Int32
    }

    private let aggregate: AggregateCall
    private let frame: Frame
    private let state: AggregateState
    private let input: FrameInput
    private var current: Accumulator?
    /// For each tree node, by ``RowLists/Child/id``, the slot that aggregates its rows, and the node's stamp at that
    /// time.
    private var partials = StateArray<(stamp: UInt64, slot: Int32)>()
    /// The accumulators that are kept, by key.
    private var kept: [Int32: Accumulator] = [:]
    private var steps: [Step] = []
    /// The results to compute. `places` has the index of each requested row's result. Equal frames share a result.
    private var wanted: [(round: Int32, slot: Int32)] = []
    private var places: [Int32] = []
    private var roundCount: Int32 = 0
    private var slotEnd: Int32 = 0
    private var freeSlots: [Int32] = []
    /// The slots that become free once their steps have run.
    private var doneSlots: [Int32] = []

    /// The results of the steps that have run, and their errors.
    private var finished: [Column] = []
    private var errors: [RowError] = []
    private var finishedCount: Int = 0
    /// The size of the texts among the finished results, and whether that size was too large.
    private var finishedBytes: Int = 0
    private var isRefused: Bool = false

    /// The most steps that wait before they are run. A frame that excludes peers takes two steps for each row and peer.
    private static var stepsMax: Int { 1 << 18 }
    /// A smaller frame is computed anew when its key changes.
    private static var keptRowsMin: Int { 32 }

    /// A frame with fewer rows does not use partial aggregates, and adds its rows one by one.
    private static var partialRowsMin: Int { 128 }

    init(_ spec: OverCall, _ call: AggregateCall, _ frame: Frame, _ partition: WindowPartition) throws(GraphError) {
        let types: [DataType] = partition.store.types
        var call: AggregateCall = call
        // An ordered aggregate sorts by the rows' positions, which are a column after the input's.
        if call.function.isOrdered {
            call.orderBy = [SortKey(column: types.count, descending: false, nullsFirst: false)]
        }
        aggregate = call
        self.frame = frame
        input = FrameInput(call, partition.store)
        state = try AggregateState.make(call, inputTypes: types + [.bigint], isAppendOnly: false)
        super.init(spec, partition)
    }

    override func reach(of changes: [Change], _ ranges: inout [Range<Int>]) {
        input.reach(of: changes, frame, partition, &ranges)
    }

    // MARK: Noting steps

    override func begin(key: Int32) {
        if partition.count >= Self.keptRowsMin { current = kept.removeValue(forKey: key) }
    }

    override func ask(_ positions: Range<Int>) {
        var place = Frame.Position(positions.lowerBound)
        var excluded: [Range<Int>] = []
        let stepsMax: Int =
            aggregate.function.isOrdered ? Self.stepsMax / (1 + partition.store.longestText / 32) : Self.stepsMax
        for position in positions {
            let rows: Range<Int> = frame.rows(of: position, in: partition, after: &place)
            let isOther: Bool = frame.excludes && exchange(&excluded, with: gaps(in: rows, for: position)) != excluded
            if position == positions.lowerBound || isOther || rows != current?.rows {
                if steps.count > stepsMax, !places.isEmpty { runSteps() }
                var own: Accumulator = slide(to: rows)
                for gap in excluded { note(gap, -1, own) }
                wanted.append((own.round, own.slot))
                own.round += 1
                for gap in excluded { note(gap, 1, own) }
                roundCount = max(roundCount, own.round)
                current = own
            }
            places.append(Int32(wanted.count - 1))
        }
    }

    private func gaps(in rows: Range<Int>, for position: Int) -> [Range<Int>] {
        let parts: [Range<Int>] = frame.parts(of: rows, for: position, in: partition)
        return zip(parts, parts.dropFirst()).map { $0.upperBound..<$1.lowerBound }
    }

    /// Moves the current accumulator to these rows. A new accumulator takes over if that is less work, or if it saves
    /// many rounds for little more work.
    private func slide(to rows: Range<Int>) -> Accumulator {
        let hasPartials: Bool = rows.count >= Self.partialRowsMin && state.merges
        if var own: Accumulator = current, own.round < max(8, 2 * rows.count),
            abs(rows.lowerBound - own.rows.lowerBound) + abs(rows.upperBound - own.rows.upperBound)
                <= (hasPartials ? Self.partialRowsMin : rows.count)
        {
            let old: Range<Int> = exchange(&own.rows, with: rows)
            if rows.upperBound > old.upperBound { note(old.upperBound..<rows.upperBound, 1, own) }
            if rows.lowerBound < old.lowerBound { note(rows.lowerBound..<old.lowerBound, 1, own) }
            if rows.lowerBound > old.lowerBound { note(old.lowerBound..<rows.lowerBound, -1, own) }
            if rows.upperBound < old.upperBound { note(rows.upperBound..<old.upperBound, -1, own) }
            return own
        }
        release()
        let own = Accumulator(slot: makeSlot(), rows: rows)
        if hasPartials {
            add(rows, below: partition.rows.lists.root(of: partition.rows.slot), to: own.slot)
        } else {
            note(rows, 1, own)
        }
        return own
    }

    private func makeSlot() -> Int32 {
        if let slot: Int32 = freeSlots.popLast() { return slot }
        slotEnd += 1
        return slotEnd - 1
    }

    /// Adds some of a node's rows at once, before all steps that wait.
    private func add(_ positions: Range<Int>, below node: RowLists.Node, to slot: Int32) {
        state.grow(to: Int(slotEnd))
        partition.rows.lists.cover(positions, of: node) { entries, _ in
            let rows: [Int32] = entries.map(\.row).filter(input.counts)
            let columns: [Column] = rows.withUnsafeBufferPointer { rows in
                aggregate.arguments.map { partition.store.gather(column: $0, rows) }
            }
            [Int32](repeating: slot, count: rows.count).withUnsafeBufferPointer { state.update($0, columns, nil) }
        } children: { child, _ in
            if !state.merge(partial(of: child), into: slot) { add(child.node.all, below: child.node, to: slot) }
        }
    }

    private func partial(of child: RowLists.Child) -> Int32 {
        partials.grow(to: child.id + 1, with: (0, -1))
        var known: (stamp: UInt64, slot: Int32) = partials[child.id]
        guard known.stamp != child.stamp else { return known.slot }
        if known.slot < 0 { known.slot = makeSlot() } else { state.clear(known.slot) }
        partials[child.id] = (child.stamp, known.slot)
        add(child.node.all, below: child.node, to: known.slot)
        return known.slot
    }

    private func note(_ positions: Range<Int>, _ weight: Int32, _ own: Accumulator) {
        for position in positions {
            let row: Int32 = partition.rows.row(at: position)
            steps.append(Step(round: own.round, slot: own.slot, row: row, position: Int32(position), weight: weight))
        }
    }

    private func release() { if let own: Accumulator = current.take() { doneSlots.append(own.slot) } }

    /// Adjusts the current accumulator to changes of the partition. An ordered aggregate begins anew instead, because
    /// it sorts by positions, which move when rows come and go.
    override func follow(_ changes: [Change]) {
        guard let own: Accumulator = current, !aggregate.function.isOrdered else { return release() }
        var start: Int = own.rows.lowerBound
        var count: Int = own.rows.count
        for change in changes {
            if change.weight < 0 {
                let inside: Range<Int> = change.removed.clamped(to: own.rows)
                note(inside, -1, own)
                count -= inside.count
                start -= change.removed.clamped(to: 0..<own.rows.lowerBound).count
            } else if change.position <= own.rows.lowerBound {
                start += change.weight
            } else if change.position < own.rows.upperBound {
                let weight = Int32(change.weight)
                steps.append(Step(round: own.round, slot: own.slot, row: change.entry.row, position: 0, weight: weight))
                count += change.weight
            }
        }
        current?.rows = start..<start + count
    }

    override func end(key: Int32) {
        guard let own: Accumulator = current, own.rows.count >= Self.keptRowsMin, !aggregate.function.isOrdered else {
            return release()
        }
        kept[key] = Accumulator(slot: own.slot, rows: own.rows)
        current = nil
    }

    override func forget(key: Int32) {
        guard !kept.isEmpty, let own: Accumulator = kept.removeValue(forKey: key) else { return }
        state.clear(own.slot)
        freeSlots.append(own.slot)
    }

    override func dropFirst(_ count: Int, key: Int32) {
        guard !kept.isEmpty, let rows: Range<Int> = kept[key]?.rows else { return }
        guard rows.lowerBound >= count else { return forget(key: key) }
        kept[key]?.rows = rows.lowerBound - count..<rows.upperBound - count
    }

    // MARK: Running them

    override func results(for rows: [Int32], _ failures: inout [RowError]) -> Column {
        runSteps()
        failures += exchange(&errors, with: [])
        finishedCount = 0
        finishedBytes = 0
        if isRefused { return Column(nulls: rows.count, of: aggregate.type) }
        return finished.count == 1 ? finished.removeLast() : Column.concatenating(exchange(&finished, with: []))
    }

    /// Checks the size of results that grow with their frames. If it returns false, the operator's work is over.
    private func admits(more bytes: Int) -> Bool {
        isRefused = !OutputChunker.admits(finishedBytes + bytes, of: "a window function") || LongWork.isOver
        return !isRefused
    }

    private func runSteps() {
        state.grow(to: Int(slotEnd))
        if isRefused { return reset() }
        let grows: Bool = aggregate.type.storage == .bytes
        var bytes: Int = 0
        let (inputs, counted) = arguments()
        let updates: Rounds = Rounds(counted, count: roundCount + 1) { steps[Int($0)].round }
        let reads: Rounds = Rounds(Array(0..<Int32(wanted.count)), count: roundCount + 1) { wanted[Int($0)].round }
        let slots: [Int32] = updates.items.map { steps[Int($0)].slot }
        let weights: [Int64] = updates.items.map { Int64(steps[Int($0)].weight) }
        let readSlots: [Int32] = reads.items.map { wanted[Int($0)].slot }
        var parts: [Column] = []
        var failures: [Int32: RowError] = [:]
        for round in 0...Int(roundCount) {
            let own: Range<Int> = updates.range(of: round)
            if !own.isEmpty {
                let columns: [Column] = updates.items[own].withUnsafeBufferPointer { rows in
                    inputs.map { $0.gather(rows) }
                }
                slots[own].withUnsafeBufferPointer { slots in
                    weights[own].withUnsafeBufferPointer { state.update(slots, columns, $0) }
                }
            }
            let read: Range<Int> = reads.range(of: round)
            guard !read.isEmpty else { continue }
            var failed: [RowError] = []
            parts.append(readSlots[read].withUnsafeBufferPointer { state.results($0, &failed) })
            for error in failed { failures[reads.items[read.lowerBound + error.row]] = error }
            guard grows else { continue }
            bytes += parts[parts.count - 1].byteCount
            guard admits(more: bytes) else { return reset() }
        }
        for place in places.indices where !failures.isEmpty {
            guard let error: RowError = failures[places[place]] else { continue }
            errors.append(RowError(row: finishedCount + place, code: error.code, message: error.message))
        }
        var sorted: [Int32] = reads.items
        for (place, item) in reads.items.enumerated() { sorted[Int(item)] = Int32(place) }
        let all = Delta(columns: [Column.concatenating(exchange(&parts, with: []))], count: wanted.count)
        let picks: [Int32] = places.map { sorted[Int($0)] }
        if grows {
            finishedBytes += picks.reduce(0) { $0 + all.textBytes(at: Int($1)) }
            guard admits(more: 0) else { return reset() }
        }
        picks.withUnsafeBufferPointer { finished.append(all.columns[0].gather($0)) }
        finishedCount += places.count
        reset()
    }

    /// The arguments of all steps, and the steps that count: they have no NULL, and pass the filter.
    private func arguments() -> (columns: [Column], counted: [Int32]) {
        let rows: [Int32] = steps.map(\.row)
        func column(_ index: Int) -> Column {
            rows.withUnsafeBufferPointer { partition.store.gather(column: index, $0) }
        }
        var columns: [Column] = aggregate.arguments.map(column)
        var counted: [Int32] = Array(0..<Int32(rows.count))
        for checked in columns.prefix(aggregate.function.argumentsChecked) where checked.validity != nil {
            counted.removeAll { checked.isNull(Int($0)) }
        }
        if let filter: Column = aggregate.filter.map(column) {
            filter.withValues(as: UInt8.self) { isTrue in
                counted.removeAll { filter.isNull(Int($0)) || isTrue[Int($0)] == 0 }
            }
        }
        if aggregate.function.isOrdered { columns.append(Column.bigints(steps.map { Int64($0.position) })) }
        return (columns, counted)
    }

    private func reset() {
        for slot in doneSlots { state.clear(slot) }
        freeSlots += doneSlots
        doneSlots = []
        steps = []
        wanted = []
        places = []
        roundCount = 0
        current?.round = 0
    }

    override var byteCount: Int {
        kept.isEmpty && partials.count == 0 ? 0 : state.byteCount + kept.capacity * 40 + partials.byteCount
    }
}

/// Numbers, sorted by their rounds. Within a round, they keep their order.
private struct Rounds {
    private(set) var items: [Int32]
    private var ends: [Int]

    init(_ unsorted: [Int32], count: Int32, round: (Int32) -> Int32) {
        items = unsorted
        ends = Array(repeating: 0, count: Int(count) + 1)
        for item in unsorted { ends[Int(round(item)) + 1] += 1 }
        for index in 1..<ends.count { ends[index] += ends[index - 1] }
        for item in unsorted {
            items[ends[Int(round(item))]] = item
            ends[Int(round(item))] += 1
        }
    }

    func range(of round: Int) -> Range<Int> { (round == 0 ? 0 : ends[round - 1])..<ends[round] }
}
