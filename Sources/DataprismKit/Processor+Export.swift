internal import CPlugin

// Adapts a plug-in's `Processor`, a user's function that keeps state and timers for each key, to the C interface
// through which the node calls it. The node passes keys with their stored states and new rows. It gets back each key's
// new state, the time of its next timer, and the emitted rows.

extension Processor {
    /// The description that the node loads. This property is inlined into the plug-in, so that the loop over the rows
    /// is compiled for the processor's own types.
    @inlinable
    public var definition: ItemDefinition {
        ItemDefinition(processor: Self.self) { batch, inputs in
            var run: ProcessorRun<Self> = ProcessorRun(self)
            var keys: [Int32] = []
            var start: Int = 0
            for key in 0..<batch.ends.count {
                let rows: Range<Int> = start..<Int(batch.ends[key])
                let next: Int = try run.advance(batch.state(key), inputs, batch.times, rows: rows, until: batch.until)
                batch.keep(run.bytes, wake: run.wake, taken: next - start)
                while keys.count < run.context.rows.count { keys.append(Int32(key)) }
                for failure in run.failures {
                    batch.fail(key: key, row: failure.row, time: failure.time, failure.error)
                }
                start = rows.upperBound
            }
            return (keys, run.context.times, run.context.rows)
        }
    }
}

/// One call from the node to a processor, with the states and rows of several keys.
@usableFromInline
struct ProcessorBatch {
    private let pointer: UnsafeMutableRawPointer
    @usableFromInline let ends: UnsafeBufferPointer<Int32>
    @usableFromInline let times: UnsafeBufferPointer<Int64>
    @usableFromInline let until: Int64

    fileprivate var call: UnsafeMutablePointer<DataprismProcessorCall> {
        pointer.assumingMemoryBound(to: DataprismProcessorCall.self)
    }

    fileprivate init(_ call: UnsafeMutablePointer<DataprismProcessorCall>) {
        (pointer, until) = (UnsafeMutableRawPointer(call), call.pointee.until)
        ends = UnsafeBufferPointer(start: call.pointee.row_ends, count: Int(call.pointee.key_count))
        times = UnsafeBufferPointer(start: call.pointee.times, count: Int(ends.last ?? 0))
    }

    @usableFromInline
    func state(_ key: Int) -> UnsafeRawBufferPointer {
        let (start, end): (UInt32, UInt32) = (call.pointee.state_starts[key], call.pointee.state_starts[key + 1])
        return UnsafeRawBufferPointer(start: call.pointee.states + Int(start), count: Int(end - start))
    }

    @usableFromInline
    func keep(_ state: [UInt8], wake: Int64, taken: Int) {
        state.withUnsafeBytes { call.pointee.keep(call, $0.baseAddress, Int64($0.count), wake, Int32(taken)) }
    }

    @usableFromInline
    func fail(key: Int, row: Int?, time: Int64, _ error: any Error) {
        call.pointee.fail(call, Int32(key), Int32(row ?? -1), time, String(describing: error))
    }
}

extension ItemDefinition {
    private struct Runner: Sendable {
        let run: @Sendable (ProcessorBatch) throws -> Void
    }

    @usableFromInline
    init<Logic: Processor>(
        processor: Logic.Type,
        _ run:
            @escaping @Sendable (ProcessorBatch, [Logic.Input]) throws -> (
                keys: [Int32], times: [Int64], rows: [Logic.Output]
            )
    ) {
        let (input, output): (RowLayout<Logic.Input>, RowLayout<Logic.Output>) = (RowLayout(), RowLayout())
        self.init(
            kind: DATAPRISM_PROCESSOR, name: Logic.name, version: Logic.version, help: Logic.help,
            arguments: input.fields, results: output.fields)
        context = Runner { batch in
            let given = try run(batch, input.read(ColumnReader(batch.call.pointee.input.pointee)))
            guard !given.rows.isEmpty else { return }
            let (keys, times): (ColumnWriter, ColumnWriter) = (ColumnWriter(Int32.sqlType), ColumnWriter(Int64.sqlType))
            Int32.write(rows: given.keys, to: keys)
            Int64.write(rows: given.times, to: times)
            batch.call.pointee.output.pointee = ColumnWriter(batch: [keys, times] + output.write(given.rows)).export()
        }
        methods = { UnsafeRawPointer(forever([DataprismProcessor(run: { ItemDefinition.runProcessor($0, $1) })])) }
    }

    private static func runProcessor(
        _ item: UnsafePointer<DataprismItem>?, _ call: UnsafeMutablePointer<DataprismProcessorCall>?
    ) {
        guard let call, let runner: Runner = of(item).context as? Runner else { return }
        let batch: ProcessorBatch = ProcessorBatch(call)
        do { try runner.run(batch) } catch { batch.fail(key: -1, row: nil, time: 0, error) }
    }
}
