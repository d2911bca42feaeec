internal import Dataflow

// A processor is a user's function, from a plug-in, that keeps state for each key and takes that key's rows in the
// order of time. MATCH_RECOGNIZE runs on the same operator. This file creates the operator for both. In a materialized
// view, it demands input rows that never change and have an event time, since rows are held back until the watermark
// shows that no earlier row can come. The file also fixes the order of rows that have the same time, so that the result
// is repeatable.

extension Lowering {
    /// In a view, a processor follows the watermark of its time column.
    func process(_ unplaced: Lowered, _ written: OperatorKind.Process) throws(Failure) -> Lowered {
        var process: OperatorKind.Process = written
        let input: Lowered = placed(unplaced, by: process.partitionBy)
        let (time, key): (String, String) = (
            input.names[process.time], process.partitionBy.map { input.names[$0] }.joined(separator: ", ")
        )
        let name: String =
            process.pattern == nil ? "processor \(PluginSignature.titles([process.key]))" : "MATCH_RECOGNIZE"
        var title: String =
            "\(name.prefix(1).uppercased())\(name.dropFirst())\(key.isEmpty ? "" : " per (\(key))") by \(time)"
        var (inputs, times): ([OperatorID], [EventTimeColumn]) = ([input.id], [])
        if mode == .maintained {
            guard input.isAppendOnly else {
                throw Failure(
                    .invalidTableDefinition, "\(name) needs rows that never change", at: nil,
                    hint: "Give it a table without a primary key, or windows with EMIT ON WINDOW CLOSE.")
            }
            guard let proof: EventTimeColumn = input.eventTime(process.time) else {
                throw Failure(
                    .invalidTableDefinition, "\(name) needs an event time, and \(time) is none",
                    at: nil,
                    hint: "Create the table WITH (event_time = '…', lateness = '…'), and pass that column as it is.")
            }
            (process.delay, times) = (proof.offset, [proof])
            inputs.append(watermark(of: Set(proof.sources).sorted()))
            title += "; rows wait for the watermark, state kept"
        }
        let types: [DataType] = Analytic.process(process).types(input.types)
        let names: [String] =
            PluginRegistry.entry(key: process.key)?.signature.results.map { $0.name ?? "value" }
            ?? process.types.map { _ in "value" }
        let kept: [Int] = process.partitionBy + [process.time]
        return Lowered(
            id: node(.process(process), inputs, types, title), types: types, names: input.names + ["number"] + names,
            isNullable: types.indices.map { !kept.contains($0) || input.isNullable[$0] },
            placement: input.moved { process.partitionBy.contains($0) ? $0 : nil }.placement, isAppendOnly: true,
            eventTimes: times, keys: [])
    }
}

extension ArrivalOrder {
    /// Orders a processor's input and output. It takes rows of the same time in the order in which they came. Its
    /// results are ordered by time, by key, and then as it gave them.
    func process(_ input: Plan, _ process: OperatorKind.Process) -> Ordered {
        let rows: Ordered = ordered(input)
        guard case .process(var moved) = Analytic.process(process).mappingColumns({ rows.place[$0] }) else {
            preconditionFailure("a processor stays one")
        }
        moved.tieBy = Self.completed(moved.tieBy, rows, moved.partitionBy + [moved.time])
        let (plan, width): (Plan, Int) = (.analytic(rows.plan, .process(moved)), rows.plan.types.count)
        return Ordered(
            plan: plan, place: rows.place + (width..<plan.types.count),
            keys: ([moved.time] + moved.partitionBy + [width]).map(Self.ascending), isByValue: false)
    }
}
