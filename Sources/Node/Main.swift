internal import Connectors
internal import Log
internal import ArgumentParser
internal import Commands
internal import Foundation
internal import Plugins
internal import Session

/// The entry point of the `dataprism` executable. It lists the subcommands, runs the one that the user has typed, and
/// turns a failure into a one-line message and an exit code.
///
/// Every command states its `commandName`. Otherwise the parser would derive the name from the type's name, which takes
/// a millisecond for each command in every start.
@main
struct Dataprism: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "dataprism",
        abstract: "Live events in, queryable views out.",
        discussion: """
            Try it:
              dataprism new project shop && cd shop
              dataprism dev --watch                      runs it and shows its views
              dataprism push orders samples/orders.csv   sends it some records
              dataprism tail revenue                     watches a view

            Settings come from flags, else from the environment (DATAPRISM_DATA, DATAPRISM_HTTP, …), else from a JSON or YAML file (--config).
            """,
        version: build,
        groupedSubcommands: [
            CommandGroup(
                name: "Daily",
                subcommands: [
                    Subcommand.new, DevCommand.self, TestCommand.self, Subcommand.push, Subcommand.tail,
                    SQLCommand.self, Subcommand.status,
                    Subcommand.trace, ReleaseCommand.self, HistoryCommand.self,
                ]),
            CommandGroup(
                name: "Data",
                subcommands: [
                    Subcommand.describe, RunCommand.self, Subcommand.connector, Subcommand.letters,
                    Subcommand.backfill, Subcommand.replay, Subcommand.erase,
                ]),
            CommandGroup(name: "Diagnosis", subcommands: [Subcommand.why, Subcommand.plan, VerifyCommand.self]),
            CommandGroup(
                name: "Operations",
                subcommands: [
                    NodeCommand.self, ClusterCommand.self, Subcommand.initialise, Subcommand.admin, BackupCommand.self,
                    StandbyCommand.self,
                    SnapshotCommand.self, LogCommand.self,
                ]),
            CommandGroup(name: "Access", subcommands: [Subcommand.login, Subcommand.logout, Subcommand.token]),
        ])

    /// The text of `--version`.
    #if DEBUG || WORKING_BUILD
    static let build: String = "dataprism \(SessionSettings.release) (working build, not for production)"
    #else
    static let build: String = "dataprism \(SessionSettings.release)"
    #endif

    /// Parses the arguments and runs the command. A failure prints one clear line and exits with a code other than
    /// zero.
    static func main() async {
        KafkaTokens.sign(with: AWSSignature.kafkaToken)
        LibraryHost.runIfAsked()
        do {
            var command = try parseAsRoot()
            if var asynchronous = command as? any AsyncParsableCommand {
                try await asynchronous.run()
            } else {
                try command.run()
            }
        } catch let failure as ConfigurationFailure {
            fail(failure.description, code: 78)
        } catch let failure as CommandFailure {
            fail(failure.description, failure.json, code: 1)
        } catch let failure as Failure {
            fail(failure.description, failure.json.text, code: 1)
        } catch let error as SessionError {
            let failure = Failure(error)
            fail(failure.description, failure.json.text, code: 1)
        } catch {
            // Either wrong arguments, which the message repeats, or something that was asked for, such as --help.
            let (message, code) = (fullMessage(for: error), exitCode(for: error))
            if code == .validationFailure, let unknown: String = unknownCommand { fail(unknown, code: code.rawValue) }
            if !message.isEmpty { if code.isSuccess { print(message) } else { complain(message) } }
            end(code.rawValue)
        }
        end(0)
    }

    /// The message for a mistyped command, or nil. The parser itself would blame the flags behind that command.
    private static var unknownCommand: String? {
        var (known, path): (CommandConfiguration, String) = (configuration, "dataprism")
        for word in CommandLine.arguments.dropFirst().prefix(while: { !$0.hasPrefix("-") && $0 != "help" }) {
            guard !known.subcommands.isEmpty, known.defaultSubcommand == nil else { break }
            guard
                let next = known.subcommands.first(where: {
                    $0._commandName == word || $0.configuration.aliases.contains(word)
                })
            else {
                let names: [String] = known.subcommands.map { $0._commandName }
                let near: String? = names.first { Array($0).difference(from: Array(word)).count <= 2 }
                return
                    "there is no command \"\(word)\"; \(near.map { "did you mean \"\($0)\"?" } ?? "\(path) --help lists them")"
            }
            (known, path) = (next.configuration, "\(path) \(word)")
        }
        return nil
    }

    /// Ends the process without the exit handlers of libraries, because those free memory that librdkafka's threads may
    /// still use.
    private static func end(_ code: Int32) -> Never {
        // A reader that has had enough, such as head, is no failure.
        guard fflush(nil) != 0, errno != EPIPE, code == 0 else { _exit(code) }
        complain("dataprism: the output cannot be written: \(String(cString: strerror(errno)))")
        _exit(1)
    }

    /// Reports a failure, as JSON if that was asked for.
    private static func fail(_ message: String, _ json: String? = nil, code: Int32) -> Never {
        let line =
            CommandLine.arguments.contains("--json")
            ? json ?? (["message": JSON(message)] as JSON).text : "dataprism: \(message)"
        complain(line)
        end(code)
    }
}
