internal import Dataflow

/// An optimiser rule for a join such as `ON a.x = b.x OR a.y = b.y`. That condition has no single key, so the join
/// would compare every pair of rows. The rule replaces it by one keyed join for each alternative of the `OR`, and
/// unites their results.
///
/// To avoid duplicates, a pair comes only from the first alternative that is true for it. A left row counts as having
/// no partner if none of the joins finds one.
enum AlternativeJoin {
    /// The most alternatives that are allowed, because the join of each one stores both sides again.
    private static let alternativesMax = 8

    /// Returns the rewritten join, or nil if its condition has no such `OR`.
    static func apply(_ left: Plan, _ right: Plan, _ join: Plan.Join) -> Plan? {
        var others = join.condition?.conjuncts ?? []
        let hasKey = { (condition: Expression) in
            var sides = JoinSides(left: left, right: right)
            return condition.conjuncts.contains { sides.add($0) }
        }
        guard
            let place = others.firstIndex(where: { condition in
                guard case .or(let alternatives) = condition else { return false }
                return alternatives.count <= alternativesMax && alternatives.allSatisfy(hasKey)
            }), case .or(let alternatives) = others.remove(at: place)
        else { return nil }

        func joined(_ side: Plan, _ kind: OperatorKind.Join.Kind, _ conditions: [Expression]) -> Plan {
            var sides = JoinSides(left: side, right: right)
            let rest = conditions.filter { !sides.add($0) }
            return sides.joined(side, right, Plan.Join(kind: kind, location: join.location), where: rest)
        }
        func pairs() -> Plan {
            .unionAll(
                alternatives.indices.map { index in
                    let earlier = alternatives[..<index].map { alternative in
                        Expression.not(
                            .coalesce([alternative, .literal(.boolean(false), type: .boolean)], type: .boolean))
                    }
                    return joined(left, .inner, others + alternatives[index].conjuncts + earlier)
                })
        }
        /// The left rows without a partner in the first `count` alternatives.
        func alone(_ count: Int) -> Plan {
            alternatives[..<count].reduce(left) { joined($0, .anti, others + $1.conjuncts) }
        }
        let all = alternatives.count
        switch join.kind {
        case .inner: return pairs()
        case .anti: return alone(all)
        case .semi:
            return .unionAll(
                alternatives.indices.map { joined(alone($0), .semi, others + alternatives[$0].conjuncts) })
        case .left:
            let missing = right.types.map { Expression.literal(.null, type: $0) }
            return .unionAll([pairs(), .project(alone(all), left.columns + missing)])
        case .full: return nil
        }
    }
}
