internal import ArgumentParser
internal import Commands
internal import Releases
internal import SQL
internal import Session

/// `dataprism history`, the command-line view of how the SQL definitions of a running pipeline have changed. `list`
/// shows who changed which table or view, and `show` prints one change as a diff. `restore` deploys an earlier
/// definition again, as a *release*: the node builds that version beside the present one, and then switches to it.
struct HistoryCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "history", abstract: "Shows who has changed which definition, and releases a former one again.",
        discussion: """
            Examples:
              dataprism history
              dataprism history list revenue
              dataprism history show 12
              dataprism history restore 12 revenue --before
            """,
        subcommands: [List.self, Show.self, Restore.self], defaultSubcommand: List.self)

    private static var nameHelp: ArgumentHelp {
        ArgumentHelp("Only what has or had this name, such as revenue or sales.orders.", valueName: "name")
    }

    /// Runs SHOW CHANGES. With `--json` it prints the answer, and returns nil.
    private static func changes(of name: String?, _ rest: String, _ flags: ClientFlags) async throws -> [OrderedRow]? {
        // One quoted name stands for the whole name, also if that has a schema.
        let subject: String = name.map { "OF \(SQLText.identifier($0)) " } ?? ""
        let answer: NodeClient.Answer = try await flags.client.long("SHOW CHANGES \(subject)\(rest)")
        guard !flags.json else {
            print(answer.body, terminator: "")
            return nil
        }
        return answer.body.split(separator: "\n").compactMap { OrderedRow($0) }
    }

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "Lists the newest changes of the definitions that you may see.",
            discussion: """
                A + behind a commit says that the released files had uncommitted edits. Times are in UTC.

                Examples:
                  dataprism history list
                  dataprism history list sales.orders --limit 200 --json
                """)

        @Argument(help: nameHelp) var name: String?
        @Option(help: ArgumentHelp("The most lines that are shown.", valueName: "count")) var limit: Int = 30
        @OptionGroup var flags: ClientFlags

        func validate() throws {
            guard (1...History.linesMax).contains(limit) else {
                throw ValidationError("--limit is \(limit), but must be from 1 to \(History.linesMax)")
            }
        }

        func run() async throws {
            guard let rows: [OrderedRow] = try await changes(of: name, "LIMIT \(limit)", flags) else { return }
            guard !rows.isEmpty else {
                return print("there is no change\(name.map { " of \($0)" } ?? "") that you may see")
            }
            let cells: [[String]] = rows.map { row in
                let commit = String(row["git_commit"]?.prefix(8) ?? "") + (row.hasUncommittedEdits ? "+" : "")
                let message = String((row["message"] ?? "").prefix { !$0.isNewline })
                return [
                    row["change"] ?? "", row.time, row["user_name"] ?? "", row.cause, row.summary, commit,
                    message.count > 50 ? message.prefix(49) + "…" : message,
                ].map(TableText.printable)
            }
            let names: [String] = ["change", "time", "user", "by", "what", "commit", "message"]
            for line in TableText.lines(names, cells, isNumber: names.map { $0 == "change" }) { print(line) }
            if rows.count == limit { complain("older changes may follow: raise --limit") }
        }
    }

    struct Show: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "show", abstract: "Prints one change, with the difference of the SQL before and after it.",
            discussion: """
                Examples:
                  dataprism history show 12
                  dataprism history show 12 revenue --json
                """)

        @Argument(help: "The number of the change.") var change: UInt32
        @Argument(help: nameHelp) var name: String?
        @OptionGroup var flags: ClientFlags

        func run() async throws {
            guard let rows: [OrderedRow] = try await changes(of: name, "AT \(change)", flags) else { return }
            guard let first: OrderedRow = rows.first else {
                throw CommandFailure(
                    "there is no change \(change)\(name.map { " of \($0)" } ?? "") that you may see; dataprism history lists them"
                )
            }
            var lines: [String] = [
                "change \(change)", "user:    \(first["user_name"] ?? "")", "time:    \(first.time) UTC",
                "by:      \(first.cause)" + (first["source"].map { " (\($0))" } ?? ""),
            ]
            if let commit: String = first["git_commit"] {
                lines.append("commit:  \(commit)" + (first.hasUncommittedEdits ? ", with uncommitted edits" : ""))
            }
            if let message: String = first["message"] { lines += [""] + Self.lines(of: message).map { "    " + $0 } }
            for row in rows {
                lines += ["", row.summary]
                lines += Self.difference(from: Self.lines(of: row["sql_before"]), to: Self.lines(of: row["sql_after"]))
            }
            for line in lines { print(TableText.printable(line)) }
        }

        private static func lines(of text: String?) -> [String] {
            guard let text, !text.isEmpty else { return [] }
            return text.replacing("\t", with: "    ").split(
                omittingEmptySubsequences: false, whereSeparator: \.isNewline
            )
            .map(String.init)
        }

        /// Returns a diff of all lines, with `-` before the lines that only `old` has, and `+` before those that only
        /// `new` has.
        private static func difference(from old: [String], to new: [String]) -> [String] {
            var removed: Set<Int> = []
            var inserted: Set<Int> = []
            for step in new.difference(from: old) {
                switch step {
                case .remove(let offset, _, _): removed.insert(offset)
                case .insert(let offset, _, _): inserted.insert(offset)
                }
            }
            var lines: [String] = []
            var oldIndex: Int = 0
            var newIndex: Int = 0
            while oldIndex < old.count || newIndex < new.count {
                if removed.contains(oldIndex) {
                    lines.append("- " + old[oldIndex])
                    oldIndex += 1
                } else {
                    let isNew: Bool = inserted.contains(newIndex)
                    lines.append((isNew ? "+ " : "  ") + new[newIndex])
                    newIndex += 1
                    if !isNew { oldIndex += 1 }
                }
            }
            return lines
        }
    }

    struct Restore: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "restore", abstract: "Releases the definitions of a former change again.",
            discussion: """
                This is an ordinary release: it builds the new versions beside the present ones, and drops nothing. If a
                harmful effect blocks it, the exit code is 3. Edit your files too, or their next release undoes it.

                Examples:
                  dataprism history restore 12 --plan
                  dataprism history restore 12 revenue --before --message 'The filter lost refunds'
                  dataprism history restore 7 orders --accept drop:orders.channel
                """)

        @Argument(help: "The number of the change.") var change: UInt32
        @Argument(help: nameHelp) var name: String?
        @Flag(help: "Take the definitions before the change, not those after it.") var before: Bool = false
        @Flag(help: "Only say what the release would change.") var plan: Bool = false
        @OptionGroup var staging: ReleaseCommand.Staging
        @OptionGroup var accept: AcceptFlag
        @OptionGroup var flags: ClientFlags

        func run() async throws {
            let client = ReleaseClient(try flags.client)
            let options: [String: String?] = [
                "change": "\(change)", "side": before ? "before" : "after", "relation": name,
                "accept": accept.ids.isEmpty ? nil : accept.ids.joined(separator: ","),
            ]
            guard !plan else { return try ReleaseCommand.show(plan: try await client.post("plan", options), flags) }
            let answer: (value: ReleaseOutcome, json: String) = try await client.showingProgress {
                try await client.post("apply", options.merging(staging.options) { $1 })
            }
            try ReleaseCommand.show(answer, flags)
        }
    }
}

/// A row of SHOW CHANGES.
extension OrderedRow {
    /// What the change did, such as `renamed table sales (was orders)`.
    fileprivate var summary: String {
        let kind: String = self["kind"] == "policies" ? "policies of" : self["kind"] ?? ""
        return "\(self["action"] ?? "") \(kind) \(self["name"] ?? "")"
            + (self["former_name"].map { " (was \($0))" } ?? "")
    }

    fileprivate var cause: String {
        let cause: String = self["cause"] ?? ""
        guard let number: String = self["release"], cause == "release" || cause == "rollback" else { return cause }
        return cause == "release" ? "release \(number)" : "rollback of \(number)"
    }

    /// The time of the change, cut to whole seconds.
    fileprivate var time: String { String(self["time"]?.prefix(19) ?? "") }

    fileprivate var hasUncommittedEdits: Bool { self["uncommitted_edits"] == "true" }
}
