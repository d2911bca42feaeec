package import Dataflow

// Recognises two versions of a view that differ only in their query plan, so that one can stand in for the other.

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
