internal import Actors
internal import ArgumentParser
internal import Commands
internal import Connectors
internal import Coordination
internal import Dataflow
internal import Foundation
internal import Releases
internal import SQL
internal import Session
internal import SystemTables

// A user can start Dataprism with SQL files that define tables, views and sinks (a *pipeline*), as in `dataprism dev`,
// `run` and `cluster up`. This file checks that SQL for mistakes, and then deploys it on the node in this process or on
// a cluster. If different SQL is deployed already, the user sees the difference and must pass `--replace`.

/// The flags that say how far a command may change the deployed pipeline.
struct ReplaceFlags: ParsableArguments {
    @Flag(help: "Release what was changed or removed in the file. Everything that depends on it follows.")
    var replace = false

    @Flag(help: "With --replace, also take over relations of other projects. It accepts no effect.")
    var force = false
    @OptionGroup var accept: AcceptFlag
}

/// The checked statements of a SQL file or a project folder, ready to be deployed. They are deployed as a *release*: a
/// change of the running SQL that is built beside the old version and then switched to. Unlike other releases, this one
/// skips the user's GATE rules, which could otherwise block the switch.
struct Pipeline: Sendable {
    let text: PipelineText
    private let draft: ReleaseDraft

    var statementCount: Int { draft.statements.count }

    /// Checks the statements. Each may use those before it.
    ///
    /// - Parameter isLastCheck: whether no node will check them again, so that all tables must count as new.
    init(_ text: PipelineText, isLastCheck: Bool = false) throws(CommandFailure) {
        self.text = text
        var whole: Catalog?
        do throws(SQLError) {
            draft = try ReleaseDraft(text: text.text, file: text.name, own: Features.all.statements)
            let connectors: [ConnectorDescription] = ConnectorRegistry.shared.descriptions
            var (catalog, checked): (Catalog, ReleaseDraft) = (.forFiles, draft)
            catalog.mayLackStoredTables = !isLastCheck
            // Only a node asks sources for their columns. So the check ends before the first source that must be asked.
            var last: SQLError?
            for (place, statement) in draft.lackingColumns.sorted(by: { $0.key < $1.key }) {
                do throws(SQLError) {
                    guard try statement.draft(draft.withPrelude(catalog, connectors), connectors) != nil else {
                        continue
                    }
                } catch {
                    // This error is thrown last, because its cause may be an earlier mistake, such as one in the
                    // source's connection.
                    last = error
                }
                checked.statements.removeSubrange(place...)
                (checked.additions, checked.rules) = ([], [])
                break
            }
            if !draft.families.isEmpty {
                checked.statements = []
                checked.additions = []
                checked.rules = []
            }
            let plan: ReleasePlan = try ReleasePlan(checked, catalog, connectors, by: Release.Act(user: "", time: 0))
            if let last { throw last }
            if checked.statements.count == draft.statements.count, draft.families.isEmpty { whole = plan.after }
        } catch {
            throw CommandFailure(text.describe(PipelineText.Problem(error)))
        }
        if let whole { try text.checkRights(against: whole) }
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
        let harm: [String] = (forecast.effects ?? []).filter { $0.verdict == .blocked }.map { "\($0.text) (\($0.id))" }
        let notes: String = (forecast.notes + harm).map { "\n  note: \($0)" }.joined()
        throw CommandFailure(
            "the data directory runs another pipeline:\n\(differences.joined(separator: "\n"))\(notes)\n  hint: use --replace to release these changes; to run the deployed pipeline as it is, use dataprism node, or cluster up without a file"
        )
    }

    /// Deploys the statements on the node of this process. The returned release is nil if nothing changes.
    ///
    /// - Parameters:
    ///   - atStart: whether the call may return while a release still waits for a database.
    ///   - edited: the keys of the plug-in functions whose code has changed. Views that call them are built again.
    @discardableResult
    func deploy(
        to node: NodeAssembly, replacing: Bool, force: Bool = false, atStart: Bool = false, edited: Set<String> = []
    ) async throws
        -> (release: Release?, notes: [String])
    {
        let releaser: Releaser = Releaser(node.sessions, for: .node)
        let watch: EventWatch = node.runtime.watch(of: .catalog)
        // The previous process may have left an automatic release unfinished. The node completes that release by
        // itself, so wait for it.
        while let open: Release = await node.runtime.catalog().0.releases.open.first(where: \.isAutomatic) {
            if atStart, try await releaser.mayStart(draft, beside: open) { return (open, []) }
            try await watch.wait(within: .seconds(1))
        }
        var draft: ReleaseDraft = draft
        draft.takesOver = force
        text.options.setTerms(of: &draft)
        let callers: [Relation] = await node.runtime.catalog().0.relations(with: .plugins)
        draft.rebuilt = Set(
            callers.filter { $0.inactive == nil && $0.schema == nil && !edited.isDisjoint(with: $0.plugins ?? []) }.map(
                \.id))
        if !draft.rebuilt.isEmpty {
            draft.prepare = { _, catalog in catalog.sharing = .nothing }
            // The old versions are not kept, because they would run the new code after a restart.
            draft.keep = 0
        }
        do {
            if !replacing, await !node.runtime.catalog().0.ordered.isEmpty {
                try Self.refuseChanges(try await releaser.plan(draft, measuring: false))
            }
            return try await releaser.runWithNotes(draft, atStart: atStart)
        } catch let error as SessionError where (text.name.isProject || error.position != nil) && !Task.isCancelled {
            // A new table in the database must not keep the node from starting.
            if atStart, !draft.families.isEmpty, error.message.hasPrefix(Consent.refusalStart),
                await !node.runtime.catalog().0.releases.files.isEmpty
            {
                complain("warning: the last version serves. " + text.describe(PipelineText.Problem(error)))
                return (nil, [])
            }
            throw CommandFailure(text.describe(PipelineText.Problem(error)))
        }
    }

    /// Deploys the file on a cluster, through one of its nodes.
    func deploy(to node: NodeClient, replacing: Bool, force: Bool) async throws {
        let client: ReleaseClient = ReleaseClient(node)
        while try await client.list().contains(where: { $0.state == "building" }) {
            try await Task.sleep(for: .milliseconds(200))
        }
        if !replacing { try Self.refuseChanges(try await client.post("plan", ["measure": "false"], text: text).value) }
        let options: [String: String?] = ["gate": "false", "force": "\(force)", "keep": "1 minute"]
        let outcome: ReleaseOutcome = try await client.post("apply", options, text: text).value
        for note in outcome.notes { complain("note: \(note)") }
    }

    private static func indent(_ text: String, _ mark: String) -> String {
        text.split(separator: "\n", omittingEmptySubsequences: false).map { "    \(mark) \($0)" }.joined(
            separator: "\n")
    }
}
