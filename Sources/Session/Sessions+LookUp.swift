internal import Coordination
package import Dataflow
package import Log

extension Sessions {
    /// Answers a look-up without a session. nil if it must be asked as a query.
    package func find(_ lookUp: LookUp, after: Frontier) async -> StatementResult? {
        let began = ContinuousClock.now
        guard let found = await platform.find(lookUp, after: after) else { return nil }
        var result = StatementResult(.rows(Rows(found.result), of: .select))
        (result.epoch, result.frontier) = (found.epoch, found.frontier)
        queries.measured(QueryMeasure(time: .now - began, stateBytes: 0))
        return result
    }
}
