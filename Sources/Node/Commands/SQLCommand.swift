internal import ArgumentParser
internal import Commands
internal import Session

/// `dataprism sql`, which runs statements on a node, or opens an interactive console.
struct SQLCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "sql", abstract: "Runs SQL on a node. Opens a console if you give neither -c nor -f.",
        discussion: """
            In the console, a statement may span several lines and ends with ';'. \\d lists the views, \\d NAME shows
            the columns of one, \\? lists all commands, and \\q leaves. Rows wider than the screen are shown column by
            column. The console keeps its history in ~/.local/state/dataprism/history, or below $XDG_STATE_HOME.

            Examples:
              dataprism sql
              dataprism sql -c 'SELECT * FROM revenue ORDER BY total DESC LIMIT 5'
              dataprism sql -f more-views.sql --url http://127.0.0.1:7070
              dataprism sql --csv -c 'SELECT * FROM revenue' > revenue.csv
              dataprism sql --csv --no-spreadsheet -c 'SELECT * FROM comments' | ./import
              echo 'SELECT * FROM revenue;' | dataprism sql --json
            """)

    @Option(name: .shortAndLong, help: ArgumentHelp("Statements to run.", valueName: "sql"))
    var command: String?

    @Option(name: .shortAndLong, help: ArgumentHelp("A file of statements to run.", valueName: "file"))
    var file: String?

    @Flag(
        help:
            "Print rows as comma-separated values with a header. A ' comes before each text that spreadsheets would run as a formula, such as =1+1."
    )
    var csv = false

    @Flag(help: "The same as --csv.")
    var spreadsheet: Bool = false

    @Flag(help: "With --csv: print all texts exactly as they are. For files that programs read.")
    var noSpreadsheet: Bool = false

    @OptionGroup var flags: ClientFlags

    func validate() throws {
        if csv, flags.json { throw ValidationError("--csv and --json cannot be combined") }
        if spreadsheet, flags.json { throw ValidationError("--spreadsheet and --json cannot be combined") }
        if noSpreadsheet, spreadsheet || !csv {
            throw ValidationError("--no-spreadsheet needs --csv, without --spreadsheet")
        }
    }

    func run() async throws {
        let style = AnswerStyle(rows: noSpreadsheet ? .csv : csv || spreadsheet ? .spreadsheet : .fitting)
        var isRight = true
        let text: String? = if let file, command == nil { try SQLConsole.read(file) } else { command }
        if let text {
            let client = SQLClient(try flags.client, json: flags.json, isInteractive: false)
            client.style = style
            client.customStatements = Features.all.statements
            isRight = try await client.executeAll(text)
        } else {
            isRight = try await SQLConsole(flags, style: style, own: Features.all.statements).run()
        }
        guard isRight else { throw ExitCode(1) }
    }
}
