internal import Coordination
internal import Dataflow
internal import SQL

// Warns when a release (a deployed change of the pipeline's SQL) would make a view unreadable, because the view's owner
// lacks the right to read an input that the view gains.
//
// That can surprise users with a view that has changed "from now on", so that its new definition applies only to later
// records. If such a view reads another materialized view, it may compute that view's rows itself, and so reads the
// other view's tables although its own SQL does not name them.

extension ReleaseExchange {
    /// Returns an effect for each such view whose owner may read all its inputs before this change, but not after it.
    ///
    /// The view may keep a copy of a materialized view, and then reads that view's inputs itself. Its statement does
    /// not name these inputs, so neither an administrator nor the copied view's owner would expect it to become
    /// unreadable.
    func unreadableViews(under policy: Policy, changingRights changes: [AccessOperation]) -> [ReleaseEffect] {
        let versions: [(old: Relation, new: Relation)] = release.members.compactMap { member in
            let (leaving, coming): (Release.Version?, Release.Version?) = release.sides(of: member)
            guard let new: Relation = coming?.id.flatMap({ catalog[$0] }), new.starts != nil, new.owner != nil,
                let old: Relation = leaving?.id.flatMap({ before[$0] })
            else { return nil }
            return (old, new)
        }
        guard !versions.isEmpty else { return [] }
        var access: Access = policy.access
        access.follow(operations, before.state)
        // The switch itself refuses changes of rights that do not apply.
        do { try access.apply(changes, catalog.state, time: 0) } catch { return [] }
        let next: Policy = policy.with(access, catalog.state)
        return versions.compactMap { old, new in
            guard policy.rights(ofOwnerOf: old)?.refusal(of: .read(old.id), in: before) == nil,
                let owner: Rights = next.rights(ofOwnerOf: new),
                let lack: String = catalog.state.inputs(of: new).compactMap({ owner.refusal(of: .read($0)) }).first
            else { return nil }
            return ReleaseEffect(
                "unreadable:\(new.name)",
                "the owner and the readers of \"\(new.name)\" could no longer read it, because \(lack). "
                    + "A view that has changed from now on also needs the inputs of the materialized views that it reads. "
                    + "Grant that right first", .blocked)
        }
    }
}
