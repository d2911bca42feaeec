internal import ArgumentParser
internal import Foundation
internal import SQL

/// `dataprism erase`, which removes records for good, such as a person's data. It sends one `ERASE` statement to count
/// the records, asks the user, and sends another to erase them.
struct EraseCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "erase", abstract: "Removes a person's records for good.",
        discussion: """
            It counts the records, and asks. All snapshots are replaced. If it is cut short, it goes on by itself.

            Example:
              dataprism erase customers --where "email = 'ada@example.com'"
            """)

    @Argument(help: "The table.")
    var table: String

    @Option(
        name: .customLong("where"),
        help: ArgumentHelp("Which records; - reads it from standard input.", valueName: "condition"))
    var condition: String

    @Flag(help: "Do not ask.")
    var yes: Bool = false

    @Flag(help: "Build views again even if they lose the results of records that a retention has deleted.")
    var acceptLoss: Bool = false

    @OptionGroup var flags: ClientFlags

    func run() async throws {
        let node: NodeClient = try flags.client
        let text: String =
            condition == "-"
            ? String(decoding: try FileHandle.standardInput.readToEnd() ?? Data(), as: UTF8.self) : condition
        let statement: String = SQLText.erasure(of: table, where: text)
        if !yes {
            show(try await node.long(statement))
            guard isatty(STDIN_FILENO) == 1 else { throw CommandFailure("nothing was erased; add --yes to erase them") }
            writeError("This cannot be undone. Type yes to erase them: ")
            guard readLine() == "yes" else { throw CommandFailure("nothing was erased") }
        }
        let answer: NodeClient.Answer = try await node.long(
            statement + (acceptLoss ? " CONFIRM ACCEPT LOSS" : " CONFIRM"))
        show(answer)
        guard !answer.body.split(separator: "\n").contains(where: { OrderedRow($0)?["what"] == "unfinished" }) else {
            throw CommandFailure("the erasure is not finished; `dataprism release list` shows when it is")
        }
    }

    private func show(_ answer: NodeClient.Answer) {
        guard !flags.json else { return print(answer.body, terminator: "") }
        for row in answer.body.split(separator: "\n").compactMap({ OrderedRow($0) }) {
            print("\(row["what"] ?? ""): \(row["count"] ?? row["place"] ?? "")")
        }
    }
}

extension SQLText {
    package static func erasure(of table: String, where condition: String) -> String {
        "ERASE FROM \(relation(table)) WHERE (\(condition)\n)"
    }
}
