internal import Dataflow

/// A join of two streams stores the rows of both sides, and would grow for ever. But with a condition such as `b.at
/// BETWEEN a.at AND a.at + INTERVAL '1 hour'`, an old row can find no more partners, and can be deleted.
///
/// ``Lowering`` asks this type for three things: the watermark at which each side's rows can be deleted (an
/// ``Expiry``), the time after which the joined rows no longer change, and an explanation for the user when a condition
/// on times does not allow deleting rows.
enum IntervalJoin {
    /// Returns when the rows of each side can be deleted. If a partner's time must be at most a row's own time plus
    /// some distance, the row can go once the other side no longer changes up to that sum.
    static func expiries(_ condition: Expression?, _ left: Lowered, _ right: Lowered) -> (left: Expiry?, right: Expiry?)
    {
        let width: Int = left.types.count
        func eventTime(_ column: Int) -> EventTimeColumn? {
            column < width ? left.eventTime(column) : right.eventTime(column - width)
        }
        var found: (left: Expiry?, right: Expiry?)
        for conjunct in condition?.conjuncts ?? [] {
            // A join for failed rows must free its state as early as the join that it stands beside.
            let bounds: [TimeBound] = TimeBound.all(in: conjunct.withoutMayHold)
            // The errors of this condition count also for pairs that only later bounds rule out.
            if bounds.isEmpty, conjunct.mayFail { break }
            for bound in bounds {
                let isLeftLater: Bool = bound.later < width
                guard isLeftLater != (bound.earlier < width), eventTime(bound.later) != nil,
                    let proof: EventTimeColumn = eventTime(bound.earlier), abs(proof.offset) < 1 << 61
                else { continue }
                let expiry = Expiry(
                    column: bound.later - (isLeftLater ? 0 : width), offset: proof.offset + bound.distance,
                    sources: proof.sources)
                if isLeftLater { found.left = found.left ?? expiry } else { found.right = found.right ?? expiry }
            }
        }
        return found
    }

    /// Returns why the join must keep its rows, for a notice. nil unless the condition compares the event times of both
    /// sides, and yet the rows of one side are never deleted.
    static func whyRowsStay(_ join: Plan.Join, _ left: Lowered, _ right: Lowered) -> String? {
        let times: [Set<Int>] = [
            Set(left.eventTimes.map(\.column)), Set(right.eventTimes.map { $0.column + left.types.count }),
        ]
        let comparisons: [Expression] = (join.condition?.conjuncts ?? []).filter { own in
            times.allSatisfy { !$0.isDisjoint(with: own.columns) }
        }
        func endsBoth(_ condition: Expression?) -> Bool {
            let found: (left: Expiry?, right: Expiry?) = expiries(condition, left, right)
            return found.left != nil && found.right != nil
        }
        let isByWindow: Bool = zip(join.leftKeys, join.rightKeys).contains {
            left.proof(of: $0) != nil && right.proof(of: $1) != nil
        }
        guard !comparisons.isEmpty, !isByWindow, !endsBoth(join.condition) else { return nil }
        return endsBoth(Plan.conjunction(comparisons.filter { !TimeBound.all(in: $0).isEmpty }))
            ? "a condition that may fail comes before the limits on its times. Write those first"
            : "its condition has no plain limit on the times in both directions, such as b.at BETWEEN a.at AND a.at + INTERVAL '1 hour'"
    }

    /// Returns the guarantee of when joined rows stop changing, in terms of one side's time column. A joined row can
    /// change as long as that side's row can, and until that row expires.
    ///
    /// - Parameter start: the index of that side's first column in the joined rows.
    static func eventTime(of side: Lowered, until expiry: Expiry?, start: Int) -> EventTimeColumn? {
        guard let expiry, var proof: EventTimeColumn = side.eventTime(expiry.column) else { return nil }
        proof.column += start
        return proof.joined(with: EventTimeColumn(column: 0, offset: expiry.offset, sources: expiry.sources))
    }
}
