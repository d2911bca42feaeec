package import Dataflow

extension CatalogState {
    /// Whether only new plans have led from one version to the other. Then both have the same rows at all times.
    package func isReplanned(_ old: RelationID, as new: RelationID) -> Bool {
        var successor: RelationID = old
        for release in releases.all where release.state == .switched && release.keep == 0 {
            guard release.source.hasPrefix("REPLAN ") else { continue }
            successor = release.members.first { $0.old?.id == successor }?.new?.id ?? successor
        }
        return successor == new
    }
}
