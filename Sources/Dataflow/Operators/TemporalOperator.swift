/// Filters rows by a condition on the clock, such as `time > now() - interval '1 hour'`.
///
/// A row's own values determine the one span of time during which it satisfies the condition. So a new row has either
/// expired, or is visible, or is due later. The operator keeps the rows' future insertions and retractions in the order
/// of their times, and emits them when the clock gets there.
///
/// A *gate* is the same filter with a *watermark* (how far the input has advanced in event time) as its clock. Each row
/// has a time, such as the end of its window, and there are three kinds of gates:
/// - `.waits` shows a row once the watermark has reached the row's time.
/// - `.closes` does the same for rows that are final by then, and so emits no retractions.
/// - `.keeps` shows a row until the watermark has reached the row's time.
///
/// The pipeline advances in steps, called *epochs*. A gate learns an epoch's watermark only at the end of that epoch,
/// the *barrier*. So until `flush` is called, the gate compares rows with the previous epoch's watermark.
final class TemporalOperator: Operator {
    private let spec: OperatorKind.Temporal
    private let types: [DataType]
    /// Future changes, each with the first clock time at which it applies as a last column. ``OrderedRows`` sorts rows
    /// within each key, so all changes are stored under the same key, which has no columns.
    private let agenda: OrderedRows
    private let keys = KeyTable(encoder: KeyEncoder(types: [], equality: .sql))
    /// The slot of the only key in `keys`, while the agenda has a change.
    private var slot: Int32?
    /// The present time: the clock's last tick that this epoch has read, or a gate's watermark. Before the first tick,
    /// nothing is visible.
    private var now = Int64.min
    /// The kind of gate, or nil for a filter by the clock.
    private var gate: OperatorKind.Gate.Kind?
    /// Whether the gate waits for a table to be complete, and shuts again when that table becomes incomplete; see
    /// ``OperatorKind/Gate/closesAgain``. Its watermark can go back, so it holds all of an epoch's rows until the
    /// barrier.
    private var closesAgain: Bool = false
    private var tally: WatermarkTally = WatermarkTally()
    /// The rows of this epoch that a `.waits` gate sets aside until the barrier. While the pipeline catches up on old
    /// records, the epoch's new watermark lets most of these rows pass at once, which saves sorting them into `agenda`.
    private var held: [Delta] = []

    init(_ spec: OperatorKind.Temporal, types: [DataType]) {
        self.spec = spec
        self.types = types
        let time = SortKey(column: types.count, descending: false, nullsFirst: false)
        agenda = OrderedRows(types: types + [.bigint], order: [time], keys: keys)
    }

    convenience init(_ gate: OperatorKind.Gate, types: [DataType]) {
        let bounds: [OperatorKind.Temporal.Bound] = gate.moments.map {
            OperatorKind.Temporal.Bound(
                kind: gate.kind == .keeps ? .before : .from, column: $0.column, offset: $0.offset)
        }
        self.init(OperatorKind.Temporal(bounds: bounds), types: types)
        self.gate = gate.kind
        closesAgain = gate.closesAgain
        // Without a watermark, nothing is too old.
        if gate.kind == .keeps { now = .min + 1 }
    }

    override func advance(clock: Int64) { if gate == nil { now = max(now, clock) } }

    // MARK: rows

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {
        // Port 0 has the rows. A gate's port 1 has the watermarks that the workers report.
        guard port == 0 else { return tally.add(delta) }
        if closesAgain || gate == .waits && delta.count >= Self.heldRowsMin {
            held.append(delta)
        } else {
            take(delta, emit)
        }
    }

    private static let heldRowsMin: Int = 64

    private func take(_ delta: Delta, _ emit: (Delta) -> Void) {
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
        // Starts are above `Int64.min`, so nothing is visible before the first tick. A gate that holds rows back shows
        // a row at the earliest of its times.
        let takesEarliest: Bool = gate == .waits || gate == .closes
        var starts = [Int64](repeating: takesEarliest ? .max : .min + 1, count: delta.count)
        var ends = [Int64](repeating: .max, count: delta.count)
        for bound in spec.bounds {
            let column = delta.columns[bound.column].asTimes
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

    /// Adds an offset to a time, and saturates on overflow. Infinite times stay infinite.
    private static func moved(_ time: Int64, by offset: Int64) -> Int64 {
        if time == Timestamp.infinity || time == Timestamp.negativeInfinity { return time }
        let (sum, overflow) = time.addingReportingOverflow(offset)
        return overflow ? (offset > 0 ? .max : .min) : sum
    }

    private func keep(_ later: [Int32], _ delta: Delta, _ starts: [Int64], _ ends: [Int64]) {
        for comes in [true, false] {
            let chosen: [Int32] = later.filter { comes ? starts[Int($0)] > now : ends[Int($0)] != .max }
            guard !chosen.isEmpty else { continue }
            var changes: Delta =
                chosen.count == delta.count ? delta : chosen.withUnsafeBufferPointer { delta.gather($0) }
            changes.columns.append(Column.bigints(chosen.map { comes ? starts[Int($0)] : ends[Int($0)] }))
            add(comes ? changes : changes.negated())
        }
    }

    private func add(_ changes: Delta) {
        var found: Int32 = 0
        keys.findOrInsert(keys.encoder.encode([], count: 1), &found)
        slot = found
        agenda.lists.grow(to: Int(keys.slotEnd))
        for entry in agenda.store(changes) { agenda.add(entry, to: found) }
        tidy()
    }

    private func tidy() {
        agenda.tidy()
        guard let own: Int32 = slot, agenda.count(of: own) == 0 else { return }
        keys.remove(own)
        slot = nil
    }

    // MARK: the clock

    override func flush(_ emit: (Delta) -> Void) {
        now = max(closesAgain ? .min : now, tally.take())
        guard gate == .closes else {
            passDue(emit)
            for delta in exchange(&held, with: []) { take(delta, emit) }
            return
        }
        // A `.closes` gate must emit no retractions, so due insertions and retractions first cancel each other.
        var due: [Delta] = []
        passDue { due.append($0) }
        let isMixed: Bool = due.contains { delta in (0..<delta.count).contains { delta.weight(at: $0) < 0 } }
        for delta in isMixed ? Consolidation.consolidate(due, types: types) : due { emit(delta) }
    }

    /// See ``OperatorStatistics/lastClosing``.
    var lastClosing: Int64? {
        guard gate == .closes, let slot else { return nil }
        var time: Int64?
        agenda.lists.forEach(slot, agenda.count(of: slot) - 1..<agenda.count(of: slot)) { change in
            time = change.place
            return false
        }
        return time
    }

    private func passDue(_ emit: (Delta) -> Void) {
        while let slot, case let count = agenda.lists.search(slot, passing: { $0.place <= now }), count > 0 {
            var bytes: Int = 0
            var due: [Int32] = []
            var weights: [Int64] = []
            agenda.lists.forEach(slot, 0..<min(count, Delta.rowsMax)) { change in
                due.append(change.row)
                weights.append(change.value)
                bytes += agenda.store.textBytes(of: change.row)
                return bytes < OutputChunker.bytesMax
            }
            let columns: [Column] = due.withUnsafeBufferPointer { due in
                types.indices.map { agenda.store.gather(column: $0, due) }
            }
            agenda.expire(due.indices, of: slot)
            tidy()
            emit(Delta(columns: columns, weights: Column.bigints(weights), count: due.count))
        }
    }

    override var tables: [StateTable] {
        var table: StateTable = agenda.table(key: [], types: types) { [self] (changes) throws(StateError) in
            guard changes.columns.map(\.type) == agenda.store.types else {
                throw StateError("changes to come have no times")
            }
            add(changes)
        }
        table.removeKeys = { [self] _ in
            guard let own: Int32 = slot.take() else { return }
            agenda.removeAll(of: own)
            agenda.freeRows()
            keys.remove(own)
        }
        // Earlier versions of Dataprism expect this whole table in each snapshot, and not only its changes.
        table.wasKeyless = true
        return [table]
    }

    override var stateEntries: Int { agenda.store.count }
    override var stateBytes: Int { agenda.byteCount }
}
