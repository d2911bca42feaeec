package import Dataflow

// A `REPLAN` statement replaces a view with a new version that has another query plan, but the same rows. A client that
// subscribes to the view's changes can then simply continue with the new version. `Subscriptions` asks here whether
// that is the case, and the answer comes from the catalog's list of releases (deployed changes of the pipeline).

extension CatalogState {
    /// Whether only `REPLAN` releases have led from `old` to `new`. Both versions then have the same rows at all times.
    package func isReplanned(_ old: RelationID, as new: RelationID) -> Bool {
        var successor: RelationID = old
        for release in releases.all where release.state == .switched && release.keep == 0 {
            guard release.source.hasPrefix("REPLAN ") else { continue }
            successor = release.members.first { $0.old?.id == successor }?.new?.id ?? successor
        }
        return successor == new
    }
}
