internal import ArgumentParser
internal import SQL

// The commands that correct past results: `dataprism replay` computes a view again, `backfill` adds the records that
// came too late to be counted, and `dead-letters` lists, retries, corrects or dismisses the records that were refused.
// Each sends one SQL statement to a node.

/// The arguments that these commands share: a relation and a condition.
struct CorrectionTarget: ParsableArguments {
    @Argument(help: "Its name, as in SQL.")
    var name: String

    @Option(name: .customLong("where"), help: "An SQL condition. Only what it holds for is taken.")
    var condition: String?

    @OptionGroup var flags: ClientFlags

    func send(_ verb: String, _ middle: String = "") async throws {
        let client: SQLClient = SQLClient(try flags.client, json: flags.json, isInteractive: false)
        guard try await client.executeAll("\(verb) \(name)\(middle)" + (condition.map { " WHERE \($0)" } ?? "")) else {
            throw ExitCode(1)
        }
    }
}

/// The flags that limit a correction to a range of event times.
package struct TimeFlags: ParsableArguments {
    @Option(help: "The first event time, such as '2026-03-01 10:00'.")
    var from: String?

    @Option(help: "The event time before which the range ends.")
    var to: String?

    var text: String { (from.map { " FROM \(Self.quoted($0))" } ?? "") + (to.map { " TO \(Self.quoted($0))" } ?? "") }

    package static func quoted(_ text: String) -> String {
        "'" + String(decoding: text.utf8.flatMap { $0 == 0x27 ? [$0, $0] : [$0] }, as: UTF8.self) + "'"
    }

    package init() {}
}

struct ReplayCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "replay", abstract: "Computes a view again, or only some of its keys or windows.",
        discussion: """
            Queries get the old rows meanwhile. REPLAY does the same in SQL.

            Examples:
              dataprism replay revenue --where "region = 'north'"
              dataprism replay hourly --from '2026-03-01 10:00' --to '2026-03-01 12:00'
            """)

    @OptionGroup var target: CorrectionTarget
    @OptionGroup var times: TimeFlags

    func run() async throws { try await target.send("REPLAY", times.text) }
}

struct BackfillCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "backfill", abstract: "Lets a table's late records of a range of time count.",
        discussion: """
            Example:
              dataprism backfill orders --from 2026-03-01 --to 2026-03-02
            """)

    @OptionGroup var target: CorrectionTarget
    @OptionGroup var times: TimeFlags

    func run() async throws { try await target.send("BACKFILL", times.text) }
}

struct LettersCommand: AsyncParsableCommand {
    enum Order: String, ExpressibleByArgument, CaseIterable { case list, retry, correct, dismiss }

    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "dead-letters",
        abstract: "Lists, retries, corrects or dismisses the open dead letters of a table or a sink.",
        discussion: """
            Examples:
              dataprism dead-letters list orders
              dataprism dead-letters correct orders --where "_offset = 7" --record '{"id": 1}'
            """)

    @Argument(help: "What to do.")
    var order: Order

    @OptionGroup var target: CorrectionTarget

    @Option(help: "For correct: the record as it should have been.")
    var record: String?

    func validate() throws {
        guard (order == .correct) == (record != nil) else {
            throw ValidationError("--record goes with correct: that action needs it, and no other action takes it")
        }
    }

    func run() async throws {
        guard order != .list else { return try await target.send("SELECT * FROM", ".dead") }
        try await target.send(
            "\(order.rawValue.uppercased()) DEAD LETTERS OF",
            record.map { " SET record = \(TimeFlags.quoted($0))" } ?? "")
    }
}
