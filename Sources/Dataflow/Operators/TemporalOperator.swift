/// A filter by the clock. Linear at any one time: a row's own values give the one span of time in which it is visible.
/// So a new row is over, visible or due later, and its future changes are kept in order of their time.
///
/// A gate is the same filter with a watermark for its clock. It learns the epoch's watermark only at the barrier.
final class TemporalOperator: Operator {
    private let spec: OperatorKind.Temporal
    private let types: [DataType]
    private let rows: RowStore
    /// Future changes, the next one first (a binary heap by time, then by arrival).
    private var agenda: [Change] = []
    private var arrivals: UInt64 = 0
    /// How many of them have negative weight: these may cancel others.
    private var retractions = 0
    /// The last tick below the epoch's frontier. Before the first tick nothing is visible.
    private var now = Int64.min
    /// nil for a filter by the clock.
    private var gate: OperatorKind.Gate.Kind?
    private var tally: WatermarkTally = WatermarkTally()

    private struct Change {
        /// The first clock time at which the change applies.
        var time: Int64
        var arrival: UInt64
        var row: Int32
        var weight: Int64

        static func < (a: Change, b: Change) -> Bool { a.time != b.time ? a.time < b.time : a.arrival < b.arrival }
    }

    init(_ spec: OperatorKind.Temporal, types: [DataType]) {
        self.spec = spec
        self.types = types
        rows = RowStore(types: types)
    }

    convenience init(_ gate: OperatorKind.Gate, types: [DataType]) {
        let bounds: [OperatorKind.Temporal.Bound] = gate.moments.map {
            OperatorKind.Temporal.Bound(
                kind: gate.kind == .keeps ? .before : .from, column: $0.column, offset: $0.offset)
        }
        self.init(OperatorKind.Temporal(bounds: bounds), types: types)
        self.gate = gate.kind
        // Without a watermark, nothing is too old.
        if gate.kind == .keeps { now = .min + 1 }
    }

    override func advance(clock: Int64) { if gate == nil { now = max(now, clock) } }

    // MARK: rows

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {
        guard port == 0 else { return tally.add(delta) }
        let (starts, ends) = spans(delta)
        var seen: [Int32] = []
        var later: [Int32] = []
        for row in 0..<delta.count where starts[row] < ends[row] && ends[row] > now {
            if starts[row] <= now { seen.append(Int32(row)) }
            // A row that stays visible forever has no future change.
            if starts[row] > now || ends[row] != .max { later.append(Int32(row)) }
        }
        if !later.isEmpty { keep(later, delta, starts, ends) }
        if seen.count == delta.count {
            emit(delta)
        } else if !seen.isEmpty {
            seen.withUnsafeBufferPointer { emit(delta.gather($0)) }
        }
    }

    /// For each row, when it becomes visible and when it disappears; `Int64.max` means never.
    private func spans(_ delta: Delta) -> (starts: [Int64], ends: [Int64]) {
        // Before the first tick nothing is visible.
        let takesEarliest: Bool = gate == .waits || gate == .closes
        var starts = [Int64](repeating: takesEarliest ? .max : .min + 1, count: delta.count)
        var ends = [Int64](repeating: .max, count: delta.count)
        for bound in spec.bounds {
            let column = delta.columns[bound.column]
            column.withValues(as: Int64.self) { values in
                for row in 0..<delta.count {
                    guard !column.isNull(row) else {
                        ends[row] = .min
                        continue
                    }
                    let time = Self.moved(values[row], by: bound.offset)
                    switch bound.kind {
                    case .from where takesEarliest: starts[row] = min(starts[row], max(time, .min + 1))
                    case .from: starts[row] = max(starts[row], time)
                    case .after: starts[row] = max(starts[row], time == .max ? .max : time + 1)
                    case .before: ends[row] = min(ends[row], time)
                    case .until: ends[row] = min(ends[row], time == .max ? .max : time + 1)
                    }
                }
            }
        }
        return (starts, ends)
    }

    /// Infinite times stay infinite.
    private static func moved(_ time: Int64, by offset: Int64) -> Int64 {
        if time == Timestamp.infinity || time == Timestamp.negativeInfinity { return time }
        let (sum, overflow) = time.addingReportingOverflow(offset)
        return overflow ? (offset > 0 ? .max : .min) : sum
    }

    private func keep(_ later: [Int32], _ delta: Delta, _ starts: [Int64], _ ends: [Int64]) {
        func note(_ comes: Bool) {
            let chosen = later.filter { comes ? starts[Int($0)] > now : ends[Int($0)] != .max }
            var numbers = [Int32](repeating: 0, count: chosen.count)
            chosen.withUnsafeBufferPointer { rows.insert(delta.columns, rows: $0, numbers: &numbers) }
            for (row, number) in zip(chosen, numbers) {
                let weight = delta.weight(at: Int(row))
                push(
                    Change(
                        time: comes ? starts[Int(row)] : ends[Int(row)], arrival: arrivals, row: number,
                        weight: comes ? weight : -weight))
                arrivals += 1
                if weight < 0 { retractions += 1 }
            }
        }
        note(true)
        note(false)
        if retractions > 1024, retractions * 4 > agenda.count { consolidate() }
    }

    // MARK: the clock

    override func flush(_ emit: (Delta) -> Void) {
        now = max(now, tally.take())
        guard gate == .closes else { return passDue(emit) }
        var due: [Delta] = []
        passDue { due.append($0) }
        let isMixed: Bool = due.contains { delta in (0..<delta.count).contains { delta.weight(at: $0) < 0 } }
        for delta in isMixed ? Consolidation.consolidate(due, types: types) : due { emit(delta) }
    }

    private func passDue(_ emit: (Delta) -> Void) {
        var due: [Int32] = []
        var weights: [Int64] = []
        while let first = agenda.first, first.time <= now {
            pop()
            due.append(first.row)
            weights.append(first.weight)
            // Changes that are emitted are no longer kept; a full batch is emitted at once.
            if due.count == Delta.rowsMax { pass(&due, &weights, emit) }
        }
        pass(&due, &weights, emit)
    }

    private func pass(_ due: inout [Int32], _ weights: inout [Int64], _ emit: (Delta) -> Void) {
        guard !due.isEmpty else { return }
        let columns = due.withUnsafeBufferPointer { rows.gather($0) }
        for row in due { rows.remove(row) }
        emit(Delta(columns: columns, weights: Column.bigints(weights), count: due.count))
        due.removeAll(keepingCapacity: true)
        weights.removeAll(keepingCapacity: true)
    }

    // MARK: the agenda

    private func push(_ change: Change) {
        agenda.append(change)
        var index = agenda.count - 1
        while index > 0 {
            let parent = (index - 1) / 2
            guard agenda[index] < agenda[parent] else { break }
            agenda.swapAt(index, parent)
            index = parent
        }
    }

    private func pop() {
        agenda.swapAt(0, agenda.count - 1)
        agenda.removeLast()
        var index = 0
        while true {
            var least = index
            for child in [2 * index + 1, 2 * index + 2] where child < agenda.count && agenda[child] < agenda[least] {
                least = child
            }
            if least == index { return }
            agenda.swapAt(index, least)
            index = least
        }
    }

    /// Drops changes that cancel each other: those of a row that was inserted and retracted.
    private func consolidate() {
        let table = KeyTable(encoder: KeyEncoder(types: types + [.bigint], equality: .exact))
        var sums: [Int64] = []
        var firsts: [Int] = []
        for start in stride(from: 0, to: agenda.count, by: Delta.rowsMax) {
            let part = agenda[start..<min(start + Delta.rowsMax, agenda.count)]
            let columns = part.map(\.row).withUnsafeBufferPointer { rows.gather($0) }
            var slots = [Int32](repeating: 0, count: part.count)
            table.findOrInsert(
                table.encoder.encode(columns + [Column.bigints(part.map(\.time))], count: part.count), &slots)
            while sums.count < Int(table.slotEnd) {
                sums.append(0)
                firsts.append(-1)
            }
            for (index, slot) in zip(part.indices, slots) {
                sums[Int(slot)] += agenda[index].weight
                if firsts[Int(slot)] < 0 { firsts[Int(slot)] = index } else { rows.remove(agenda[index].row) }
            }
        }
        let old = agenda
        agenda = []
        retractions = 0
        for (first, sum) in zip(firsts, sums) {
            guard sum != 0 else {
                rows.remove(old[first].row)
                continue
            }
            var change = old[first]
            change.weight = sum
            push(change)
        }
    }

    /// The changes to come, each with its time as a last column.
    override var tables: [StateTable] {
        [
            StateTable(
                name: "", place: .unmovable, types: types,
                write: { [self] body in
                    var times: [Int64] = []
                    rows.batches { add in
                        for change in agenda {
                            times.append(change.time)
                            add(change.row, change.weight)
                        }
                    } _: { _, delta in
                        var delta = delta
                        delta.columns.append(Column.bigints(times))
                        times.removeAll(keepingCapacity: true)
                        body(0, delta)
                    }
                }, read: { [self] (rows, _) throws(StateError) in try read(rows) })
        ]
    }

    private func read(_ changes: Delta) throws(StateError) {
        guard changes.columns.count == types.count + 1, changes.columns[types.count].type == .bigint else {
            throw StateError("changes to come have no times")
        }
        let indices = (0..<Int32(changes.count)).map { $0 }
        var numbers = [Int32](repeating: 0, count: changes.count)
        indices.withUnsafeBufferPointer {
            rows.insert(Array(changes.columns.dropLast()), rows: $0, numbers: &numbers)
        }
        changes.columns[types.count].withValues(as: Int64.self) { times in
            for (row, number) in numbers.enumerated() {
                push(Change(time: times[row], arrival: arrivals, row: number, weight: changes.weight(at: row)))
                arrivals += 1
            }
        }
    }

    override var stateEntries: Int { agenda.count }
    override var stateBytes: Int { rows.byteCount + agenda.capacity * MemoryLayout<Change>.stride }
}
