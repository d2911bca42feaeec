internal import ArgumentParser
internal import Coordination
internal import Foundation
internal import Log

/// `dataprism admin`: manages a cluster through the HTTP admin API of any of its nodes. This file has the subcommands
/// that list, drain and remove nodes, choose the coordinator, show the history of decisions, cancel queries and trim
/// topics. It also has ``AdminClient``, which sends the requests of all `admin` subcommands.
struct AdminCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "admin", abstract: "Manages a cluster through any of its nodes.",
        discussion: """
            Examples:
              dataprism admin members
              dataprism admin lag                  records that no epoch covers yet
              dataprism admin recovery             how long the last start took, step by step
              dataprism admin drain c              moves c's work to the other nodes
              dataprism admin moves                what is moving, why, and how far it is
              dataprism admin remove c --force     removes a node that cannot leave by itself
              dataprism admin history --as-of 12   decisions up to offset 12
            """,
        subcommands: [
            Members.self, Assignment.self, Workers.self, Connectors.self, Epochs.self, Lag.self, History.self,
            Recovery.self, Moves.self,
            Drain.self, Undrain.self, Remove.self, Rebalance.self,
            Lead.self, Trim.self, Queries.self, Cancel.self,
        ])

    struct Members: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "members", abstract: "Lists the nodes.",
            discussion: """
                Example:
                  dataprism admin members --url http://127.0.0.1:7071
                """)
        @OptionGroup var flags: ClientFlags

        func run() async throws {
            guard let status = try await AdminClient(flags).status() else { return }
            print(
                "coordinator \(status.coordinator ?? "none"), epoch \(Display.count(status.epoch.rawValue)), \(status.isReady ? "ready" : status.moves == nil ? "catching up" : "moving vnodes")"
            )
            TableText.show(
                ["node", "status", "role", "listen", "http", "zone", "workers", "vnodes", "epoch"],
                status.members.map { member in
                    let drain: String = member.vnodes == 0 && status.moves == nil ? "drained" : "draining"
                    let role = [
                        member.isCoordinator ? "coordinator" : "", member.isDraining ? drain : "",
                        member.isAdmitted ? "" : "joining",
                    ].filter { !$0.isEmpty }.joined(separator: ", ")
                    return [
                        member.name, member.status, role, member.listen, member.http ?? "",
                        member.zone, "\(member.workers)", "\(member.vnodes)",
                        Display.count(member.committedEpoch.rawValue),
                    ]
                }, numbers: [6, 7, 8], expendable: ["listen", "epoch", "workers", "zone"])
            for member in status.members {
                if let trouble: String = member.trouble { print("\(member.name): \(trouble)") }
            }
        }
    }

    struct Assignment: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "assignment", abstract: "Shows how the work is divided among the nodes.",
            discussion: """
                Example:
                  dataprism admin assignment
                """)
        @OptionGroup var flags: ClientFlags

        func run() async throws {
            guard let status = try await AdminClient(flags).status() else { return }
            TableText.show(
                ["node", "workers", "vnodes", "connector tasks"],
                status.members.map { member in
                    let tasks = status.tasks.filter { $0.value == member.name }.keys.sorted()
                    return [
                        member.name, "\(member.workers)", "\(member.vnodes)", tasks.joined(separator: ", "),
                    ]
                }, numbers: [1, 2])
        }
    }

    struct History: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "history", abstract: "Shows every decision: who made it, when and why.",
            discussion: """
                The history comes from the control log. --as-of shows it as it was at an earlier offset.

                Examples:
                  dataprism admin history
                  dataprism admin history --as-of 12 --json
                """)
        @OptionGroup var flags: ClientFlags
        @Option(
            parsing: .unconditional, help: ArgumentHelp("The last offset of the control log.", valueName: "offset"))
        var asOf: Int64?

        func run() async throws {
            try AdminClient.check("as-of", asOf ?? 0)
            let client = AdminClient(flags)
            let body = try await client.get("/admin/v1/history" + (asOf.map { "?as_of=\($0)" } ?? ""))
            guard let body else { return }
            guard let history = try JSONSerialization.jsonObject(with: Data(body.utf8)) as? [String: Any],
                let entries = history["entries"] as? [[String: Any]]
            else { return print(body) }
            let format = ISO8601DateFormatter()
            TableText.show(
                ["offset", "time", "kind", "who", "what", "why", "refused"],
                // A move notes its progress twice a second. Those entries are left out.
                entries.filter { ($0["what"] as? String)?.hasSuffix(" more vnodes") != true }.map { entry in
                    let time = (entry["time"] as? NSNumber)?.doubleValue ?? 0
                    return [
                        Display.count((entry["offset"] as? NSNumber)?.int64Value ?? 0),
                        // With a blank, so that a narrow column can break the line there.
                        format.string(from: Date(timeIntervalSince1970: time / 1e6)).replacing("T", with: " "),
                        entry["kind"] as? String ?? "", entry["who"] as? String ?? "", entry["what"] as? String ?? "",
                        entry["why"] as? String ?? "", entry["refusal"] as? String ?? "",
                    ]
                }, numbers: [0])
            if asOf != nil {
                for key in ["nodes", "relations"] {
                    print("\(key): " + TableText.printable((history[key] as? [String] ?? []).joined(separator: ", ")))
                }
            }
        }
    }

    struct Drain: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "drain", abstract: "Moves a node's work to the other nodes.",
            discussion: """
                Example:
                  dataprism admin drain c --reason 'new disk'

                The node stays drained until it restarts or is removed. When it joins again, it gets work again.
                """)
        @OptionGroup var flags: ClientFlags
        @OptionGroup var target: NodeArgument

        func run() async throws {
            try await AdminClient(flags).post(
                target.path("drain"), target.reason, "draining \(target.node)")
        }
    }

    struct Undrain: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "undrain", abstract: "Gives work to a drained node again.",
            discussion: """
                Example:
                  dataprism admin undrain c
                """)
        @OptionGroup var flags: ClientFlags
        @OptionGroup var target: NodeArgument

        func run() async throws {
            try await AdminClient(flags).post(
                target.path("undrain"), target.reason, "\(target.node) gets work again")
        }
    }

    struct Remove: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "remove", abstract: "Removes a dead node from the cluster.",
            discussion: """
                Example:
                  dataprism admin remove c
                """)
        @OptionGroup var flags: ClientFlags
        @OptionGroup var target: NodeArgument
        @Flag(help: "Remove it even if it seems alive. It then drops its work and joins again.") var force = false

        func run() async throws {
            try await AdminClient(flags).post(
                target.path("remove") + (force ? "?force=true" : ""), target.reason,
                "\(target.node) was removed")
        }
    }

    struct Lead: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "lead", abstract: "Makes a node the coordinator.",
            discussion: """
                Example:
                  dataprism admin lead b
                """)
        @OptionGroup var flags: ClientFlags
        @OptionGroup var target: NodeArgument

        func run() async throws {
            try await AdminClient(flags).post(
                target.path("lead"), target.reason, "\(target.node) becomes the coordinator",
                done: "\(target.node) is the coordinator already")
        }
    }
}

extension AdminCommand {
    struct Queries: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "queries", abstract: "Lists the queries that run on a node.",
            discussion: """
                Example:
                  dataprism admin queries --url http://127.0.0.1:7071
                """)
        @OptionGroup var flags: ClientFlags

        func run() async throws {
            guard let lines = try await AdminClient(flags).lines("/admin/v1/queries", of: QueryLine.self) else {
                return
            }
            TableText.show(
                ["query", "seconds", "bytes", "statement"],
                lines.map { line in
                    ["\(line.id)", "\(Int(line.seconds))", Display.count(Int64(line.bytes)), line.statement]
                }, numbers: [0, 1, 2])
        }
    }

    struct Cancel: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "cancel", abstract: "Cancels a query that runs on a node.",
            discussion: """
                Example:
                  dataprism admin cancel 12
                """)
        @OptionGroup var flags: ClientFlags
        @Argument(help: "The query's number; dataprism admin queries lists them.") var query: Int

        func run() async throws {
            try await AdminClient(flags).post("/admin/v1/queries/\(query)/cancel", nil, "query \(query) was cancelled")
        }
    }

    struct Trim: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "trim", abstract: "Deletes a partition's records below an offset, unless a view needs them.",
            discussion: """
                Example:
                  dataprism admin trim orders --partition 0 --below 100000
                """)
        @OptionGroup var flags: ClientFlags
        @Argument(help: "The topic.") var topic: String
        @Option(parsing: .unconditional, help: "The partition.") var partition = 0
        @Option(parsing: .unconditional, help: ArgumentHelp("The first offset to keep.", valueName: "offset"))
        var below: Int64

        func run() async throws {
            try AdminClient.check("partition", Int64(partition))
            try AdminClient.check("below", below)
            let name = NodeClient.escaped(topic)
            try await AdminClient(flags).post(
                "/admin/v1/topics/\(name)/trim?partition=\(partition)&below=\(below)", nil,
                "topic \(topic)/\(partition) has no records below offset \(below) now")
        }
    }
}

/// The node that an `admin` command acts on, and the reason to record in the history.
struct NodeArgument: ParsableArguments {
    @Argument(help: "The node's name.")
    var node: String

    @Option(help: "The reason, for the history.")
    var reason: String?

    func validate() throws {
        guard !node.isEmpty else {
            throw ValidationError("The node's name is empty. dataprism admin members lists them.")
        }
    }

    func path(_ action: String) -> String {
        "/admin/v1/nodes/\(NodeClient.escaped(node))/\(action)"
    }
}

/// Sends requests to a node's admin API (`/admin/v1`), and prints the raw answer if `--json` was given.
package struct AdminClient {
    private let flags: ClientFlags

    package init(_ flags: ClientFlags) { self.flags = flags }

    /// The body of an answer. nil if it was printed as JSON.
    func get(_ path: String) async throws -> String? {
        let answer = try await flags.client.request("GET", path)
        guard answer.status == 200 else { throw CommandFailure(answer: answer.body) }
        guard flags.json else { return answer.body }
        print(answer.body, terminator: answer.body.hasSuffix("\n") ? "" : "\n")
        return nil
    }

    func status() async throws -> ClusterStatus? { try await value("/admin/v1/cluster") }

    /// The entries of the list that an answer consists of. nil if it was printed as JSON.
    package func lines<Line: Decodable>(_ path: String, of type: Line.Type = Line.self) async throws -> [Line]? {
        let answer: [String: [Line]]? = try await value(path)
        return answer?.values.first
    }

    func value<Value: Decodable>(_ path: String) async throws -> Value? {
        guard let body = try await get(path) else { return nil }
        return try JSONDecoder().decode(Value.self, from: Data(body.utf8))
    }

    /// Sends a request. Prints `said`, or `done` if there was nothing to do.
    func post(_ path: String, _ reason: String?, _ said: String, done: String = "") async throws {
        var path = path
        if let reason {
            path += (path.contains("?") ? "&" : "?") + "reason=" + NodeClient.escaped(reason)
        }
        let answer = try await flags.client.request("POST", path)
        guard answer.status == 200 else { throw CommandFailure(answer: answer.body) }
        if flags.json { return print(answer.body.trimmingCharacters(in: .newlines)) }
        let result = OrderedRow(answer.body.trimmingCharacters(in: .newlines)[...])?["result"]
        let isDone = result == "nothing to move" || result == "leads already"
        print(TableText.printable(isDone ? done : said))
    }

    /// - Throws: ``ConfigurationFailure`` for a partition or an offset below 0.
    static func check(_ option: String, _ number: Int64) throws(ConfigurationFailure) {
        guard number < 0 else { return }
        throw ConfigurationFailure("\(option): \(number) is not a whole number from 0, such as --\(option) 12")
    }
}
