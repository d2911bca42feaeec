internal import Actors
internal import ArgumentParser
internal import Connectors
internal import Coordination
internal import Dataflow
internal import Foundation
internal import SQL
internal import Session

/// What a command may do to the deployed pipeline.
struct ReplaceFlags: ParsableArguments {
    @Flag(help: "Release what was changed or removed in the file. Everything that depends on it follows.")
    var replace = false

    @Flag(help: "With --replace, also drop what cannot be computed again because its records were deleted.")
    var force = false
}

/// A pipeline file. Deploying it is a release without a gate.
struct Pipeline: Sendable {
    let path: String
    let text: String
    private let draft: ReleaseDraft

    var statementCount: Int { draft.statements.count }

    /// Reads a file of CREATE statements, and checks it. Each may use those before it.
    init(path: String) throws {
        (self.path, text) = (path, try Self.read(path))
        do throws(SQLError) {
            draft = try ReleaseDraft(text: text, file: Self.name(of: path), own: SQLSession.ownStatements)
            let connectors: [ConnectorDescription] = ConnectorRegistry.shared.descriptions
            var (catalog, checked): (Catalog, ReleaseDraft) = (.forFiles, draft)
            catalog.numbersIDs = true
            // Only a node asks sources for their columns. So the check ends before the first source that must be asked.
            for (place, statement) in draft.lackingColumns.sorted(by: { $0.key < $1.key }) {
                guard try statement.draft(draft.withPrelude(catalog, connectors), connectors) != nil else { continue }
                checked.statements.removeSubrange(place...)
                (checked.additions, checked.rules) = ([], [])
                break
            }
            _ = try ReleasePlan(checked, catalog, connectors, by: Release.Act(user: "", time: 0))
        } catch {
            throw CommandFailure(Self.describe(error, path, text))
        }
    }

    static func read(_ path: String) throws(CommandFailure) -> String {
        do { return try String(contentsOfFile: path, encoding: .utf8) } catch {
            throw CommandFailure("\(path): cannot be read: \(error.localizedDescription)")
        }
    }

    /// What releases know a file by. It is the same on every machine.
    static func name(of path: String) -> String { URL(fileURLWithPath: path).lastPathComponent }

    /// The error, with its line and a mark under the place.
    static func describe(_ error: SQLError, _ path: String, _ text: String) -> String {
        var lines = ["\(path): \(error.code): \(error.message)"]
        if let position = error.position, let place = ErrorPlace(position, in: text) {
            lines = ["\(path):\(place.line):\(place.column): \(error.code): \(error.message)"] + place.lines("  ")
        }
        if let detail = error.detail { lines.append("  detail: \(detail)") }
        if let hint = error.hint { lines.append("  hint: \(hint)") }
        return lines.joined(separator: "\n")
    }

    /// - Throws: ``CommandFailure`` with the difference, if a relation was changed or removed.
    private static func refuseChanges(_ forecast: ReleaseForecast) throws(CommandFailure) {
        let differences: [String] = forecast.relations.compactMap { line in
            guard let old: String = line.oldStatement else { return nil }
            guard let new: String = line.newStatement else {
                return "  \"\(line.name)\" is deployed, but not in the file:\n\(indent(old, "-"))"
            }
            return "  \"\(line.name)\" is deployed as\n\(indent(old, "-"))\n  the file has\n\(indent(new, "+"))"
        }
        guard !differences.isEmpty else { return }
        let notes: String = forecast.notes.map { "\n  note: \($0)" }.joined()
        throw CommandFailure(
            "the data directory runs another pipeline:\n\(differences.joined(separator: "\n"))\(notes)\n  hint: use --replace to release these changes; to run the deployed pipeline as it is, use dataprism node, or cluster up without a file"
        )
    }

    /// Deploys the file on the node of this process. Returns nil if it changes nothing.
    ///
    /// - Parameter atStart: whether it may leave a release open that waits for a database.
    @discardableResult
    func deploy(to node: NodeAssembly, replacing: Bool, force: Bool = false, atStart: Bool = false) async throws
        -> Release?
    {
        let releaser: Releaser = Releaser(node.sessions, for: .node)
        // The last process has begun it, and the driver completes it.
        while let open: Release = await node.coordinator.catalog().0.releases.open.first(where: \.isAutomatic) {
            if atStart, try await releaser.mayStart(draft, beside: open) { return open }
            try await Task.sleep(for: .milliseconds(100))
        }
        var draft: ReleaseDraft = draft
        draft.acceptsLoss = force
        if !replacing, await !node.coordinator.catalog().0.ordered.isEmpty {
            try Self.refuseChanges(try await releaser.plan(draft, measuring: false))
        }
        return try await releaser.run(draft, atStart: atStart)
    }

    /// Deploys the file on a cluster, through one of its nodes.
    func deploy(to node: NodeClient, replacing: Bool, force: Bool) async throws {
        let (client, name): (ReleaseClient, String) = (ReleaseClient(node), Self.name(of: path))
        while try await client.list().contains(where: { $0.state == "building" }) {
            try await Task.sleep(for: .milliseconds(200))
        }
        if !replacing {
            try Self.refuseChanges(try await client.post("plan", ["file": name, "measure": "false"], text: text).value)
        }
        let options: [String: String?] = ["file": name, "gate": "false", "force": "\(force)", "keep": "1 minute"]
        let _: ReleaseOutcome = try await client.post("apply", options, text: text).value
    }

    /// Releases the file whenever it has changed, until the task is cancelled. If that fails, the last version goes on.
    func watch(_ node: NodeAssembly, force: Bool, json: Bool, news: Mutexed<[String]>) async {
        var (released, seen): (String, String) = (text, text)
        while true {
            do { try await Task.sleep(for: .milliseconds(150)) } catch { return }
            // An editor may be in the middle of saving it.
            guard case .success(let now) = Result(catching: { try Self.read(path) }) else { continue }
            defer { seen = now }
            guard now == seen, now != released else { continue }
            released = now
            var (event, message): (String, String) = ("released", "\(path): nothing changes")
            do {
                if let release: Release = try await Pipeline(path: path).deploy(to: node, replacing: true, force: force)
                {
                    let changes: [String] = release.members.map { "\($0.change.rawValue) \($0.name)" }
                    message = "\(path): release \(release.number) is switched: \(changes.joined(separator: ", "))"
                }
            } catch {
                guard !Task.isCancelled else { return }
                (event, message) = ("not released", "\(error)\nthe last version goes on")
            }
            news.with { [message] in $0 = message.split(separator: "\n").map(String.init) }
            if json { print(json: ["event": JSON(event), "message": JSON(message)]) } else { print(message) }
            fflush(nil)
        }
    }

    private static func indent(_ text: String, _ mark: String) -> String {
        text.split(separator: "\n", omittingEmptySubsequences: false).map { "    \(mark) \($0)" }.joined(
            separator: "\n")
    }
}
