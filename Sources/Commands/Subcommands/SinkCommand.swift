internal import ArgumentParser
internal import SQL

/// `dataprism sink`. Each of its commands sends one `ALTER SINK` statement.
struct SinkCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "sink", abstract: "Pauses and resumes a sink, skips a refused row, or writes all rows anew.",
        discussion: """
            Any node takes these commands, and they last through restarts. ALTER SINK name PAUSE, RESUME, SKIP and
            RESYNC do the same in SQL. `dataprism status` shows what each sink does.

            Examples:
              dataprism sink pause revenue_post
              dataprism sink skip revenue_post
            """, shouldDisplay: false,
        subcommands: [Pause.self, Resume.self, Skip.self, Resync.self])

    struct Target: ParsableArguments {
        @Argument(help: "The sink's name, as `dataprism status` shows it.")
        var sink: String

        @OptionGroup var flags: ClientFlags

        func send(_ verb: String) async throws {
            let client = SQLClient(try flags.client, json: flags.json, isInteractive: false)
            guard try await client.executeAll("ALTER SINK \(SQLText.identifier(sink)) \(verb)") else {
                throw ExitCode(1)
            }
        }
    }

    struct Pause: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "pause", abstract: "Stops a sink from writing. Its changes wait.",
            discussion: """
                Example:
                  dataprism sink pause revenue_post
                """)

        @OptionGroup var target: Target

        func run() async throws { try await target.send("PAUSE") }
    }

    struct Resume: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "resume", abstract: "Lets a paused or suspended sink go on where it was.",
            discussion: """
                Example:
                  dataprism sink resume revenue_post
                """)

        @OptionGroup var target: Target

        func run() async throws { try await target.send("RESUME") }
    }

    struct Skip: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "skip",
            abstract: "Makes the refused row that a sink waits at a dead letter, so that the sink goes on.",
            discussion: """
                Examples:
                  dataprism connector skip revenue_post
                  dataprism sql -c 'SELECT * FROM "revenue_post.dead"'
                """)

        @OptionGroup var target: Target

        func run() async throws { try await target.send("SKIP") }
    }

    struct Resync: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "resync", abstract: "Lets a sink forget what it has written, and write all rows anew.",
            discussion: """
                It replaces the rows of an Iceberg table. From other targets it removes nothing, so empty them first.

                Example:
                  dataprism sink resync revenue_post
                """)

        @OptionGroup var target: Target

        func run() async throws { try await target.send("RESYNC") }
    }
}
