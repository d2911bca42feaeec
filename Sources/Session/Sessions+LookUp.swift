package import Coordination
package import Dataflow
package import Log

// Answers the look-up of a view's row by its key directly from the node, so that such a frequent read needs no session
// and no compiling.

extension Sessions {
    /// Answers a look-up without a session. Returns nil if it must be run as a query.
    package func find(_ lookUp: LookUp, after: Frontier, rights: Rights?) async -> StatementResult? {
        let began = ContinuousClock.now
        guard let found = await runtime.find(lookUp, after: after, rights: rights) else { return nil }
        var result = StatementResult(.rows(Rows(found.result), of: .select))
        (result.epoch, result.frontier) = (found.epoch, found.frontier)
        result.limit(to: rights, reading: [found.view])
        queries.measured(QueryMeasure(time: .now - began, stateBytes: 0))
        return result
    }
}
