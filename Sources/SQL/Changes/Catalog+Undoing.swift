package import Dataflow

/// A *release* is a deployed change of the pipeline's SQL. After it has switched to the new versions of tables and
/// views, it keeps the old versions for a while, so that it can be rolled back. If the release dropped rows or columns,
/// and the log has since deleted the records behind them, those old versions are the only copy of the data.
///
/// A later release or a DROP can end the chance to roll back. This extension finds out when that would lose data for
/// good, and reports it as a ``ReleaseEffect`` that the user must accept first. It also tells whether a release's
/// missing inactive versions are about to be built again.
extension Catalog {
    /// The names of the relations whose loss a rollback of this release would undo, and nothing else could.
    package func undoableLosses(of release: Release) -> [String] {
        guard release.state == .switched, release.isKept, release.keep > 0 else { return [] }
        func isGone(_ member: Release.Member) -> Bool { member.new?.id.map { self[$0] == nil } == true }
        // If a relation that the release changed is gone, the release is about to end anyway. That happens when the
        // next statement of its transaction has changed the same table.
        guard !release.members.contains(where: { $0.change != .follows && isGone($0) }) else { return [] }
        let withoutHistory: [String] = release.losses(in: self)
        let accepted: [String] = (release.terms?.accepted ?? []).filter { id in
            ["rows:", "drop:", "values:"].contains(where: id.hasPrefix)
        }
        return release.members.filter { member in
            // A view that was dropped later has lost nothing by this release.
            guard let old: Relation = member.old?.id.flatMap({ self[$0] }), member.change != .renamed, !isGone(member)
            else { return false }
            // All rows of a table without a key are in the log.
            let hasRowsWithoutRecords: Bool = old.cut != nil && !old.key.isEmpty
            return withoutHistory.contains(member.name)
                || hasRowsWithoutRecords && accepted.contains(where: member.isSubject)
        }.map(\.name)
    }

    /// The effects on the other releases that could no longer undo their losses, once this one is switched or rolled
    /// back.
    package func endedUndos(by release: Release) -> [ReleaseEffect] {
        // A release that only recomputes views, after a correction of records or for a replay, asks separately for
        // consent to lose rows of deleted records.
        guard !release.onlyRebuilds else { return [] }
        return rivals(of: release).compactMap { endOfUndo(of: $0, losing: undoableLosses(of: $0)) }
    }

    /// Returns the effects on the releases that could no longer undo their losses once these relations are dropped. A
    /// release ends when one of the relations that it has changed is dropped.
    package func endedUndos(byDropping ids: Set<RelationID>) -> [ReleaseEffect] {
        releases.kept.compactMap { release in
            let dropped: [Release.Member] = release.members.filter { $0.new?.id.map(ids.contains) == true }
            guard dropped.contains(where: { $0.change != .follows }) else { return nil }
            let names: [String] = dropped.map(\.name)
            return endOfUndo(of: release, losing: undoableLosses(of: release).filter { !names.contains($0) })
        }
    }

    private func endOfUndo(of release: Release, losing names: [String]) -> ReleaseEffect? {
        guard !names.isEmpty else { return nil }
        let number: Int = release.number
        let list: String = names.map { "\"\($0)\"" }.joined(separator: ", ")
        return ReleaseEffect(
            "release:\(number)",
            "release \(number) can no longer be rolled back, so the data that it has removed from \(list) is gone for good. "
                + "ROLLBACK RELEASE \(number) brings the data back now, and FINISH RELEASE \(number) gives it up",
            .blocked)
    }

    /// Whether the other version of a release is missing only until its workflow takes the next steps.
    package func isSoonRebuilt(_ release: Release) -> Bool {
        // The rebuilt version must include what running corrections and erasures are about to do. An erasure with a
        // note may take days.
        release.isKept && release.isOutdated && !releases.erasures.contains { $0.head.note == nil }
            && !releases.jobs.contains { $0.isRunning && $0.overlaps(.release(release), self) }
    }
}

extension Release {
    /// The old versions that have rows of deleted records which the new ones lack. `catalog` must have both.
    package func losses(in catalog: Catalog) -> [String] {
        members.filter { member in
            guard let old: Relation = member.old?.id.flatMap({ catalog[$0] }), old.hasShards else { return false }
            let new: Relation? = member.new?.id.flatMap { catalog[$0] }
            // A view over other views has all their rows, even if it reads their tables to find the rows that have
            // failed.
            if let new, new.schema == nil, catalog.state.since(new) ?? .min <= old.since ?? .min { return false }
            let since: Int64? = if let new { new.since } else { old.cut?.time ?? catalog.state.since(old) }
            return since ?? .min > old.since ?? .min
        }.map(\.name)
    }
}

extension Release.Member {
    /// Whether the id of an effect, such as `drop:orders.email`, names this relation or one of its columns.
    package func isSubject(of id: String) -> Bool {
        let subject: Substring = id.drop { $0 != ":" }.dropFirst()
        return subject == name || subject.hasPrefix(name + ".")
    }
}
