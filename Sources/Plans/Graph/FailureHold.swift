/// A row can fail in a view, for example by a division by zero. It is then set aside as a *dead letter*, and normally
/// only the results that it could have changed are hidden. But sometimes the planner cannot tell which results those
/// are. It then gives the view or sink a `FailureHold`, which withholds (*holds*) the whole output while such dead
/// letters exist. The cases say which dead letters have this effect.
///
/// The dead letters of the relation itself count, and so do those of the materialized views that it reads. See
/// `docs/decisions/0117-failed-rows.md`.
package enum FailureHold: String, Hashable, Sendable, Codable {
    /// Only the dead letters of aggregates that overflow, and of window calls, hold the relation.
    case results
    /// Every dead letter holds the relation.
    case all
}

extension [FailureHold?] {
    /// The hold that covers the dead letters of all of these. nil if there is none.
    package var widest: FailureHold? { contains(.all) ? .all : contains(.results) ? .results : nil }
}

extension OperatorKind {
    /// Which dead letters hold a view or a sink as a whole, or nil if none do.
    package var failureHold: FailureHold? {
        switch self {
        case .view(let view): view.failureHold
        case .sink(let sink): sink.failureHold
        default: nil
        }
    }
}
