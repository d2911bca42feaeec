// A join with `FOR SYSTEM_TIME AS OF` needs a table's rows as they were at an earlier time, such as the price of a
// product when an order was placed. This file turns the records of a table with a primary key into that history.
// `VersionsOperator` emits each version of a row with the time from which it counts. That time depends on the
// *watermark* at each record, the event time that the table had reached then. So `RecordsOperator` supplies the records
// with their watermarks.

/// An operator that gets its rows from ``Worker/push(records:source:)``, because the rows of its input lack their
/// watermarks.
final class RecordsOperator: Operator {
    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {}
}

extension Worker {
    package func readsRecords(of source: OperatorID) -> Bool {
        entry(source)?.consumers.contains { $0.node.operation is RecordsOperator } == true
    }

    /// Takes whole rows of a source, with the last column of ``OperatorKind/records(table:)``.
    package func push(records: Delta, source: OperatorID) {
        var rows: Delta = records
        rows.columns.removeLast()
        push(rows, source: source)
        for node in nodes[source]?.consumers.map(\.node) ?? []
        where node.operation is RecordsOperator && !node.stop.endsWork() {
            records.forEachBatch { emit($0, from: node) }
        }
    }
}

/// Tracks each key's row as ``UpsertOperator`` does, but emits every version. See ``OperatorKind/Versions``.
///
/// A version counts from its event time. If the record is late, the version counts from the earliest time that is not
/// late.
///
/// A deletion has no event time. It counts from just after the watermark and all versions of its key. If the deleted
/// row arrived within a minute of its event time, event times follow the clock, so the deletion counts from its append
/// time at the earliest. No version counts from before an earlier deletion of its key, so deleted keys stay in the
/// state.
///
/// A *lookup* is such a join that uses no event time. There, each version counts from its *append time*, when its
/// record entered the log. The rows of a source's first load, and the rows whose records the retention has deleted,
/// count from the beginning of time.
final class VersionsOperator: Operator {
    private struct State {
        /// The last row; −1 for none.
        var row: Int32 = -1
        var isLive: Bool = false
        /// The latest time from which a version counts, and that of the last deletion.
        var newest: Int64 = .min
        var deleted: Int64 = .min
    }

    private let spec: OperatorKind.Versions
    private let keys: KeyTable
    private let rows: RowStore
    private var states: ContiguousArray<State> = []
    /// The versions to emit. Each has a row with its values, a row with its record's metadata, and the two last
    /// columns.
    private var made: (values: [Int32], records: [Int32], since: [Int64], isLive: [Bool]) = ([], [], [], [])

    /// The initial rows that have not been emitted yet.
    private var earlier: [Int32] = []

    /// Set once an operator over another version of the table has taken over the state. A snapshot that began earlier
    /// still reads the state through this operator.
    private var successor: (operation: VersionsOperator, columns: PreviousColumns)?

    convenience init(_ spec: OperatorKind.Versions, types: [DataType]) {
        let encoder = KeyEncoder(types: spec.key.map { types[$0] }, equality: .sql)
        self.init(spec, keys: KeyTable(encoder: encoder), rows: RowStore(types: types))
    }

    private init(_ spec: OperatorKind.Versions, keys: KeyTable, rows: RowStore) {
        self.spec = spec
        self.keys = keys
        self.rows = rows
    }

    /// Hands the state to a new operator whose rows have other columns, between two epochs. This operator takes no more
    /// rows afterwards.
    func handOver(to spec: OperatorKind.Versions, as origins: ColumnOrigins) -> VersionsOperator {
        let (store, unused): (RowStore, RowStore?) = rows.reshaped(origins)
        let next = VersionsOperator(spec, keys: keys, rows: store)
        next.states = exchange(&states, with: [])
        successor = (next, PreviousColumns(origins: origins.inverse(to: rows.types), dropped: unused))
        return next
    }

    /// The states of some keys, and their last rows.
    private func state(of slots: [Int32]) -> (states: [State], rows: Delta) {
        guard let (next, columns) = successor else {
            let own: [State] = slots.map { states[Int($0)] }
            return (own, Delta(columns: own.map(\.row).withUnsafeBufferPointer { rows.gather($0) }, count: own.count))
        }
        let (own, last): ([State], Delta) = next.state(of: slots)
        return (own, own.map(\.row).withUnsafeBufferPointer { columns.restore(last, numbers: $0) })
    }

    private var timeColumn: Int { spec.time?.column ?? spec.width + 2 }

    /// Before the first epoch of a lookup: takes the rows that the table had before the first record that is read.
    func begin(with delta: Delta) {
        guard spec.time == nil else { return }
        for (slot, row) in zip(slots(of: delta), store(delta.columns, count: delta.count)) {
            keys.noteChange(slot)
            states[Int(slot)] = State(row: row, isLive: true)
            earlier.append(row)
        }
    }

    override func flush(_ emit: (Delta) -> Void) {
        for row in exchange(&earlier, with: []) {
            add(row, row, .min, isLive: true)
            if made.values.count == Delta.rowsMax { pass(emit) }
        }
        pass(emit)
    }

    /// The time of a record, or for a lookup the time from which the record counts.
    private func time(of record: Int32, _ watermark: Int64, after state: State) -> Int64 {
        if spec.datesCopiesBack == true, let held: Int64 = LoadWatermark.holdTime(in: watermark) {
            return max(held, state.newest) + 1
        }
        return spec.datesLoadBack == true && watermark == .min ? .min : rows.timestamp(column: timeColumn, row: record)
    }

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {
        if !earlier.isEmpty { flush(emit) }
        let watermarks: [Int64] = Self.numbers(delta, rows.types.count)
        let records: [Int32] = store(delta.columns, count: delta.count)
        if delta.count == 1, let end: Int64 = UpsertWeight.swept(by: delta.weight(at: 0)) {
            return truncate(by: records[0], below: end, watermarks[0], emit)
        }
        let slots: [Int32] = slots(of: delta)
        var leaving: [Int32] = []
        for (place, slot) in slots.enumerated() {
            let (weight, index, record): (Int64, Int, Int32) = (delta.weight(at: place), Int(slot), records[place])
            keys.noteChange(slot)
            guard weight > 0 else {
                delete(index, by: record, watermarks[place])
                leaving.append(record)
                continue
            }
            let state: State = states[index]
            if let basis: Int64 = UpsertWeight.basis(of: weight), state.isLive,
                rows.timestamp(column: spec.width + 1, row: state.row) > basis
            {
                leaving.append(record)
                continue
            }
            var row: Int32 = record
            if UpsertWeight.keepsAny(weight), state.isLive {
                row = merge(record, with: state.row, weight)
                leaving.append(record)
            }
            let time: Int64 = time(of: record, watermarks[place], after: state)
            let since: Int64 = max(time, spec.time?.earliest(after: watermarks[place]) ?? .min, state.deleted)
            if state.isLive, isOlder(record, than: state.row) {
                // The table ignores this record. By its event time, it may still belong among the earlier versions.
                if spec.newestBy == timeColumn, since == time { add(row, record, since, isLive: true) }
                leaving.append(row)
                continue
            }
            add(row, record, since, isLive: true)
            if state.row >= 0 { leaving.append(state.row) }
            states[index] = State(row: row, isLive: true, newest: max(state.newest, since), deleted: state.deleted)
        }
        pass(emit)
        leaving.forEach(rows.remove)
        for slot in slots where states[Int(slot)].row < 0 && keys.isLive(slot) { keys.remove(slot) }
    }

    private func delete(_ index: Int, by record: Int32, _ watermark: Int64) {
        guard states[index].isLive else { return }
        let (row, appendTime): (Int32, Int) = (states[index].row, spec.width + 2)
        var since: Int64 = min(max(watermark, states[index].newest), .max - 1) + 1
        let minuteBefore: Int64 = rows.timestamp(column: appendTime, row: row) - 60_000_000
        if spec.time == nil {
            since = time(of: record, watermark, after: states[index])
        } else if rows.timestamp(column: timeColumn, row: row) >= minuteBefore {
            since = max(since, rows.timestamp(column: appendTime, row: record))
        }
        states[index] = State(row: states[index].row, isLive: false, newest: since, deleted: since)
        add(states[index].row, record, since, isLive: false)
    }

    /// Deletes the rows that came from the record's partition.
    private func truncate(by record: Int32, below end: Int64, _ watermark: Int64, _ emit: (Delta) -> Void) {
        let slots: [Int32] = keys.liveSlots().filter {
            states[Int($0)].isLive && rows.compare(column: spec.width, states[Int($0)].row, record) == 0
                && rows.timestamp(column: spec.width + 1, row: states[Int($0)].row) < end
        }
        slots.withUnsafeBufferPointer { keys.willChange($0) }
        for slot in slots {
            keys.noteChange(slot)
            delete(Int(slot), by: record, watermark)
            if made.values.count == Delta.rowsMax { pass(emit) }
        }
        pass(emit)
        rows.remove(record)
    }

    private func isOlder(_ row: Int32, than stored: Int32) -> Bool {
        guard let column: Int = spec.newestBy, !rows.isNull(column: column, row: stored) else { return false }
        return rows.isNull(column: column, row: row) || rows.compare(column: column, row, stored) < 0
    }

    /// A new row, with the stored row's values in the columns that the record keeps.
    private func merge(_ record: Int32, with stored: Int32, _ weight: Int64) -> Int32 {
        let columns: [Column] = rows.types.indices.map { column in
            [UpsertWeight.keeps(column, weight) ? stored : record].withUnsafeBufferPointer {
                rows.gather(column: column, $0)
            }
        }
        return store(columns, count: 1)[0]
    }

    private func add(_ values: Int32, _ record: Int32, _ since: Int64, isLive: Bool) {
        made.values.append(values)
        made.records.append(record)
        made.since.append(since)
        made.isLive.append(isLive)
    }

    private func pass(_ emit: (Delta) -> Void) {
        let (values, records, since, isLive): ([Int32], [Int32], [Int64], [Bool]) = made
        guard !values.isEmpty else { return }
        made = ([], [], [], [])
        let columns: [Column] = rows.types.indices.map { column in
            (column < spec.width ? values : records).withUnsafeBufferPointer { rows.gather(column: column, $0) }
        }
        let times = Column(type: rows.types[timeColumn], count: values.count) {
            (out: UnsafeMutableBufferPointer<Int64>) in for row in since.indices { out[row] = since[row] }
        }
        let flags: Column = Column(type: .boolean, count: values.count) { (out: UnsafeMutableBufferPointer<UInt8>) in
            for row in isLive.indices { out[row] = isLive[row] ? 1 : 0 }
        }
        emit(Delta(columns: columns + [times, flags], count: values.count))
    }

    private func store(_ columns: [Column], count: Int) -> [Int32] {
        var numbers: [Int32] = Array(repeating: 0, count: count)
        Array(0..<Int32(count)).withUnsafeBufferPointer {
            rows.insert(Array(columns.prefix(rows.types.count)), rows: $0, numbers: &numbers)
        }
        return numbers
    }

    private func slots(of delta: Delta) -> [Int32] {
        var slots: [Int32] = Array(repeating: 0, count: delta.count)
        keys.findOrInsert(keys.encoder.encode(spec.key.map { delta.columns[$0] }, count: delta.count), &slots)
        states.append(contentsOf: repeatElement(State(), count: max(0, Int(keys.slotEnd) - states.count)))
        return slots
    }

    private static func numbers(_ delta: Delta, _ column: Int) -> [Int64] {
        delta.columns[column].withValues(as: Int64.self) { Array($0.prefix(delta.count)) }
    }

    /// Each key's last row, and three bigints with the rest of its state.
    override var tables: [StateTable] {
        var table: StateTable = StateTable(
            keys: keys, key: spec.key, types: rows.types,
            write: { [self] slots, body in
                for start in stride(from: 0, to: slots.count, by: Delta.rowsMax) {
                    let (part, last): ([State], Delta) = state(of: Array(slots[start...].prefix(Delta.rowsMax)))
                    let rest: [[Int64]] = [part.map { $0.isLive ? 1 : 0 }, part.map(\.newest), part.map(\.deleted)]
                    body(0, Delta(columns: last.columns + rest.map { Column.bigints($0) }, count: part.count))
                }
            }, read: { [self] (delta, _) throws(StateError) in try read(delta) })
        table.drop = { [self] slot in
            if states[Int(slot)].row >= 0 { rows.remove(states[Int(slot)].row) }
            states[Int(slot)] = State()
            keys.remove(slot)
        }
        return [table]
    }

    private func read(_ delta: Delta) throws(StateError) {
        guard delta.columns.map(\.type) == rows.types + [.bigint, .bigint, .bigint] else {
            throw StateError("the last versions have no times")
        }
        let rest: [[Int64]] = (0..<3).map { Self.numbers(delta, rows.types.count + $0) }
        let stored: [Int32] = store(delta.columns, count: delta.count)
        for (row, slot) in slots(of: delta).enumerated() {
            keys.noteChange(slot)
            states[Int(slot)] = State(
                row: stored[row], isLive: rest[0][row] != 0, newest: rest[1][row], deleted: rest[2][row])
        }
    }

    override var stateEntries: Int { keys.count }
    override var stateBytes: Int { keys.byteCount + rows.byteCount + states.capacity * MemoryLayout<State>.stride }
}
