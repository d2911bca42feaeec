internal import Foundation
package import SQL

/// The console of `dataprism sql`, which works like psql. It reads lines from a person or a pipe, and runs each
/// finished statement and each backslash command.
package final class SQLConsole {
    private let client: SQLClient
    private let editor: LineEditor
    private let url: String
    private var statement = StatementText()
    /// The last statement that ran, for `\watch` and `\g`.
    private var last = ""

    package init(_ flags: ClientFlags, style: AnswerStyle, own: [any CustomStatement.Type]) throws {
        let node: NodeClient = try flags.client
        editor = LineEditor()
        url = node.url
        client = SQLClient(node, json: flags.json, isInteractive: editor.isInteractive)
        client.style = style
        client.customStatements = own
    }

    /// Runs to the end of input. Returns false if the statements came through a pipe and one was refused.
    package func run() async throws -> Bool {
        if editor.isInteractive {
            print("dataprism sql on \(url): statements end with ';', help lists the commands, \\q leaves")
        }
        var isRight = true
        while let line = editor.line(isContinued: !statement.isEmpty) {
            if editor.isInterrupted {
                // Ctrl-C drops what was typed, as in psql.
                statement = StatementText()
                continue
            }
            switch try await take(line) {
            case .done(let isDone): isRight = isDone && isRight
            case .leave: return editor.isInteractive || isRight
            }
        }
        // A statement that a person has not ended is not meant to run.
        if editor.isInteractive {
            print("")
            return true
        }
        if !statement.isEmpty { isRight = try await execute(statement.text) && isRight }
        return isRight
    }

    private enum Outcome {
        case done(Bool)
        case leave
    }

    private func take(_ line: String) async throws -> Outcome {
        let word = line.trimmingCharacters(in: .whitespacesAndNewlines)
        if let command = Self.words[word.trimmingCharacters(in: CharacterSet(charactersIn: "; ")).lowercased()] {
            if statement.isEmpty { return try await perform(command) }
            if editor.isInteractive {
                print("The statement is not finished: ';' runs it, Ctrl-C drops it, \\q leaves.")
            }
        }
        statement.add(line)
        let command = statement.takeCommand()
        guard statement.isComplete || command != nil else {
            if statement.isBlank { statement = StatementText() }
            return .done(true)
        }
        editor.remember([statement.line, command].compactMap { $0 }.joined(separator: " "))
        var isRight = true
        if statement.isComplete {
            let text = statement.text
            statement = StatementText()
            isRight = try await execute(text)
        }
        guard let command else { return .done(isRight) }
        switch try await perform(command) {
        case .done(let isDone): return .done(isDone && isRight)
        case .leave: return .leave
        }
    }

    /// Runs the text. If no node answers, a person's console stays open.
    private func execute(_ text: String) async throws -> Bool {
        last = text
        return try await forgiving { try await self.client.executeAll(text) }
    }

    private func forgiving(_ body: () async throws -> Bool) async throws -> Bool {
        do {
            return try await body()
        } catch let failure as CommandFailure where editor.isInteractive {
            complain("dataprism: \(failure)")
            return false
        }
    }

    // MARK: Commands

    /// Words that people type to leave or to get help.
    private static let words = ["quit": "\\q", "exit": "\\q", "help": "\\?"]

    private static let help = """
        Statements end with ';' and may span several lines. Ctrl-C drops the current one.
          \\d            lists views          \\dt   lists tables
          \\du           lists roles          \\dp   lists rights
          \\d NAME       shows the columns of a table or view
          \\x            turns on rows shown column by column, or off (\\x off: always tables)
          \\csv          turns on comma-separated values, or off. A ' comes before each formula
          \\csv exact    the same for programs, with all texts as they are
          \\watch [S]    repeats the last statement every S seconds (default 2) until Ctrl-C
          \\o [FILE]     sends answers to a file; without a name, to the screen again
          \\i FILE       runs the statements in a file
          \\g, \\gx       run a statement like ';'; \\gx shows its rows column by column
          \\q, quit      leaves; so does Ctrl-D
        Long answers open in $PAGER, or else in less. PAGER= turns that off.
        """

    private func perform(_ command: String) async throws -> Outcome {
        let words = command.split(whereSeparator: { $0.isWhitespace || $0 == ";" }).map(String.init)
        let name = words.first ?? ""
        let argument = words.dropFirst().joined(separator: " ")
        switch name {
        case "\\q": return .leave
        case "\\?", "\\h": print(Self.help)
        case "\\d" where !argument.isEmpty:
            // A relation's full name has its schema before a point.
            let parts: [String?] = argument.split(separator: ".", maxSplits: 1).map { SQLText.name(typed: String($0)) }
            let full: String? =
                parts.count == 2 ? parts[0].flatMap { schema in parts[1].map { "\(schema).\($0)" } } : nil
            guard let relation = SQLText.name(typed: argument) ?? full else {
                return .done(
                    refuse(
                        "\(argument) is not the name of a table or view; put names with special characters in double quotes"
                    ))
            }
            return .done(try await execute("SHOW \(SQLText.identifier(relation))"))
        case "\\d", "\\dv": return .done(try await execute("SHOW VIEWS"))
        case "\\dt": return .done(try await execute("SHOW TABLES"))
        case "\\du": return .done(try await execute("SHOW ALL ROLES"))
        case "\\dp": return .done(try await execute("SHOW ALL GRANTS"))
        case "\\x": return .done(setRows(argument, .columnByColumn))
        case "\\csv" where argument == "exact": return .done(setRows("on", .csv))
        case "\\csv" where argument.isEmpty && client.style.rows == .csv: return .done(setRows("off", .csv))
        case "\\csv", "\\spreadsheet": return .done(setRows(argument, .spreadsheet))
        case "\\o":
            return .done(
                try await forgiving {
                    try client.output.redirect(to: argument.isEmpty ? nil : Self.path(argument))
                    return true
                })
        case "\\i": return .done(try await forgiving { try await client.executeAll(Self.read(Self.path(argument))) })
        case "\\g": return .done(try await repeated { text in try await self.execute(text) })
        case "\\gx":
            let before = client.style
            client.style.rows = .columnByColumn
            defer { client.style = before }
            return .done(try await repeated { text in try await self.execute(text) })
        case "\\watch":
            let seconds = argument.isEmpty ? 2 : Double(argument) ?? 0
            guard (Self.watchSecondsMin...Self.watchSecondsMax).contains(seconds) else {
                return .done(
                    refuse("\\watch \(argument): not a number of seconds from \(Self.watchSecondsMin) to 86400"))
            }
            return .done(try await repeated { text in try await self.watch(text, every: seconds) })
        default: return .done(refuse("there is no command \(name); \\? lists them"))
        }
        return .done(true)
    }

    private func refuse(_ message: String) -> Bool {
        complain("dataprism: \(TableText.printable(message))")
        return false
    }

    /// Turns a style of rows on, or off if it is on already. The arguments `on` and `off` choose explicitly.
    private func setRows(_ argument: String, _ rows: AnswerStyle.Rows) -> Bool {
        let isOn = client.style.rows == rows
        switch argument {
        case "on": client.style.rows = rows
        case "": client.style.rows = isOn ? .fitting : rows
        case "auto": client.style.rows = .fitting
        case "off": client.style.rows = rows == .columnByColumn ? .table : .fitting
        default: return refuse("\"\(argument)\" is neither on nor off")
        }
        guard editor.isInteractive else { return true }
        switch client.style.rows {
        case .fitting: print("Rows are shown as a table if it fits, otherwise column by column.")
        case .table: print("Rows are shown as a table.")
        case .columnByColumn: print("Rows are shown column by column.")
        case .csv: print("Rows are shown as comma-separated values, exactly as they are.")
        case .spreadsheet: print("Rows are shown as comma-separated values.")
        }
        return true
    }

    /// The file name as typed, with `~` replaced by the user's folder.
    private static func path(_ text: String) -> String {
        let home = ProcessInfo.processInfo.environment["HOME"]
        return text.hasPrefix("~/") ? (home ?? "~") + text.dropFirst() : text
    }

    package static func read(_ path: String) throws(CommandFailure) -> String {
        do {
            return try String(contentsOfFile: path, encoding: .utf8)
        } catch {
            throw CommandFailure("\(path): cannot be read: \(error.localizedDescription)")
        }
    }

    /// Runs `body` with the current statement, or with the last one if none was typed.
    private func repeated(_ body: (String) async throws -> Bool) async throws -> Bool {
        let text = statement.isEmpty ? last : statement.text
        statement = StatementText()
        guard !text.isEmpty else { return refuse("there is no statement to run yet") }
        return try await body(text)
    }

    // MARK: Watching

    private static let watchSecondsMin = 0.1
    private static let watchSecondsMax = 86_400.0

    /// Repeats a statement until Ctrl-C is typed or the node refuses it. On a terminal, each answer replaces the one
    /// before.
    private func watch(_ text: String, every seconds: Double) async throws -> Bool {
        last = text
        let isTerminal = client.output.columns != .max
        while true {
            let interrupts = LineEditor.interruptCount
            var shown: [String]?
            let isRight = try await forgiving {
                shown = try await client.picture(text)
                return shown != nil
            }
            guard isRight, let lines = shown else { return false }
            if isTerminal {
                let pace = seconds == seconds.rounded() ? "\(Int(seconds))" : "\(seconds)"
                let title = "\(Date.now.formatted(date: .omitted, time: .standard)), every \(pace) s; Ctrl-C ends it"
                let picture = Screen.current.fit([
                    (0, [title, ""]), (2, Array(lines.dropLast())), (1, Array(lines.suffix(1))),
                ])
                Swift.print("\u{1B}[H\u{1B}[J" + picture.joined(separator: "\n"))
            } else {
                try client.output.show(lines)
            }
            fflush(nil)
            if await LineEditor.interrupted(since: interrupts, within: .seconds(seconds)) { return true }
        }
    }
}
