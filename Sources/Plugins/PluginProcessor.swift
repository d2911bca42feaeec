internal import CPlugin
internal import Dataflow

/// A *processor* is a user's function that sees the rows of each key in the order of time, and keeps a state and a
/// timer for the key, for example to notice that a sensor has gone silent. This adapter lets the dataflow's operator
/// call a processor in a plug-in, either in this process or in a child process (a *host*). It checks each answer, so
/// that a faulty plug-in cannot mislead the operator.
// SAFETY: the interface says that many threads may call it at once.
struct PluginProcessor: KeyedProcessor, @unchecked Sendable {
    private typealias Call = UnsafeMutablePointer<DataprismProcessorCall>

    private let item: PluginItem

    private static let messageBytesMax: Int = 2_000

    /// Collects what the plug-in reports through its callbacks during a call.
    private final class CallOutput {
        let states: ColumnBuilder
        var wakes: [Int64] = []
        var taken: [Int32] = []
        var failures: [HostNote.Failure] = []

        init(keys: Int) {
            states = ColumnBuilder(type: .bytea, capacity: keys)
            wakes.reserveCapacity(keys)
            taken.reserveCapacity(keys)
        }

        static func of(_ call: Call?) -> CallOutput {
            Unmanaged.fromOpaque(call.unsafelyUnwrapped.pointee.node).takeUnretainedValue()
        }
    }

    init(_ item: PluginItem) throws(PluginFailure) {
        if let pointer = item.pointer, pointer.pointee.methods?.load(as: DataprismProcessor.self).run == nil {
            throw PluginFailure("it lacks the methods of a processor")
        }
        self.item = item
    }

    /// What a call has given, before it is checked.
    private struct Outcome {
        /// For each key: its state, its next timer, and how many rows it has taken.
        var keys: [Column]
        /// For each row that it gives: the key's number, the time, and the results.
        var rows: [Column]
        var failures: [HostNote.Failure]
        var invalid: [RowError]
    }

    private var rowTypes: [DataType] { [.integer, .bigint] + signature.results.map(\.type) }

    var signature: PluginSignature { item.signature }

    func run(_ call: ProcessorCall) throws(RowFailure) -> ProcessorAnswer {
        let answer: ProcessorAnswer = try answer(call)
        guard PluginPurity.isChecked else { return answer }
        // The states are not compared, because equal states may differ in bytes that mean nothing.
        let again: ProcessorAnswer = try self.answer(call)
        if again.keys != answer.keys || again.times != answer.times || again.wakes != answer.wakes
            || again.failures.map(\.row) != answer.failures.map(\.row)
            || !zip(answer.columns, again.columns).allSatisfy({ PluginRoutine.areSame($0, $1) })
        {
            PluginPurity.note(signature.key, finding: "it gave two results for the same rows and the same state")
        }
        return answer
    }

    private func failure(_ message: String, _ code: SQLState = .externalRoutineException) -> RowFailure {
        RowFailure(
            code, "\(signature.name): \(String(decoding: message.utf8.prefix(Self.messageBytesMax), as: UTF8.self))")
    }

    private func answer(_ call: ProcessorCall) throws(RowFailure) -> ProcessorAnswer {
        let input: [Column] = [call.states, Column(call.ends, of: .integer), call.times] + call.arguments
        let made: Outcome
        do { made = try outcome(of: input, until: call.until) } catch { throw failure(error.message, error.code) }
        var answer: ProcessorAnswer = ProcessorAnswer(
            states: made.keys[0], wakes: made.keys[1].all(Int64.self), taken: made.keys[2].all(Int32.self), keys: [],
            times: [], columns: [],
            failures: made.failures.map {
                .init(key: $0.key, time: $0.time, row: $0.row < 0 ? nil : $0.row, reason: failure($0.message))
            })
        try checkProgress(answer, of: call)
        if made.rows[0].count > 0 { try take(made, of: call, into: &answer) }
        return answer
    }

    /// - Parameter input: the states and the ends of the keys, and then the times and the arguments of the rows.
    private func outcome(of input: [Column], until: Int64) throws(RowFailure) -> Outcome {
        guard let local: UnsafePointer<DataprismItem> = item.local else {
            var message: HostMessage = HostMessage(item: item.number, until: until)
            message.append(input)
            return try item.ask(message) { reader, note throws(RowFailure) in
                var invalid: [RowError] = note.invalid?.map(\.error) ?? []
                return Outcome(
                    keys: try reader.columns([.bytea, .bigint, .integer], &invalid),
                    rows: try reader.columns(rowTypes, &invalid), failures: note.failures ?? [], invalid: invalid)
            }
        }
        let told = CallOutput(keys: input[0].count)
        let output: ArrowArray = invoke(local, input, until: until, told)
        let made: ArrowImport = ArrowImport(output)
        if let whole = told.failures.first(where: { !(0..<input[0].count).contains($0.key) || $0.row >= input[2].count }
        ) {
            throw RowFailure(.externalRoutineException, whole.message)
        }
        var invalid: [RowError] = []
        return Outcome(
            keys: [told.states.finish(), Column(told.wakes, of: .bigint), Column(told.taken, of: .integer)],
            rows: output.release == nil
                ? rowTypes.map { Column(nulls: 0, of: $0) } : try made.columns(rowTypes, &invalid),
            failures: told.failures, invalid: invalid)
    }

    /// Answers a node's message. This runs in a host process.
    func serve(_ request: inout HostReader) throws(RowFailure) -> HostMessage {
        var none: [RowError] = []
        let input: [Column] = try request.columns([.bytea, .integer, .bigint] + signature.arguments.map(\.type), &none)
        let made: Outcome = try outcome(of: input, until: Int64(request.head[3]))
        var message: HostMessage = HostMessage(
            note: HostNote(failures: made.failures, invalid: made.invalid.map { .init($0) }))
        message.append(made.keys + made.rows)
        return message
    }

    private func invoke(_ local: UnsafePointer<DataprismItem>, _ input: [Column], until: Int64, _ told: CallOutput)
        -> ArrowArray
    {
        let arrays: UnsafeMutablePointer<ArrowArray> = .allocate(capacity: 2)
        defer { arrays.deallocate() }
        arrays[0] = ArrowExport.batch(input[3...].map { ArrowInput($0) }, count: input[2].count)
        arrays[1] = ArrowArray()
        var own: DataprismProcessorCall = DataprismProcessorCall()
        (own.key_count, own.until) = (Int32(input[0].count), until)
        (own.input, own.output) = (UnsafePointer(arrays), arrays + 1)
        own.node = Unmanaged.passUnretained(told).toOpaque()
        own.keep = { call, state, size, wake, taken in
            let told: CallOutput = CallOutput.of(call)
            let count: Int = state == nil || size < 0 ? 0 : Int(size)
            told.states.append(
                utf8: UnsafeBufferPointer(start: state?.assumingMemoryBound(to: UInt8.self), count: count))
            told.wakes.append(wake)
            told.taken.append(taken)
        }
        own.fail = { call, key, row, time, message in
            CallOutput.of(call).failures.append(
                .init(
                    key: Int(key), row: Int(row), time: time,
                    message: message.map { String(cString: $0) } ?? "it has failed"))
        }
        input[0].withText { starts, states in
            input[1].withValues(as: Int32.self) { ends in
                input[2].withValues(as: Int64.self) { times in
                    (own.state_starts, own.states) = (starts.baseAddress, states)
                    (own.row_ends, own.times) = (ends.baseAddress, times.baseAddress)
                    local.pointee.methods.load(as: DataprismProcessor.self).run(local, &own)
                }
            }
        }
        arrays[0].release?(arrays)
        return arrays[1]
    }

    private func checkProgress(_ answer: ProcessorAnswer, of call: ProcessorCall) throws(RowFailure) {
        guard answer.taken.count == call.ends.count else {
            throw failure("it has kept \(answer.taken.count) states for \(call.ends.count) keys")
        }
        var start: Int32 = 0
        for (taken, end) in zip(answer.taken, call.ends) {
            guard taken >= 0, taken <= end - start else { throw failure("it has taken rows that it did not get") }
            start = end
        }
        let isDone: Bool = start == 0 && answer.wakes.allSatisfy { $0 > call.until }
        guard isDone || answer.taken.contains(where: { $0 > 0 }) || !PluginRoutine.areSame(call.states, answer.states)
        else { throw failure("it has taken no row and fired no timer") }
    }

    /// The time that a key may reach in a call.
    private static func latest(of key: Int, in call: ProcessorCall) -> Int64 {
        guard call.ends[key] > (key == 0 ? 0 : call.ends[key - 1]) else { return call.until }
        return call.times.withValues(as: Int64.self) { $0[Int(call.ends[key]) - 1] }
    }

    /// Checks the emitted rows, and adds them to `answer`. A row with a value that is invalid for its type becomes a
    /// dead letter.
    private func take(_ made: Outcome, of call: ProcessorCall, into answer: inout ProcessorAnswer)
        throws(RowFailure)
    {
        var columns: [Column] = made.rows
        let keys: [Int32] = columns[0].withValues(as: Int32.self) { Array($0) }
        let times: [Int64] = columns[1].withValues(as: Int64.self) { Array($0) }
        var last: [Int64] = Array(repeating: .min, count: call.ends.count)
        for (key, time) in zip(keys, times) {
            guard last.indices.contains(Int(key)), time >= last[Int(key)],
                time <= call.until || time <= Self.latest(of: Int(key), in: call)
            else { throw failure("it gives a row with a key or a time that it has not reached") }
            last[Int(key)] = time
        }
        var failed: Set<Int> = []
        for error in made.invalid where failed.insert(error.row).inserted {
            answer.failures.append(
                .init(
                    key: Int(keys[error.row]), time: times[error.row], row: nil,
                    reason: failure(error.message, error.code)))
        }
        if !failed.isEmpty {
            columns = Delta(columns: columns, count: keys.count).kept { !failed.contains($0) }.columns
        }
        answer.keys = columns[0].withValues(as: Int32.self) { Array($0) }
        answer.times = columns[1].withValues(as: Int64.self) { Array($0) }
        answer.columns = Array(columns.dropFirst(2))
    }
}
