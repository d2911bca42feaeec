/// Stateful logic that a plug-in runs separately for each key. A processor gets the key's rows in the order of their
/// event times, keeps a state, sets timers, and emits rows.
///
/// ```swift
/// struct Silence: Processor {
///     static let name = "silence"
///
///     struct Input { var level: Double }
///     struct Output { var lastLevel: Double }
///
///     func process(_ input: Input, state: inout Double?, context: inout Context) {
///         state = input.level
///         context.cancelTimers()
///         context.setTimer(after: .seconds(60))
///     }
///
///     func timerFired(state: inout Double?, context: inout Context) {
///         if let state { context.emit(Output(lastLevel: state)) }
///         state = nil
///     }
/// }
/// ```
///
/// SQL calls it as `silence(readings PARTITION BY sensor, ts, level)`, which has the columns `sensor`, `ts` and
/// `last_level`.
///
/// Both methods must be pure: no clock, no randomness, no I/O, and nothing that depends on the order of a `Set` or a
/// `Dictionary`. They may run more than once for a row. If a method throws, the row or the timer becomes a dead letter,
/// and the call's changes to the state, the timers and the output are undone.
public protocol Processor: PluginItem, Sendable {
    /// A struct or a tuple of ``SQLValue``s, or one such value: the arguments after the time, in order. A row with NULL
    /// for a type that is not optional is a dead letter.
    associatedtype Input
    /// The state that is kept for each key. A state without strings, arrays and dictionaries is fastest.
    associatedtype State: Codable & Sendable
    /// A struct or a tuple of ``SQLValue``s, or one such value. A property `sensorID` is the column `sensor_id`.
    associatedtype Output

    /// The time, the timers and the output of the present call.
    typealias Context = ProcessorContext<Output>

    /// The processor's name in SQL: lower-case letters, digits and underscores.
    static var name: String { get }
    /// Raise the version whenever the rows or the state's type may differ. Views are bound to the version. The default
    /// is 1.
    static var version: Int { get }
    /// One sentence for `dataprism.functions`.
    static var help: String? { get }

    /// Takes a key's next row. Rows with the same time come in the order in which they were appended.
    ///
    /// - Parameter state: nil at first. A key with nil and without timers takes no memory.
    func process(_ input: Input, state: inout State?, context: inout Context) throws

    /// A timer of the key is due. It fires after all rows with its time. By default, nothing happens.
    func timerFired(state: inout State?, context: inout Context) throws
}

extension Processor {
    /// By default, the version is 1.
    public static var version: Int { 1 }

    /// By default, a processor has no help text.
    public static var help: String? { nil }

    /// By default, nothing happens.
    @inlinable
    public func timerFired(state: inout State?, context: inout Context) throws {}
}

/// What a ``Processor`` knows and can do while it takes a row or a timer of one key.
public struct ProcessorContext<Output> {
    @usableFromInline var now: Int64 = .min
    /// The key's timers, the latest first.
    @usableFromInline var agenda: [Int64] = []
    /// The rows of all keys of a call, and their times.
    @usableFromInline var rows: [Output] = []
    @usableFromInline var times: [Int64] = []

    @inlinable
    init() {}

    /// The event time of the row, or the time that the timer was set for.
    @inlinable
    public var time: Timestamp { Timestamp(microseconds: now) }

    /// The times of the key's timers, the earliest first.
    public var timers: [Timestamp] { agenda.reversed().map(Timestamp.init(microseconds:)) }

    /// Gives a row. SQL sees it with the key and ``time`` in front.
    @inlinable
    public mutating func emit(_ row: Output) {
        rows.append(row)
        times.append(now)
    }

    /// Sets a timer for the key. It fires once the watermark has passed its time, whether or not the key gets more
    /// rows.
    ///
    /// A key has at most one timer for each time. A time in the past counts as the present one. A timer that sets
    /// another one must choose a later time, or it fails.
    @inlinable
    public mutating func setTimer(at time: Timestamp) {
        let time: Int64 = max(time.microseconds, now)
        let place: Int = agenda.firstIndex { $0 <= time } ?? agenda.count
        if place == agenda.count || agenda[place] != time, time != .max { agenda.insert(time, at: place) }
    }

    /// Sets a timer for so long after ``time``.
    @inlinable
    public mutating func setTimer(after span: Duration) { setTimer(at: time + span) }

    /// Removes the key's timer for this time, if it has one.
    @inlinable
    public mutating func cancelTimer(at time: Timestamp) { agenda.removeAll { $0 == time.microseconds } }

    /// Removes all timers of the key.
    @inlinable
    public mutating func cancelTimers() { agenda.removeLast(agenda.count) }

    @inlinable
    mutating func keepRows(_ count: Int) {
        rows.removeLast(rows.count - count)
        times.removeLast(times.count - count)
    }
}
