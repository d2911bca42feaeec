internal import ArgumentParser
internal import Commands
internal import Releases
internal import SQL
internal import Session

/// `dataprism release`, which deploys changed SQL to a running pipeline without downtime. Such a deployment is a
/// *release*. The node builds the new views beside the old ones (`stage`), the user compares their rows (`diff`), and
/// then all readers move over (`switch`). The old views run on for a while, so that `rollback` is possible. `apply`
/// stages and switches in one go.
///
/// The *gate* is the set of checks that can block a switch: the user's own rules, and harmful effects that the user has
/// not accepted. The subcommands here only send these steps to a node through ``ReleaseClient``, and print the answers.
struct ReleaseCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "release", abstract: "Changes a running pipeline without downtime.",
        discussion: """
            The new version is built beside the old one. You can query and compare both. Then one switch moves all
            views, sinks and subscribers. If a GATE rule or a harmful effect blocks the release, the exit code is 3.

            Examples:
              dataprism release plan --env production
              dataprism release apply shop.sql
              dataprism release rollback
            """,
        subcommands: [
            Plan.self, Preview.self, Apply.self, Stage.self, Diff.self, Switch.self, Rollback.self, List.self,
            Discard.self,
            Finish.self,
        ])

    /// The exit code for a release that the gate has blocked.
    private static let blocked: ExitCode = ExitCode(3)

    private static func describe(_ name: String, _ abstract: String, _ examples: String...) -> CommandConfiguration {
        let lines: [String] = examples.map { "  dataprism release \($0)" }
        return CommandConfiguration(
            commandName: name, abstract: abstract,
            discussion: ([lines.count > 1 ? "Examples:" : "Example:"] + lines).joined(separator: "\n"))
    }

    private static func connect(_ flags: ClientFlags, _ project: Project?) throws -> ReleaseClient {
        let node: NodeClient = try flags.client(for: project)
        if let name: String = flags.environment.name.map({ "environment \($0)" })
            ?? project.map({ "project \($0.name)" }), !flags.json
        {
            complain("\(name) is at \(node.url)")
        }
        return ReleaseClient(node, project: project?.name)
    }

    struct File: ParsableArguments {
        @Argument(help: PipelineSource.help)
        var file: String?

        @Option(help: "What releases know a single file by, in any folder (default: its name and its folder).")
        var name: String?
        @Option(
            help: ArgumentHelp(
                "Release a copy in this schema. It reads the project's tables, and has no sinks.", valueName: "name"))
        var schema: String?
        @Flag(help: "Has no effect. Every harmful effect blocks until it is accepted.") var consent: Bool = false
        @OptionGroup var accept: AcceptFlag
        @OptionGroup var variables: VariableFlags
        @OptionGroup var flags: ClientFlags

        func read() throws -> Request {
            let source = try PipelineSource(file, flags.environment, variables, accepting: accept.ids)
            guard name == nil || !source.isProject else {
                throw ConfigurationFailure("name: a project has its name in \(Project.fileName)")
            }
            let client: ReleaseClient = try connect(flags, source.project)
            var text: PipelineText = try PipelineText(source)
            if let name { text.name = PipelineName(name) }
            text.options.schema = schema
            text.commit = try source.gitCommit
            return Request(client: client, text: text)
        }
    }

    /// A pipeline, and the client of the node on which it is to be released.
    struct Request {
        let client: ReleaseClient
        let text: PipelineText

        func post<Value: Decodable>(_ step: String, _ options: [String: String?]) async throws -> (
            value: Value, json: String
        ) {
            try await client.showingProgress { try await client.post(step, options, text: text) }
        }
    }

    struct Staging: ParsableArguments {
        @Option(
            help: ArgumentHelp(
                "How long the old version runs on after the switch (default: '1 hour').", valueName: "time"))
        var keep: String?

        @Flag(help: "Discard your staged releases, and those of the same relations. A blocked one needs no flag.")
        var replace: Bool = false

        @Option(
            name: .shortAndLong, help: ArgumentHelp("Why you release it. The history keeps this.", valueName: "text"))
        var message: String?

        var options: [String: String?] { ["keep": keep, "replace": "\(replace)", "message": message] }
    }

    struct Target: ParsableArguments {
        @Argument(help: "The release's number (default: the newest one of this project that can take this step).")
        var release: Int?

        @OptionGroup var flags: ClientFlags

        func post<Value: Decodable>(
            _ step: String, _ options: [String: String?] = [:], accepting flag: AcceptFlag? = nil
        ) async throws -> (value: Value, json: String) {
            let project: Project?
            do {
                project = release != nil ? nil : try Project.folder(around: ".").map { try Project(folder: $0) }
            } catch {
                throw ConfigurationFailure("\(error)\n  hint: With the release's number, this step needs no project.")
            }
            let client: ReleaseClient = try connect(flags, project)
            let accepted: [String] = flag?.ids ?? []
            // The effects that a project's file accepts for its release do not cover a rollback.
            let ofProject: [String] = step == "switch" ? project?.accepted ?? [] : []
            let all: [String: String?] = options.merging([
                "release": release.map { String($0) },
                "accept": accepted.isEmpty ? nil : accepted.joined(separator: ","),
                "accept_once": ofProject.isEmpty ? nil : ofProject.joined(separator: ","),
            ]) { $1 }
            return try await client.showingProgress { try await client.post(step, all) }
        }
    }

    private static func show(_ lines: [String], or json: String, _ flags: ClientFlags) {
        if flags.json { return print(json, terminator: "") }
        for line in lines { print(line) }
    }

    static func show(plan answer: (value: ReleaseForecast, json: String), _ flags: ClientFlags) throws {
        show(answer.value.lines, or: answer.json, flags)
        if answer.value.effects?.blockedIDs != nil { throw blocked }
    }

    static func show(_ answer: (value: ReleaseOutcome, json: String), _ flags: ClientFlags) throws {
        show(answer.value.lines, or: answer.json, flags)
        if answer.value.isBlocked, answer.value.diff != nil { throw blocked }
    }

    struct Plan: AsyncParsableCommand {
        static let configuration: CommandConfiguration = describe(
            "plan", "Says what a release would change, and what that takes. It changes nothing.", "plan shop.sql")
        @OptionGroup var file: File

        func run() async throws {
            try show(plan: try await file.read().post("plan", [:]), file.flags)
        }
    }

    struct Preview: AsyncParsableCommand {
        static let configuration: CommandConfiguration = describe(
            "preview", "Stages a change, prints its diff, and discards it. For pull requests.", "preview --env staging")
        @OptionGroup var file: File

        func run() async throws {
            let request: Request = try file.read()
            let all: [ReleaseLine] = try await request.client.list()
            let earlier: [Int] = all.map(\.number)
            for other in all
            where other.source == request.text.name.name
                && (other.state == "blocked" || other.rolledBackAt != nil && other.keptUntil != nil)
            {
                throw CommandFailure("a preview would end release \(other.number); switch, discard or finish it first")
            }
            let staged: (value: ReleaseOutcome, json: String) = try await request.post("stage", [:])
            guard let number: Int = staged.value.release?.number else { return try show(staged, file.flags) }
            var failure: (any Error)?
            do {
                let diff: (value: ReleaseDiff, json: String) = try await request.client.post(
                    "diff", ["release": "\(number)"])
                show(diff.value.lines, or: diff.json, file.flags)
                if diff.value.isBlocked { throw blocked }
            } catch { failure = error }
            // Only a release that this preview has staged is discarded. The same change may have been staged on purpose
            // before.
            if !earlier.contains(number) {
                let _: ReleaseOutcome = try await request.client.post("discard", ["release": "\(number)"]).value
            }
            if let failure { throw failure }
        }
    }

    struct Stage: AsyncParsableCommand {
        static let configuration: CommandConfiguration = describe(
            "stage", "Builds the changed part beside the old one, in the schema staged.", "stage shop.sql",
            "stage shop.sql --keep '1 day' --no-wait")
        @OptionGroup var file: File
        @OptionGroup var staging: Staging
        @Flag(help: "Return while it is still being built.") var noWait: Bool = false

        func run() async throws {
            try show(
                try await file.read().post("stage", staging.options.merging(["wait": "\(!noWait)"]) { $1 }), file.flags)
        }
    }

    struct Diff: AsyncParsableCommand {
        static let configuration: CommandConfiguration = describe(
            "diff", "Compares the rows of the two versions at one epoch, and asks the gate.", "diff",
            "diff --samples 1000 --json")
        @OptionGroup var target: Target
        @Option(help: ArgumentHelp("The most rows that are shown of each relation (default: 10).", valueName: "count"))
        var samples: Int?

        func run() async throws {
            let answer: (value: ReleaseDiff, json: String) = try await target.post(
                "diff", ["samples": samples.map { String($0) }])
            show(answer.value.lines, or: answer.json, target.flags)
            if answer.value.isBlocked { throw blocked }
        }
    }

    struct Switch: AsyncParsableCommand {
        static let configuration: CommandConfiguration = describe(
            "switch", "Asks the gate, and moves all views, sinks and subscribers to the new version.", "switch")
        @OptionGroup var target: Target
        @OptionGroup var accept: AcceptFlag
        @Flag(help: "Switch even if a GATE rule is broken. It accepts no effect.") var force: Bool = false

        func run() async throws {
            try show(try await target.post("switch", ["force": "\(force)"], accepting: accept), target.flags)
        }
    }

    struct Rollback: AsyncParsableCommand {
        static let configuration: CommandConfiguration = describe(
            "rollback", "Moves them back, while the old version is kept.", "rollback")
        @OptionGroup var target: Target
        @OptionGroup var accept: AcceptFlag
        @Flag(help: "Has no effect. Name each harmful effect with --accept.") var force: Bool = false

        func run() async throws {
            try show(try await target.post("rollback", accepting: accept), target.flags)
        }
    }

    struct Apply: AsyncParsableCommand {
        static let configuration: CommandConfiguration = describe(
            "apply", "Stages a change, asks the gate, and switches.", "apply shop.sql",
            "apply shop.sql --message 'Leave refunds out of revenue'", "apply shop.sql --json > release.json")
        @OptionGroup var file: File
        @OptionGroup var staging: Staging
        @Flag(help: "Switch even if a GATE rule is broken. It accepts no effect.") var force: Bool = false

        func run() async throws {
            let request: Request = try file.read()
            let answer: (value: ReleaseOutcome, json: String) = try await request.post(
                "apply", staging.options.merging(["force": "\(force)"]) { $1 })
            try show(answer, file.flags)
        }
    }

    struct List: AsyncParsableCommand {
        static let configuration: CommandConfiguration = describe("list", "Shows who released what, and when.", "list")
        @OptionGroup var flags: ClientFlags

        func run() async throws {
            let answer: (value: [ReleaseLine], json: String) = try await ReleaseClient(try flags.client).listed()
            show(answer.value.lines, or: answer.json, flags)
        }
    }

    struct Discard: AsyncParsableCommand {
        static let configuration: CommandConfiguration = describe("discard", "Drops the staged version.", "discard")
        @OptionGroup var target: Target

        func run() async throws { try show(try await target.post("discard"), target.flags) }
    }

    struct Finish: AsyncParsableCommand {
        static let configuration: CommandConfiguration = describe(
            "finish", "Drops the version that was kept for a rollback, and frees its memory.", "finish")
        @OptionGroup var target: Target

        func run() async throws { try show(try await target.post("finish"), target.flags) }
    }
}
