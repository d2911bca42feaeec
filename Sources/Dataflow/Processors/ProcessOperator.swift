/// Runs a ``KeyedProcessor``, a user's stateful function or a `MATCH_RECOGNIZE`, on the rows of each key in the order
/// of their event times. Rows may arrive out of order, so they wait for the *watermark*, the event time before which no
/// more rows can arrive. At the end of each step (*epoch*) of the pipeline, the *barrier*, each key processes its rows
/// and timers up to that time. So the output depends only on the watermark, and not on where epochs or batches are cut.
///
/// The operator also stores the keys' states, in memory or on disk, reports the rows that fail, and can withhold a
/// key's output after a failure.
final class ProcessOperator: Operator {
    private let spec: OperatorKind.Process
    private let types: [DataType]
    private let processor: any KeyedProcessor
    /// The columns that must not be NULL.
    private let required: [(column: Int, name: String)]
    private var waiting: WaitingRows
    /// The states of the keys. If ``cold`` is set, only the keys of one batch are here.
    private var states: KeyStates
    private var cold: ColdKeyStates?
    /// The keys that have stopped at a failure. nil if keys go on after a failure.
    private let stopped: StoppedKeys?
    /// Results that a failure of the same time may still hold back, because their key has further rows or timers to
    /// take.
    private var undecided: [Delta] = []
    /// All rows of a query. They are held until its end, because some may still be retracted.
    private var unsettled: (rows: [Delta], bytes: Int) = ([], 0)
    private var tally: WatermarkTally = WatermarkTally()
    /// Scratch space for ``KeyedRows``.
    private var places: [Int32] = []

    /// The most rows and the most keys in one call.
    private static let (callRowsMax, callKeysMax): (Int32, Int) = (8192, 1024)
    /// The most bytes of states in one call, or in one block of a snapshot. A key with a larger state goes alone.
    private static let callBytesMax: Int = 16 << 20
    /// At the end of a query, keys may be called this many times for their timers alone.
    private static let lastCallsMax: Int = 256

    init(_ spec: OperatorKind.Process, types: [DataType]) throws(GraphError) {
        guard
            let processor: any KeyedProcessor = try PatternProcessor(spec, types: types)
                ?? PluginRegistry.processor(key: spec.key)
        else {
            throw GraphError("this node has no plug-in with \(PluginSignature.titles([spec.key]))")
        }
        required =
            zip(processor.signature.arguments, spec.arguments).enumerated().compactMap { place, argument in
                argument.0.takesNull ? nil : (argument.1, argument.0.name ?? "argument \(place + 1)")
            } + [(spec.time, "time")]
        (self.spec, self.types, self.processor) = (spec, types, processor)
        waiting = WaitingRows(types: types, time: spec.time)
        states = KeyStates(keyTypes: spec.partitionBy.map { types[$0] })
        stopped = spec.stopsFailedKeys == true ? StoppedKeys(spec, types: types) : nil
    }

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {
        guard port == 0 else { return tally.add(delta) }
        guard spec.delay == nil else { return keep(withoutFailedRows(delta)) }
        unsettled.rows.append(delta)
        unsettled.bytes += delta.byteCount
    }

    /// Stops the keys of the rows that have failed in an earlier step, and returns the other rows.
    private func withoutFailedRows(_ delta: Delta) -> Delta {
        guard let mark: Int = spec.failedMark else { return delta }
        return delta.columns[mark].withValues(as: UInt8.self) { marks in
            guard marks.contains(where: { $0 != 0 }) else { return delta }
            stopped?.stop(delta.kept { marks[$0] != 0 })
            return delta.kept { marks[$0] == 0 }
        }
    }

    private func keep(_ delta: Delta) {
        guard delta.count > 0 else { return }
        let doubtful = required.filter { delta.columns[$0.column].validity != nil }
        guard delta.weights != nil || !doubtful.isEmpty else { return waiting.add(delta) }
        var (copies, refused): ([Int32], [RowError]) = ([], [])
        func pass() {
            let rows: Delta = Delta(columns: delta.columns, count: delta.count)
            waiting.add(copies.withUnsafeBufferPointer { rows.gather($0) })
            copies.removeAll(keepingCapacity: true)
        }
        for row in 0..<delta.count {
            if let (_, name) = doubtful.first(where: { delta.columns[$0.column].isNull(row) }) {
                let message: String = "processor \(processor.signature.name) got a row whose \(name) is NULL"
                refused.append(RowError(row: row, code: .nullValueNotAllowed, message: message))
                continue
            }
            for _ in 0..<max(0, delta.weight(at: row)) {
                copies.append(Int32(row))
                guard copies.count == Delta.rowsMax else { continue }
                pass()
                if stop?.endsWork() == true { return }
            }
        }
        if !copies.isEmpty { pass() }
        if let stopped, !refused.isEmpty {
            refused.map { Int32($0.row) }.withUnsafeBufferPointer { stopped.stop(delta.gather($0)) }
        }
        let shown: [Column] = (spec.partitionBy + [spec.time] + spec.arguments).map { delta.columns[$0] }
        report(refused, of: Delta(columns: shown, weights: delta.weights, count: delta.count))
    }

    // MARK: barrier

    override func flush(_ emit: (Delta) -> Void) {
        guard let limit: Int64 = finalTime() else { return }
        (processor as? PatternProcessor)?.beginEpoch()
        while stop?.endsWork() != true {
            let (parts, until): ([Delta], Int64) = waiting.take(through: limit)
            func step(_ parts: [Delta]) -> Bool {
                var rows: KeyedRows = KeyedRows(parts, spec, types: types, states, places: &places, until: until)
                run(&rows, until: until, emit)
                states.dropEmpty(rows.groups.lazy.map(\.slot))
                return stop?.isSet != true
            }
            if let cold {
                cold.run(parts, until: until, empty: emptyStates, step: step)
                _ = emptyStates()
            } else {
                _ = step(parts)
            }
            if until == limit { return }
        }
    }

    /// Moves the keys' states to disk, between two epochs. The waiting rows stay in memory.
    override func spill(to disk: ColdDisk) -> Bool {
        cold = ColdKeyStates(hotTables[1], on: disk)
        _ = emptyStates()
        return true
    }

    private func emptyStates() -> StateTable {
        states.keys.willChangeAll()
        (states, places) = (KeyStates(keyTypes: states.keys.encoder.types), [])
        return hotTables[1]
    }

    /// Returns the time up to which no more rows can arrive, or nil if there is no such time yet.
    private func finalTime() -> Int64? {
        guard let delay: Int64 = spec.delay else {
            let rows: [Delta] = unsettled.rows
            unsettled = ([], 0)
            let isPlain: Bool = rows.allSatisfy { $0.weights == nil }
            for delta in isPlain ? rows : Consolidation.consolidate(rows, types: types) { keep(delta) }
            return .max
        }
        let watermark: Int64 = tally.take()
        let (limit, overflow): (Int64, Bool) = watermark.subtractingReportingOverflow(delay)
        return watermark == .min || overflow ? nil : min(limit, .max - 1)
    }

    /// Calls the processor until all keys have taken their rows and timers.
    private func run(_ rows: inout KeyedRows, until: Int64, _ emit: (Delta) -> Void) {
        var (open, next, lastCalls): ([Int], Int, Int) = ([], 0, 0)
        while next < rows.groups.count || !open.isEmpty, stop?.endsWork() != true {
            if open.isEmpty {
                var (count, bytes): (Int32, Int) = (0, 0)
                while next < rows.groups.count, open.count < Self.callKeysMax {
                    count += rows.groups[next].end - rows.groups[next].next
                    bytes += states.stateBytes(of: rows.groups[next].slot)
                    if count > Self.callRowsMax || bytes > Self.callBytesMax, !open.isEmpty { break }
                    open.append(next)
                    next += 1
                }
                lastCalls = 0
            }
            if open.allSatisfy({ rows.groups[$0].next == rows.groups[$0].end }) { lastCalls += 1 }
            call(open, &rows, until: until, isEndless: until == .max && lastCalls > Self.lastCallsMax, emit)
            open.removeAll { isDone(rows.groups[$0], until: until) }
            if open.isEmpty { for results in exchange(&undecided, with: []) { passKnown(results, emit) } }
        }
    }

    /// Whether a key has taken all its rows, and its timers up to this time.
    private func isDone(_ group: KeyedRows.Group, until: Int64) -> Bool {
        let wake: Int64 = states.wake(of: group.slot)
        return group.next == group.end && (wake > until || wake == .max)
    }

    /// Calls the processor once for some groups. A key with too many rows is alone in its call, and gets only its first
    /// rows.
    private func call(_ open: [Int], _ rows: inout KeyedRows, until: Int64, isEndless: Bool, _ emit: (Delta) -> Void) {
        var (picked, ends, isWhole): ([Int32], [Int32], Bool) = ([], [], true)
        for place in open {
            let group: KeyedRows.Group = rows.groups[place]
            let end: Int32 = min(group.end, group.next + Self.callRowsMax)
            if end < group.end { isWhole = false }
            for item in Int(group.next)..<Int(end) { picked.append(rows.items[item].row) }
            ends.append(Int32(picked.count))
        }
        let slots: [Int32] = open.map { rows.groups[$0].slot }
        let call: ProcessorCall = picked.withUnsafeBufferPointer { picked in
            ProcessorCall(
                states: slots.withUnsafeBufferPointer { states.states(of: $0) }, ends: ends,
                times: rows.columns[spec.time].gather(picked),
                arguments: spec.arguments.map { rows.columns[$0].gather(picked) },
                until: isWhole ? min(until, .max - 1) : .min)
        }
        let answer: ProcessorAnswer
        do throws(RowFailure) {
            guard !isEndless else {
                throw RowFailure(
                    .programLimitExceeded,
                    "the timers of processor \(processor.signature.name) do not end, so it cannot run in a query; use a view"
                )
            }
            answer = try processor.run(call)
        } catch {
            // The call is repeated key by key, so that one key's failure does not fail the other keys of the call.
            guard open.count == 1 else {
                for place in open { self.call([place], &rows, until: until, isEndless: isEndless, emit) }
                return
            }
            answer = refusal(of: call, slots, error)
        }
        slots.withUnsafeBufferPointer { states.set(answer.states, wakes: answer.wakes, of: $0) }
        for (key, place) in open.enumerated() { rows.groups[place].next += answer.taken[key] }
        report(answer.failures, of: call, slots)
        stopKeys(of: answer.failures, slots)
        pass(answer, open, &rows, until: until, emit)
    }

    private func stopKeys(of failures: [ProcessorAnswer.Failure], _ slots: [Int32]) {
        guard let stopped, case let own = failures.filter({ $0.firstEffect != nil }), !own.isEmpty else { return }
        let keys: [Column] = own.map { slots[$0.key] }.withUnsafeBufferPointer { states.keys.decode($0) }
        stopped.stop(spec.rows(keys: keys, times: own.compactMap(\.firstEffect), types: types))
    }

    /// Builds the answer for a call that has thrown. All its rows fail. A due timer fails too, which cancels the other
    /// timers of its key.
    private func refusal(of call: ProcessorCall, _ slots: [Int32], _ reason: RowFailure) -> ProcessorAnswer {
        var answer: ProcessorAnswer = ProcessorAnswer(
            states: call.states, wakes: slots.map(states.wake), taken: [], keys: [], times: [], columns: [],
            failures: [])
        call.times.withValues(as: Int64.self) { times in
            for key in slots.indices {
                let own: Range<Int> = Int(key == 0 ? 0 : call.ends[key - 1])..<Int(call.ends[key])
                answer.taken.append(Int32(own.count))
                answer.failures += own.map { .init(key: key, time: times[$0], row: $0, reason: reason) }
                guard answer.wakes[key] <= call.until else { continue }
                answer.failures.append(.init(key: key, time: answer.wakes[key], row: nil, reason: reason))
                answer.wakes[key] = .max
            }
        }
        return answer
    }

    /// Reports failures as dead letters, which show the key, the time and the arguments. A timer has no arguments.
    private func report(_ failures: [ProcessorAnswer.Failure], of call: ProcessorCall, _ slots: [Int32]) {
        for isTimer in [false, true] {
            let own: [ProcessorAnswer.Failure] = failures.filter { ($0.row == nil) == isTimer }
            guard !own.isEmpty else { continue }
            var shown: [Column] = own.map { slots[$0.key] }.withUnsafeBufferPointer { states.keys.decode($0) }
            shown.append(times(own.map(\.time)))
            if !isTimer {
                shown += own.compactMap(\.row).map { Int32($0) }.withUnsafeBufferPointer { rows in
                    call.arguments.map { $0.gather(rows) }
                }
            }
            report(own.enumerated().map { RowError(row: $0, $1.reason) }, of: Delta(columns: shown, count: own.count))
        }
    }

    private func pass(
        _ answer: ProcessorAnswer, _ open: [Int], _ rows: inout KeyedRows, until: Int64, _ emit: (Delta) -> Void
    ) {
        guard !answer.keys.isEmpty else { return }
        var slots: [Int32] = Array(repeating: 0, count: answer.keys.count)
        var numbers: [Int64] = Array(repeating: 0, count: answer.keys.count)
        for row in slots.indices {
            let place: Int = open[Int(answer.keys[row])]
            var group: KeyedRows.Group = rows.groups[place]
            group.lastNumber = group.lastTime == answer.times[row] ? group.lastNumber + 1 : 1
            group.lastTime = answer.times[row]
            (slots[row], numbers[row], rows.groups[place]) = (group.slot, group.lastNumber, group)
        }
        var columns: [Column] = slots.withUnsafeBufferPointer { keyColumns($0) }
        columns[spec.time] = times(answer.times)
        let results = Delta(columns: columns + [Column.bigints(numbers)] + answer.columns, count: slots.count)
        guard stopped != nil, open.contains(where: { !isDone(rows.groups[$0], until: until) }) else {
            return passKnown(results, emit)
        }
        // Where a call ends depends on the epochs, and must not decide which results of a failure's own time are shown.
        let groups: [KeyedRows.Group] = open.map { rows.groups[$0] }
        func isUndecided(_ row: Int) -> Bool {
            let group: KeyedRows.Group = groups[Int(answer.keys[row])]
            return answer.times[row] == group.lastTime && !isDone(group, until: until)
        }
        undecided.append(results.kept(isUndecided))
        passKnown(results.kept { !isUndecided($0) }, emit)
    }

    private func passKnown(_ results: Delta, _ emit: (Delta) -> Void) {
        let known: Delta = stopped?.known(results) ?? results
        if known.count > 0 { known.forEachBatch(emit) }
    }

    /// Columns like the input's, in which only the key has values.
    private func keyColumns(_ slots: UnsafeBufferPointer<Int32>) -> [Column] {
        let keys: [Column] = states.keys.decode(slots)
        return types.indices.map { column in
            spec.partitionBy.firstIndex(of: column).map { keys[$0] } ?? Column(nulls: slots.count, of: types[column])
        }
    }

    private func times(_ values: [Int64]) -> Column {
        Column(type: types[spec.time], count: values.count) { (out: UnsafeMutableBufferPointer<Int64>) in
            _ = out.initialize(fromContentsOf: values)
        }
    }

    // MARK: state

    /// The tables of the waiting rows, of each key's state and next timer, and of the stopped keys. All their rows
    /// begin with the input's columns.
    override var tables: [StateTable] {
        let hot: [StateTable] = hotTables
        let failed: [StateTable] = stopped.map { [$0.table] } ?? []
        guard let cold else { return hot + failed }
        var stored = StateTable(cold.store, key: hot[1].key, types: hot[1].types)
        stored.willChangeCold = { cold.note($0, weight: $0.weight(at: 0)) }
        return [hot[0], stored] + failed
    }

    private var hotTables: [StateTable] {
        var rows = StateTable(
            name: "", place: .unmovable, types: types, write: { [self] body in waiting.forEach { body(0, $0) } },
            read: { [self] rows, _ in rows.forEachBatch(keep) })
        var keys = StateTable(
            keys: states.keys, key: spec.partitionBy, types: types + [.bytea, .bigint],
            write: { [self] all, body in
                var start: Int = 0
                while start < all.count {
                    var bytes: Int = 0
                    let fitting: Slice<UnsafeBufferPointer<Int32>> = all[start...].prefix(Self.callKeysMax).prefix {
                        bytes += states.stateBytes(of: $0)
                        return bytes <= Self.callBytesMax
                    }
                    let slots: UnsafeBufferPointer<Int32> = .init(rebasing: all[start..<start + max(fitting.count, 1)])
                    start += slots.count
                    let own: [Column] = [states.states(of: slots), Column.bigints(slots.map(states.wake))]
                    body(0, Delta(columns: keyColumns(slots) + own, count: slots.count))
                }
            },
            read: { [self] rows, _ in
                var slots: [Int32] = Array(repeating: 0, count: rows.count)
                states.find(spec.partitionBy.map { rows.columns[$0] }, count: rows.count, &slots)
                let wakes: [Int64] = rows.columns[types.count + 1].withValues(as: Int64.self) { Array($0) }
                slots.withUnsafeBufferPointer { states.set(rows.columns[types.count], wakes: wakes, of: $0) }
            })
        rows.removeKeys = { [self] _ in waiting = WaitingRows(types: types, time: spec.time) }
        keys.removeKeys = { [self] in states.remove($0) }
        return [rows, keys]
    }

    override var stateEntries: Int {
        waiting.count + (cold?.store.rowCount ?? states.keys.count) + (stopped?.count ?? 0)
    }
    override var stateBytes: Int {
        let own: Int = waiting.byteCount + states.byteCount + unsettled.bytes + places.capacity * 4
        return own + (cold?.store.memoryBytes ?? 0) + (stopped?.byteCount ?? 0)
    }
    override var diskBytes: Int? { cold?.store.diskBytes }
}
