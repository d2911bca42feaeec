internal import Actors
internal import Dataflow
internal import Log

/// A row on which a view's computation fails, as by a division by zero, is set aside as a dead letter. For some query
/// plans, nothing tells which results that row would have changed, so any row of the view may be wrong. The view is
/// then *held*: queries get no rows from it and its sinks wait, until the dead letters are gone. A ``FailureRule``
/// names such a view or sink, and this type begins and ends the holds for the ``Pipeline``.
///
/// With each step of the pipeline (epoch), the workers report which of the watched relations have dead letters, so no
/// epoch with such a row is ever shown. A hold follows from the dead letters alone. So nothing is recorded, and a
/// recovery finds the same holds.
struct FailureHolds: Sendable {
    private(set) var holds: [ViewHold] = []
    /// The relations whose dead letters the workers must report. nil if there are none.
    private(set) var watched: Set<RelationID>?
    private var rules: [FailureRule] = []
    private var catalogVersion: Int64?
    /// Whether the catalog has changed since the last review.
    private var isOutdated: Bool = false
    /// Whether a hold has lost its dead letters, and lasts only until names have switched.
    private var awaitsSwitch: Bool = false

    mutating func read(_ controlState: ControlState) {
        guard exchange(&catalogVersion, with: controlState.catalogVersion) != controlState.catalogVersion else {
            return
        }
        rules = controlState.catalog.failureRules
        watched = rules.isEmpty ? nil : Set(rules.flatMap(\.sources))
        isOutdated = !holds.isEmpty
    }

    /// Whether the holds need an epoch, to be reviewed.
    mutating func isDue(isSwitching: Bool, _ controlState: ControlState) -> Bool {
        read(controlState)
        return isOutdated || awaitsSwitch && !isSwitching
    }

    /// An epoch is committed. Returns the holds from now on.
    mutating func review(
        _ reports: [StepReport], _ dataflow: MainDataflow, isSwitching: Bool, _ controlState: ControlState
    )
        -> [ViewHold]
    {
        read(controlState)
        let letters: HoldingLetters = reports.reduce(into: [:]) { all, report in
            all.merge(report.holdingLetters ?? [:]) { $0.union($1) }
        }
        guard !letters.isEmpty || !holds.isEmpty else { return [] }
        var next: [ViewHold] = []
        for rule in rules {
            let known: ViewHold? = holds.first { $0.ruleOwner == rule.relation }
            // A view that was set aside reports nothing, but its last rows can still be read.
            guard
                let cause: RelationID = rule.cause(letters)
                    ?? (dataflow.isCommitted(rule.relation) ? nil : known?.cause)
            else { continue }
            let behind: Set<RelationID> =
                (isOutdated ? nil : known?.behind) ?? controlState.catalog.relations(heldBy: rule)
            next.append(
                ViewHold(
                    cause: cause, since: known?.since ?? .init(dataflow.committed),
                    behind: behind, isKept: false, ruleOwner: rule.relation))
        }
        // Until the names have switched, readers and sinks still have the rows of the former versions.
        let former: [ViewHold] = isSwitching ? holds.filter { !next.contains($0) } : []
        holds = next + former
        awaitsSwitch = !former.isEmpty
        isOutdated = false
        return holds
    }
}
