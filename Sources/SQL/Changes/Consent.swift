package import Dataflow

/// A change of the pipeline's SQL (a *release*) can have harmful effects, such as lost rows or a dropped column. Each
/// effect has an id like `drop:orders.email`, and blocks the change until the user accepts that id, for example with
/// `--accept`. A `Consent` is the set of effects that the user has agreed to, and `judge` marks these as accepted. A
/// statement such as `ALTER TABLE … DROP COLUMN` is itself consent for what it names.
///
/// Every plan, switch, rollback, single statement and schema change of a source is judged here, so that all of them
/// block the same effects. The extensions word the hint for a blocked change, and record the ids that a project's
/// settings have *spent*, since these count for one release only. See `docs/decisions/0105-effects.md`.
package struct Consent: Sendable {
    /// The ids of the effects that the user has named, such as `rows:orders`.
    private let accepted: Set<String>
    /// Whether the change is a single statement, whose own words are consent for some effects.
    package let isOfStatement: Bool

    /// A single statement has effects of these kinds only where its words ask for them: it drops, renames or converts
    /// what it names. As in PostgreSQL, the roles and sinks that read a relation get what the statement gives that
    /// relation.
    private static let kindsThatStatementsName: [String] = [
        "drop:", "rename:", "values:", "retention:", "sink:", "show:",
    ]

    private static let kindsOfLosses: [String] = ["rows:", "values:", "drop:", "retention:"]

    package init(accepting accepted: [String], isOfStatement: Bool) {
        self.accepted = Set(accepted)
        self.isOfStatement = isOfStatement
    }

    /// The consent to the next step of a release. A loss that was accepted for the switch is not accepted for the
    /// rollback, which loses other data under the same id.
    ///
    /// - Parameter accepted: the effects that the user names with this step.
    package init(to release: Release, isRollback: Bool, accepting accepted: [String]) {
        let earlier: [String] = (release.terms?.accepted ?? []).filter { id in
            !isRollback || !Self.kindsOfLosses.contains(where: id.hasPrefix)
        }
        self.init(
            accepting: accepted + earlier,
            isOfStatement: release.isOfStatement && !isRollback && release.rolledBack == nil)
    }

    /// The effects with their verdicts.
    package func judge(_ effects: [ReleaseEffect]) -> [ReleaseEffect] {
        effects.map { effect in
            let isNamed: Bool =
                accepted.contains(effect.id)
                || isOfStatement && Self.kindsThatStatementsName.contains(where: effect.id.hasPrefix)
            var judged: ReleaseEffect = effect
            if effect.verdict == .blocked, isNamed { judged.verdict = .accepted }
            return judged
        }
    }
}

extension Release {
    /// Notes that the settings of its file have accepted these effects for this release.
    package mutating func spend(_ ids: [String]) {
        let all = Set(ids + (file?.spentIDs ?? []))
        file?.spentIDs = all.isEmpty ? nil : all.sorted()
    }
}

extension Catalog {
    /// The ids that the settings of a pipeline file have accepted for the release that serves, from whichever folder it
    /// came.
    package func spentIDs(ofFile stored: String?) -> Set<String> {
        let name: String? = stored.map { PipelineName(stored: $0).name }
        return Set(releases.files.filter { PipelineName(stored: $0.name).name == name }.flatMap { $0.spentIDs ?? [] })
    }
}

extension [ReleaseEffect] {
    /// The ids that a user must accept, with commas between them. nil if nothing is blocked.
    package var blockedIDs: String? {
        let ids: Set<String> = Set(filter { $0.verdict == .blocked }.map(\.id))
        return ids.isEmpty ? nil : ids.sorted().joined(separator: ",")
    }

    /// Like ``blockedIDs``, but each effect that has alternatives is replaced by them. nil if no blocked effect has
    /// any.
    package var gentlerIDs: String? {
        let blocked: [ReleaseEffect] = filter { $0.verdict == .blocked }
        guard blocked.contains(where: { $0.alternatives != nil }) else { return nil }
        return Set(blocked.flatMap { $0.alternatives ?? [$0.id] }).sorted().joined(separator: ",")
    }

    /// The hint that tells the user how to go on with a blocked release or rollback. nil if nothing is blocked.
    package var consentHint: String? {
        blockedIDs.map { ids in
            let way: String =
                gentlerIDs.map {
                    "To keep the rows, stage or apply it with --accept '\($0)'. To lose them, add --accept '\(ids)'"
                }
                ?? "If you intend these effects, add --accept '\(ids)'"
            return
                "\(way). In SQL, add WITH (accept = '…') to the statement. In project.yaml, the option is accept too, and an id counts for only one release."
        }
    }
}
