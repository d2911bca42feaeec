/// Runs a ``Processor``, a plug-in's function that keeps state and timers for each key. For one key after the other,
/// this type decodes the stored state, passes the key's rows and due timers to the processor in time order, undoes any
/// call that throws, and encodes the new state. A node and a ``ProcessorHarness`` both use this type, so tests behave
/// like production.
///
/// A key's stored bytes are empty, or begin with a byte that holds twice the number of timers, plus 1 if a state
/// follows the timers. From 127 timers on, their number is in four more bytes.
@usableFromInline
struct ProcessorRun<Logic: Processor> {
    /// A row or a timer that has failed.
    @usableFromInline typealias Failure = (row: Int?, time: Int64, error: any Error)

    @usableFromInline let logic: Logic
    @usableFromInline var context: Logic.Context = Logic.Context()
    /// The encoded timers and state of the key that ran last.
    @usableFromInline var bytes: [UInt8] = []
    /// The failures of the key that ran last.
    @usableFromInline var failures: [Failure] = []
    /// How many more timers may fire in this call. After that, each key stops after one timer, so that the output stays
    /// small.
    @usableFromInline var timersLeft: Int = 8192

    @inlinable
    init(_ logic: Logic) { self.logic = logic }

    /// The time of the next timer of the key that ran last, or `.max` if it has none.
    @inlinable
    var wake: Int64 { context.agenda.last ?? .max }

    /// Runs one key through its rows and due timers. Returns the index of the first of `rows` that the key has not
    /// taken.
    @inlinable
    mutating func advance(
        _ stored: UnsafeRawBufferPointer, _ inputs: [Logic.Input], _ times: UnsafeBufferPointer<Int64>,
        rows: Range<Int>, until: Int64
    ) throws -> Int {
        if !failures.isEmpty { failures = [] }
        let given: Int = context.rows.count
        var state: Logic.State? = try load(stored)
        var next: Int
        do {
            next = try steps(&state, inputs, times, rows: rows, until: until, isCareful: false)
        } catch {
            // Run the key again, and copy the state before each step so that a failed step can be undone. Such copies
            // are expensive if the state has arrays, so only a key that fails pays for them.
            context.keepRows(given)
            state = try load(stored)
            next = try steps(&state, inputs, times, rows: rows, until: until, isCareful: true)
        }
        try store(state)
        return next
    }

    /// Passes rows and timers to the processor in time order. With `isCareful`, a failure is recorded instead of
    /// thrown.
    @inlinable
    mutating func steps(
        _ state: inout Logic.State?, _ inputs: [Logic.Input], _ times: UnsafeBufferPointer<Int64>, rows: Range<Int>,
        until: Int64, isCareful: Bool
    ) throws -> Int {
        var next: Int = rows.lowerBound
        while true {
            let isTimer: Bool = next < rows.upperBound ? wake < times[next] : wake <= until && wake != .max
            guard isTimer || next < rows.upperBound else { return next }
            context.now = isTimer ? context.agenda.removeLast() : times[next]
            if isCareful {
                attempt(row: isTimer ? nil : next, inputs, &state)
            } else {
                try step(row: isTimer ? nil : next, inputs, &state)
            }
            if isTimer { timersLeft -= 1 } else { next += 1 }
            if isTimer, timersLeft <= 0 { return next }
        }
    }

    @inlinable
    @inline(__always)
    mutating func step(row: Int?, _ inputs: [Logic.Input], _ state: inout Logic.State?) throws {
        if let row { return try logic.process(inputs[row], state: &state, context: &context) }
        try logic.timerFired(state: &state, context: &context)
        guard wake > context.now else { throw PluginError("a timer has set another one that is not later") }
    }

    /// A step that changes nothing if it fails.
    @inlinable
    mutating func attempt(row: Int?, _ inputs: [Logic.Input], _ state: inout Logic.State?) {
        let (former, agenda, given): (Logic.State?, [Int64], Int) = (state, context.agenda, context.rows.count)
        do {
            try step(row: row, inputs, &state)
        } catch {
            (state, context.agenda) = (former, agenda)
            context.keepRows(given)
            failures.append((row, context.now, error))
        }
    }

    /// Returns the state, and gives the timers to the context.
    @inlinable
    mutating func load(_ stored: UnsafeRawBufferPointer) throws -> Logic.State? {
        context.cancelTimers()
        guard let head: UInt8 = stored.first else { return nil }
        let start: Int = head >> 1 == 127 ? 5 : 1
        guard stored.count >= start else { throw StateCoding.misfit }
        let count: Int = start == 1 ? Int(head >> 1) : Int(stored.loadUnaligned(fromByteOffset: 1, as: UInt32.self))
        guard stored.count >= start + 8 * count else { throw StateCoding.misfit }
        for timer in 0..<count {
            context.agenda.append(stored.loadUnaligned(fromByteOffset: start + 8 * timer, as: Int64.self))
        }
        guard head & 1 == 1 else { return nil }
        return try StateCoding.decode(
            Logic.State.self, UnsafeRawBufferPointer(rebasing: stored[(start + 8 * count)...]))
    }

    @inlinable
    mutating func store(_ state: Logic.State?) throws {
        bytes.removeLast(bytes.count)
        let count: Int = context.agenda.count
        guard state != nil || count > 0 else { return }
        bytes.append(UInt8(min(count, 127)) << 1 | (state == nil ? 0 : 1))
        if count >= 127 { try StateCoding.append(UInt32(count), to: &bytes) }
        for timer in 0..<count { try StateCoding.append(context.agenda[timer], to: &bytes) }
        if let state { try StateCoding.append(state, to: &bytes) }
    }
}
