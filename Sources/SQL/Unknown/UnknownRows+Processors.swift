internal import Dataflow

/// A *processor* is a user's function that keeps a state for each key, and MATCH_RECOGNIZE runs in the same way. If a
/// row fails, as by a division by zero, in or before such a step, the state of the row's key can no longer be trusted.
/// So the step should give no more rows for that key, instead of wrong ones.
///
/// This part of ``UnknownRows`` rewrites a view's plan accordingly. It tells each processor to stop a key at its first
/// failure, and feeds it the rows that have failed in earlier steps, flagged by an extra boolean column (the *mark*).
extension UnknownRows {
    /// The same plan, in which each processor stops a key at its first failure.
    func stoppingFailedKeys(_ plan: Plan) -> Plan {
        let result: Plan = plan.with(inputs: plan.inputs.map(stoppingFailedKeys))
        guard case .analytic(let input, .process(var process)) = result else { return result }
        process.stopsFailedKeys = true
        return .analytic(input, .process(process))
    }

    /// A processor that also gets the rows that have failed before it, with a mark.
    ///
    /// - Parameter result: the processor over its guarded input.
    func markedProcessor(_ result: Plan, of input: Plan, _ process: OperatorKind.Process) throws(Failure) -> Plan {
        let place: [Int] = process.partitionBy + [process.time]
        let failed: [Part] = try parts(of: input).failed(knowing: place)
        let placed: [Part] = failed.filter { $0.known.isSuperset(of: place) }
        let rows: Plan? = try marked(result.inputs[0], with: placed, keepingTime: process.time)
        if !isForeign, failed.count > (rows == nil ? 0 : placed.count) { findings.passesOverFailures = true }
        guard let rows else { return result }
        var own: OperatorKind.Process = process
        own.failedMark = input.types.count
        return .selecting(.analytic(rows, .process(own)), (0...result.types.count).filter { $0 != own.failedMark })
    }
}
