internal import ArgumentParser
internal import Commands
internal import Coordination
internal import Foundation
internal import Log

/// `dataprism snapshot`, whose subcommands manage snapshots. A snapshot saves the state of all views, so that a node
/// can start without replaying the whole log.
struct SnapshotCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "snapshot", abstract: "Manages snapshots, which make starts fast.",
        discussion: """
            Nodes make snapshots by themselves. They keep the last three (--snapshots-kept), and one a day for a week.

            Examples:
              dataprism snapshot list
              dataprism snapshot create          makes one now, for example before an upgrade
            """,
        subcommands: [
            Create.self, List.self, Show.self, Delete.self, Export.self, Import.self, Bootstrap.self,
        ])

    struct Create: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "create", abstract: "Makes a snapshot now.",
            discussion: """
                Example:
                  dataprism snapshot create
                """)
        @OptionGroup var flags: ClientFlags

        func run() async throws {
            let answer = try await SnapshotArgument.post("create", flags)
            if let answer { print(TableText.printable("the snapshot of epoch \(answer["epoch"] ?? "") is there")) }
        }
    }

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "Lists the snapshots, the newest last.",
            discussion: """
                Example:
                  dataprism snapshot list --json
                """)
        @OptionGroup var flags: ClientFlags

        func run() async throws {
            let lines = try await AdminClient(flags).lines("/admin/v1/snapshots", of: SnapshotLine.self)
            guard let lines else { return }
            let format = ISO8601DateFormatter()
            TableText.show(
                ["epoch", "time", "bytes", "files", "kind"],
                lines.map { line in
                    [
                        "\(line.epoch)",
                        format.string(from: Date(timeIntervalSince1970: Double(line.time) / 1e6))
                            .replacing("T", with: " "),
                        Display.count(Int64(line.bytes)), "\(line.files)",
                        (line.isWhole ? "whole" : "changes") + (line.damage == nil ? "" : ", damaged"),
                    ]
                }, numbers: [0, 2, 3])
        }
    }

    struct Show: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "show", abstract: "Shows a snapshot, and how far it covers each partition.",
            discussion: """
                Example:
                  dataprism snapshot show 1234
                """)
        @OptionGroup var flags: ClientFlags
        @OptionGroup var snapshot: SnapshotArgument

        func run() async throws {
            var quiet = flags
            quiet.json = false
            let lines = try await AdminClient(quiet).lines("/admin/v1/snapshots", of: SnapshotLine.self) ?? []
            guard let line = lines.first(where: { $0.epoch == snapshot.epoch }) else {
                let known = lines.map { "\($0.epoch)" }.joined(separator: ", ")
                throw CommandFailure(
                    "there is no snapshot of epoch \(snapshot.epoch)"
                        + (known.isEmpty
                            ? "; make one with: dataprism snapshot create" : "; there are those of \(known)"))
            }
            if flags.json {
                let encoder = JSONEncoder()
                encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
                return print(String(decoding: try encoder.encode(line), as: UTF8.self))
            }
            print(
                "epoch \(line.epoch): \(line.files) files, \(Display.count(Int64(line.bytes))) bytes written, \(line.isWhole ? "whole" : "adds to earlier files")"
            )
            if let damage = line.damage { print(TableText.printable("damaged: \(damage)")) }
            guard let covered = line.covered else { return print("it is not known which records this snapshot covers") }
            TableText.show(
                ["partition", "covered"], covered.map { [$0.partition, Display.count($0.end)] }, numbers: [1])
        }
    }

    struct Delete: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "delete", abstract: "Deletes a snapshot.",
            discussion: """
                You cannot delete the last snapshot once records that it covers were deleted from the log.

                Example:
                  dataprism snapshot delete 1234
                """)
        @OptionGroup var flags: ClientFlags
        @OptionGroup var snapshot: SnapshotArgument

        func run() async throws {
            if try await SnapshotArgument.post("\(snapshot.epoch)/delete", flags) != nil {
                print("the snapshot of epoch \(snapshot.epoch) is gone")
            }
        }
    }
}

struct SnapshotArgument: ParsableArguments {
    @Argument(help: "The snapshot's epoch; dataprism snapshot list shows them.") var epoch: Epoch

    /// Posts a request about snapshots, and returns the answer's fields. With `--json`, it prints the answer and
    /// returns nil.
    static func post(_ path: String, _ flags: ClientFlags) async throws -> OrderedRow? {
        let answer = try await flags.client.request("POST", "/admin/v1/snapshots/\(path)")
        guard answer.status == 200 else { throw CommandFailure(answer: answer.body) }
        let line = answer.body.trimmingCharacters(in: .newlines)
        guard !flags.json else {
            print(line)
            return nil
        }
        return OrderedRow(line[...])
    }
}

extension Serial: ExpressibleByArgument {
    package init?(argument: String) { self.init(parsing: argument) }
}
