package import Dataflow

// When a user deploys a change of the pipeline's SQL (a *release*), a changed view need not be computed again from the
// whole log. The user can choose to change it *from now on*: earlier records keep the old query's results, and only
// later records get the new query. The position in the log that separates them is called a *start*.
//
// This file has what the compiler is told about such a view: where the start lies (`StartPoint`), what the user has
// chosen (`StartTerms`), and the plan that combines the old and the new queries (`StartOrder`).

/// The position in the log from which the new views of a release apply, if the user has chosen `from-now`. Earlier
/// records keep the logic of the previous versions.
package struct StartPoint: Sendable {
    /// The start offsets of each topic that these views read.
    package let offsets: [StartOffsets]
    /// The time of the start, in microseconds since 1970.
    package let time: Int64

    package init(offsets: [StartOffsets], time: Int64) {
        self.offsets = offsets
        self.time = time
    }

    /// The id by which a user chooses a start for the view of this name.
    package static func id(forView name: String) -> String { "from-now:\(name)" }
}

/// What a release says about the starts of one view.
package struct StartTerms: Sendable {
    /// The starts that the view already has.
    package var kept: [ViewStart]
    /// Whether the view's own definition stays the same, so that it gets a new version only because its inputs do, or
    /// because it is computed again.
    package var keepsDefinition: Bool = false
    /// Whether its user has accepted that it loses history.
    package var mayForget: Bool = false
    /// Whether its user has chosen a new start.
    package var beginsNow: Bool = false
    /// The position of a new start. nil while the release is only planned.
    package var point: StartPoint?
    package var release: Int = 0

    /// Whether the new version may take the state of the old one, and need not compute its rows again.
    package var takesState: Bool = false

    package init(kept: [ViewStart]) { self.kept = kept }
}

/// The plan that is compiled for a view with starts, instead of the plan of the view's statement. It covers all
/// versions of the query.
// SAFETY: a plan is a value, and nothing in it is a class.
struct StartOrder: @unchecked Sendable {
    /// One plan for each run of versions that could be merged. The view has the rows of all these plans.
    var parts: [Plan]
    /// Whether joins must keep both their sides, as those of the former version do.
    var joinsPlainly: Bool

    /// Adds the operators that compute the view's rows, with the view's options applied.
    func rows(_ options: inout ViewOptions, _ lowering: Lowering) throws(Failure) -> Lowered {
        var lowered: [Lowered] = []
        var holds: Set<FailureHold?> = []
        for part in parts {
            let rows: Lowered = try options.knownRows(of: part, lowering)
            lowered.append(try options.shown(rows, by: rows.bestKey ?? [], lowering))
            holds.insert(options.failureHold)
        }
        guard holds.count == 1 else { throw .noStart("a failed row would hold back only one of its versions") }
        return parts.count == 1 ? lowered[0] : lowering.union(lowered)
    }
}
