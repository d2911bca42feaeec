internal import ArgumentParser

/// `dataprism tail`, which prints the changes of a table, a view or dead letters as they happen.
struct TailCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "tail", abstract: "Watches a table, a view or dead letters.",
        discussion: """
            It shows the newest rows, or some rows of a view, and then each change: + for a row that comes, - for one that goes. It reconnects by itself. Ctrl-C ends it.

            Examples:
              dataprism tail revenue
              dataprism tail orders -n 100 --no-follow
              dataprism tail orders.dead --json
            """)

    @Argument(help: "A table, a view, or NAME.dead for its dead letters.")
    var name: String

    @Option(name: [.customShort("n"), .long], help: ArgumentHelp("How many rows to show first.", valueName: "count"))
    var rows: Int = 10

    @Flag(help: "End after these rows.")
    var noFollow: Bool = false

    /// This flag has no effect, because the command always follows. It is accepted because people are used to `tail
    /// -f`.
    @Flag(name: .shortAndLong, help: .hidden)
    var follow: Bool = false

    @OptionGroup var flags: ClientFlags

    func validate() throws {
        guard (0...Tail.rowsMax).contains(rows) else {
            throw ValidationError("--rows \(rows): give 0 to \(Tail.rowsMax)")
        }
    }

    func run() async throws {
        try await Tail(name, on: try flags.client, count: rows, json: flags.json).run(follows: !noFollow)
    }
}
