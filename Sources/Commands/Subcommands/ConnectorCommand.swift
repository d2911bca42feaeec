internal import ArgumentParser
internal import Foundation
internal import SQL

/// `dataprism connector`, whose subcommands check, pause, resume and reset sources and sinks, and let a sink skip a
/// refused row.
struct ConnectorCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "connector", abstract: "Checks, pauses, resumes and resets sources and sinks.",
        discussion: """
            Any node takes these commands. CHECK CONNECTOR, ALTER SOURCE and ALTER SINK do the same in SQL.

            Examples:
              dataprism connector check shop
              dataprism connector pause orders
            """,
        subcommands: [Check.self, Pause.self, Resume.self, Reset.self, Skip.self])

    /// One line of what `CHECK CONNECTOR` answers.
    struct Finding: Decodable {
        let kind: String
        let text: String
    }

    /// Asks a node to examine the external system of a connection, a source or a sink. Each of `options` is NAME=VALUE.
    static func check(_ name: String?, _ options: [String], _ flags: ClientFlags) async throws -> (
        findings: [Finding], json: String
    ) {
        let list: [String] = try options.map { option in
            let parts: [Substring] = option.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            guard parts.count == 2 else { throw ValidationError("--option \(option): write NAME=VALUE") }
            return "\(SQLText.identifier(String(parts[0]))) = \(SQLText.literal(String(parts[1])))"
        }
        let statement: String =
            "CHECK CONNECTOR \(name.map(SQLText.identifier) ?? "")"
            + (list.isEmpty ? "" : " WITH (\(list.joined(separator: ", ")))")
        let answer: NodeClient.Answer = try await flags.client.request("POST", "/sql", body: statement)
        guard answer.status == 200 else { throw CommandFailure(answer: answer.body) }
        let findings: [Finding] = try answer.body.split(separator: "\n").map {
            try JSONDecoder().decode(Finding.self, from: Data($0.utf8))
        }
        return (findings, answer.body)
    }

    /// Prints the findings. A statement is printed as it is. With `asSQL`, all other findings become SQL comments.
    static func show(_ findings: [Finding], asSQL: Bool) {
        for finding in findings where finding.kind != "result" || !asSQL {
            let lines: [String] = finding.text.split(separator: "\n").map { TableText.printable(String($0)) }
            let lead: String = (asSQL ? "-- " : "") + (finding.kind == "result" ? "" : finding.kind + ": ")
            for line in lines { print(finding.kind == "statement" ? line : lead + line) }
        }
    }

    struct Check: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "check",
            abstract: "Tries a connection, a source or a sink, says what is missing, and shows three records.",
            discussion: """
                It changes nothing on the other side. With --option, it tries a source that does not exist yet. The
                exit code is 1 if something is missing.

                Examples:
                  dataprism connector check shop
                  dataprism connector check shop --option table=public.orders
                  dataprism connector check --option connector=file --option path=/data/orders.csv
                """)

        @Argument(help: "The name of a connection, a source or a sink.")
        var name: String?

        @Option(name: .customLong("option"), help: ArgumentHelp("An option of the source.", valueName: "name=value"))
        var options: [String] = []

        @OptionGroup var flags: ClientFlags

        func validate() throws {
            if name == nil, options.isEmpty { throw ValidationError("name what to check, or give --option") }
        }

        func run() async throws {
            let (findings, json): ([Finding], String) = try await ConnectorCommand.check(name, options, flags)
            if flags.json { print(json, terminator: "") } else { ConnectorCommand.show(findings, asSQL: false) }
            if findings.last?.text != "ok" { throw ExitCode(1) }
        }
    }

    struct Target: ParsableArguments {
        @Argument(help: "The name of a source or a sink, as `dataprism status` shows it.")
        var name: String

        @OptionGroup var flags: ClientFlags

        func send(_ verb: String) async throws {
            let part: String = NodeClient.escaped(name)
            let answer: NodeClient.Answer = try await flags.client.request(
                "POST", "/admin/v1/connectors/\(part)/\(verb)")
            guard answer.status == 200 else { throw CommandFailure(answer: answer.body) }
            if flags.json { return print(answer.body) }
            let fields: [String: String] = try JSONDecoder().decode([String: String].self, from: Data(answer.body.utf8))
            print(TableText.printable(fields["notice"] ?? "done"))
        }
    }

    struct Pause: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "pause", abstract: "Stops a source from reading, or a sink from writing.",
            discussion: """
                Example:
                  dataprism connector pause orders
                """)

        @OptionGroup var target: Target

        func run() async throws { try await target.send("pause") }
    }

    struct Resume: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "resume", abstract: "Lets a paused or stopped source or sink go on where it was.",
            discussion: """
                Example:
                  dataprism connector resume orders
                """)

        @OptionGroup var target: Target

        func run() async throws { try await target.send("resume") }
    }

    struct Skip: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "skip",
            abstract: "Skips the refused row that blocks a sink, and keeps it as a dead letter.",
            discussion: """
                Examples:
                  dataprism connector skip revenue_post
                  dataprism sql -c 'SELECT * FROM "revenue_post.dead"'
                """)

        @Argument(help: "The sink's name, as `dataprism status` shows it.")
        var sink: String

        @OptionGroup var flags: ClientFlags

        func run() async throws {
            let client = SQLClient(try flags.client, json: flags.json, isInteractive: false)
            guard try await client.executeAll("ALTER SINK \(SQLText.identifier(sink)) SKIP") else {
                throw ExitCode(1)
            }
        }
    }

    struct Reset: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "reset", abstract: "Lets a source read everything again, or a sink write all rows anew.",
            discussion: """
                The rows that are there stay. A table without a key then has them twice.

                Example:
                  dataprism connector reset orders
                """)

        @OptionGroup var target: Target

        func run() async throws { try await target.send("reset") }
    }
}
