internal import Coordination
internal import Dataflow
internal import SQL
package import Session

// Statements such as `REPLAY` and `REPLAN`, and corrections of a table's records, need views computed again while
// queries go on. They use the same mechanism as a deployed change of the SQL: a "release", which builds new versions of
// the views beside the running ones, and then switches to them. This file lets such a statement run a release and wait
// for its end.

extension Action.Context {
    package var releaser: Releaser { Releaser(backend) }

    /// Releases new versions that are computed from the log. Returns notes on how that affects other releases.
    func rebuild(_ draft: ReleaseDraft) async throws(SessionError) -> [String] {
        let (own, notes): (Release?, [String]) = try await releaser.runWithNotes(draft)
        guard let own else { throw SessionError.changedMeanwhile("what it builds") }
        // Wait until competing releases have their versions again, so that the client's next statement finds these.
        let watch: EventWatch = services.watch(of: .catalog)
        while case let catalog = await services.catalog().0,
            catalog.rivals(of: own).contains(where: {
                $0.isOutdated && catalog.releases[own.number]?.isKept == true
                    || ReleaseWorkflow.isDue(toRebuild: $0, in: catalog)
            })
        {
            guard await watch.next() else { break }
        }
        return notes
    }
}
