internal import Dataflow

/// An optimiser rule that decides which reusable parts of a query, such as its `WITH` queries, stay separate. They
/// arrive wrapped in `Plan.shared`, which other rules do not optimise across. The wrapper stays if the part is used
/// several times and keeps state, as a join does, so that this state is computed and stored once. It also stays if it
/// is a fence, which keeps outer conditions away from hidden rows. All other parts are merged into the query.
enum SharedPlans {
    static func apply(_ plan: Plan) -> Plan {
        var counts: [Plan: Int] = [:]
        count(plan, &counts)
        return counts.isEmpty ? plan : unwrapped(plan, counts)
    }

    private static func count(_ plan: Plan, _ counts: inout [Plan: Int]) {
        if case .shared(let input, _) = plan {
            counts[input, default: 0] += 1
            // A shared plan's contents count only once, however often it is used.
            if counts[input] ?? 0 > 1 { return }
        }
        for input in plan.inputs { count(input, &counts) }
    }

    private static func unwrapped(_ plan: Plan, _ counts: [Plan: Int]) -> Plan {
        let rebuilt = plan.with(inputs: plan.inputs.map { unwrapped($0, counts) })
        guard case .shared(let input, false) = rebuilt, case .shared(let original, _) = plan else { return rebuilt }
        return counts[original] ?? 0 > 1 && input.keepsState ? rebuilt : input
    }
}

extension Plan {
    /// Whether one of its operators keeps rows.
    var keepsState: Bool {
        switch self {
        case .leaf, .values: false
        // A volatile value, such as a random number, must be computed only once.
        case _ where expressions.contains(where: \.isVolatile): true
        case .filter, .project, .unionAll, .repeated, .shared: inputs.contains(where: \.keepsState)
        case .analytic(let input, .expand): input.keepsState
        case .cross, .join, .asOf, .aggregate, .rowNumber, .topN, .analytic: true
        }
    }
}
