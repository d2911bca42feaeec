internal import Dataflow
internal import SQL

// An edited view is normally computed again from all records. A user can instead ask for a change "from now on": the
// view keeps its rows, and its new definition applies only to the records after a point in the log, which is called a
// "start". These helpers serve the planning of a release (a deployed change of the pipeline's SQL). They tell the
// compiler whether a view gets a start, describe that start to the user, and list the views that get one.

extension ReleaseDraft {
    func startTerms(for item: ReleaseChanges.Item, in release: Release) -> StartTerms {
        let accepted: [String] = release.terms?.accepted ?? []
        let formerStarts: [ViewStart]? = item.statement?.starts
        var terms = StartTerms(kept: formerStarts ?? item.old?.starts ?? [])
        terms.keepsDefinition = formerStarts != nil || item.change == .follows || item.change == .rebuilt
        terms.takesState = rebuilt.isEmpty
        terms.mayForget = acceptsLoss || accepted.contains("history:\(item.name.text)")
        terms.beginsNow = formerStarts == nil && accepted.contains(StartPoint.id(forView: item.name.text))
        terms.point = startPoint
        terms.release = release.number
        return terms
    }
}

extension Relation {
    /// The effect of the start that a release gives this view. nil if it gives none.
    func startEffect(of release: Release) -> ReleaseEffect? {
        guard let start: ViewStart = starts?.last, start.release == release.number else { return nil }
        let text: String = "\"\(name)\" keeps its rows, and its new definition applies only to later records."
        return ReleaseEffect(StartPoint.id(forView: name), ([text] + start.notes).joined(separator: " "), .accepted)
    }
}

extension ReleasePlan {
    /// The versions that get a new start, or that take their state at one point of the log.
    var startingViews: [Version] {
        versions.filter {
            $0.new.relation.starts?.last?.release == release.number || $0.new.relation.inheritance?.limits != nil
        }
    }
}
