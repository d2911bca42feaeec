/// Runs a ``Processor`` for one key, without a node. Use it in tests.
///
/// ```swift
/// @Test func tellsOfSilence() throws {
///     var sensor = ProcessorHarness(Silence())
///     #expect(try sensor.send(.init(level: 7), at: Timestamp(seconds: 0)).isEmpty)
///     #expect(try sensor.advance(to: Timestamp(seconds: 60)).map(\.lastLevel) == [7])
///     #expect(sensor.state == nil)
/// }
/// ```
///
/// The harness runs the same code as a node does, and stores the state as bytes after each call. Keys know nothing of
/// each other, so use one harness for each key.
public struct ProcessorHarness<Logic: Processor> {
    /// The key's state.
    public private(set) var state: Logic.State?
    /// The times of the key's timers, the earliest first.
    public private(set) var timers: [Timestamp] = []
    /// All rows that the processor has given, each with its time.
    public private(set) var output: [(time: Timestamp, row: Logic.Output)] = []

    private let logic: Logic
    private var stored: [UInt8] = []
    /// The earliest time that the next row may have.
    private var earliest: Int64 = .min

    /// Creates a harness for a key that has had no rows yet.
    public init(_ processor: Logic) { logic = processor }

    /// Fires the timers before this time, and then passes a row. Returns the rows that all this gives.
    ///
    /// - Throws: the first error of the processor, which would be a dead letter. The harness can go on after that. It
    ///   also refuses a time that is over, because a node passes rows in order.
    @discardableResult
    public mutating func send(_ input: Logic.Input, at time: Timestamp) throws -> [Logic.Output] {
        guard time.microseconds >= earliest else {
            throw PluginError("the time \(time.microseconds) is over; send rows in the order of their times")
        }
        earliest = time.microseconds
        return try run([input], at: [time.microseconds], until: .min)
    }

    /// Lets time pass as the watermark does: fires the timers up to and with this time. Returns the rows that they
    /// give.
    ///
    /// - Throws: the first error of the processor.
    @discardableResult
    public mutating func advance(to time: Timestamp) throws -> [Logic.Output] {
        earliest = max(earliest, min(time.microseconds, .max - 1) + 1)
        return try run([], at: [], until: time.microseconds)
    }

    private mutating func run(_ inputs: [Logic.Input], at times: [Int64], until: Int64) throws -> [Logic.Output] {
        var run: ProcessorRun<Logic> = ProcessorRun(logic)
        run.timersLeft = .max
        _ = try stored.withUnsafeBytes { stored in
            try times.withUnsafeBufferPointer {
                try run.advance(stored, inputs, $0, rows: inputs.indices, until: until)
            }
        }
        stored = run.bytes
        state = try stored.withUnsafeBytes { try run.load($0) }
        timers = run.context.timers
        output += zip(run.context.times, run.context.rows).map { (Timestamp(microseconds: $0), $1) }
        if let failure = run.failures.first { throw failure.error }
        return run.context.rows
    }
}
