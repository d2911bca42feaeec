internal import Dataflow

// A row-level security policy may grant access for a limited time, as with `now() < expires_at`. In a transaction,
// `now()` stands still. If it also did so in policies, a client could keep a transaction open to go on reading new rows
// after its access has expired. So a policy's `now()` is compiled as a distinct expression, and this file replaces that
// expression in a statement's plan with a time that the caller gives.

extension Expression {
    /// `now()` as a policy reads it. Unless ``BoundStatement/withPolicies(at:)`` replaces it, it is the statement's
    /// `now()`.
    static let nowInPolicy: Expression = .call("now()", [.literal(.boolean(true), type: .boolean)], type: .timestamptz)

    fileprivate func withPolicies(at time: Int64) -> Expression {
        rewriting { $0 == .nowInPolicy ? .literal(.timestamptz(time), type: .timestamptz) : nil }
    }
}

extension QueryPlan {
    fileprivate func withPolicies(at time: Int64) -> QueryPlan {
        guard readsClock else { return self }
        var plan: QueryPlan = self
        for place in graph.nodes.indices {
            plan.graph.nodes[place].kind = graph.nodes[place].kind.mapping { $0.withPolicies(at: time) }
        }
        plan.recursions = recursions?.map {
            Recursion(
                name: $0.name, base: $0.base.withPolicies(at: time), step: $0.step.withPolicies(at: time),
                isDistinct: $0.isDistinct)
        }
        return plan
    }
}

extension BoundStatement {
    /// The statement with the time that its policies read, in microseconds since 1970.
    package func withPolicies(at time: Int64) -> BoundStatement {
        switch self {
        case .query(let plan, let relations): .query(plan.withPolicies(at: time), relations: relations)
        case .write(let plan):
            .write(plan.mapping(expressions: { $0.withPolicies(at: time) }, plans: { $0.withPolicies(at: time) }))
        default: self
        }
    }
}
