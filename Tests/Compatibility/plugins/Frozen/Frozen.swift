// A plug-in as it was written for the first kit. Every later release must build and run it. Never change this file.
import DataprismKit
import Glibc

struct Running: Processor {
    static let name = "running"
    static let version = 3
    static let help: String? = "A running sum."

    struct Input { var n: Int }
    struct State: Codable { var seen: [Int] }
    struct Output { var total: Int, seenAt: Timestamp? }

    func process(_ input: Input, state: inout State?, context: inout Context) throws {
        guard input.n > 0 else { throw PluginError("not positive") }
        state = State(seen: (state?.seen ?? []) + [input.n])
        context.setTimer(after: .seconds(5))
        context.cancelTimer(at: context.timers[0])
        context.cancelTimers()
        context.setTimer(at: context.time)
    }

    func timerFired(state: inout State?, context: inout ProcessorContext<Output>) throws {
        context.emit(Output(total: state?.seen.reduce(0, +) ?? 0, seenAt: context.time))
    }
}

struct Numbers: Source, Sink {
    static let name = "frozen"
    static let help: String? = "Counts."
    static let options = [
        ConnectorOption("last", "The last number.", isRequired: true),
        ConnectorOption("host", "Unused.", default: "none", isOfConnection: true),
        ConnectorOption("password", "Unused.", isSecret: true),
    ]

    let last: Int

    init(options: ConnectorOptions) throws {
        last = try options.value("last", as: Int.self)
        guard options["host"] == "none" else { throw ConnectorError.missing("the host") }
    }

    mutating func splits() throws -> [String] { ["all"] }

    mutating func read(_ split: String, after position: String?) throws -> SourceBatch? {
        let next = (position.flatMap { Int($0) } ?? 0) + 1
        let message = Array(#"{"n": \#(next), "ts": "2020-01-01 00:00:0\#(next)"}"#.utf8)
        return SourceBatch([message], position: "\(next)", hasEnded: next == last, waiting: last - next)
    }

    mutating func acknowledge(_ split: String, upTo position: String) throws {
        guard Int(position) != nil else { throw ConnectorError.final("a strange position") }
    }

    mutating func write(_ batch: SinkBatch) throws {
        guard batch.changes.allSatisfy({ $0.key.isEmpty && !$0.message.isEmpty && !$0.isRemoval }) else {
            throw ConnectorError.refused("a strange change")
        }
        let line = "frozen sink: \(batch.id)\n"
        _ = Glibc.write(2, line, line.utf8.count)
    }
}

struct Squares: ReversibleAccumulator {
    var sum = 0

    mutating func add(_ value: Int) { sum += value * value }
    mutating func remove(_ value: Int) { sum -= value * value }
    func result() throws -> Int { sum }
}

struct Values {
    var a: Bool, b: Int16, c: Int32, d: Int64, e: Float, f: ExactNumber, g: [UInt8], h: JSON, i: UniqueID
    var j: LocalTimestamp, k: Day, l: Duration, m: [String?]
}

/// The entry point.
@_cdecl("dataprism_plugin")
public func plugin() -> UnsafeRawPointer {
    var harness = ProcessorHarness(Running())
    _ = try? harness.send(.init(n: 2), at: Timestamp(seconds: 1))
    _ = try? harness.advance(to: Timestamp(microseconds: 1_000_000) + .seconds(1))
    precondition(harness.output.map(\.row.total) == [2] && harness.state?.seen == [2] && harness.timers.isEmpty)
    return Plugin("frozen") {
        Running()
        Numbers.self
        ScalarFunction("twice", version: 2, help: "Doubles.") { (n: Int) in n * 2 }
        ColumnFunction("halves") { (numbers: Column<Double>) in numbers.map { $0 / 2 } }
        TableFunction("letters") { (text: String) in text.enumerated().map { (place: $0, letter: String($1)) } }
        TableFunction("no_values") { (_: Int?) in [Values]() }
        AggregateFunction("squares", Squares.self)
        AggregateFunction("widest") { (numbers: [Int]) in (numbers.max() ?? 0) - (numbers.min() ?? 0) }
    }.export()
}
