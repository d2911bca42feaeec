internal import Dataflow

/// Handles failed rows for processors and patterns, which keep a state for each key. After a row of a key has failed,
/// the key's state is unknown. So the processor gives no more rows for that key, instead of wrong ones.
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
