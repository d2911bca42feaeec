/// The operator for set-returning functions, such as `unnest`, which turn each input row into any number of rows. These
/// rows get the input row's *weight*, which is +1 for an insertion and −1 for a retraction. If a function fails on a
/// row, the row goes to the operator's errors instead.
///
/// The operator also copies rows into overlapping time windows. If the plan allows that (`panes`), rows that fall into
/// the same windows are first combined, so that fewer copies are made.
final class ExpandOperator: Operator {
    private let spec: OperatorKind.Expand
    private let calls: [Call]
    private var partial: PartialRows = PartialRows()
    /// An empty array that keeps its capacity for the next batch.
    private var spareResults: [TableFunction.Rows] = []
    /// How many input rows are expanded at once. It begins at one, because a single row may give a million rows, and it
    /// grows while the output stays small.
    private var step = 1
    private let combiner: Combiner?
    /// How many batches to pass on without combining, since it has not been worth it.
    private var skipped = 0

    /// If combining does not shrink a batch by the factor `combinedShareMin`, the next `skippedMax` batches are not
    /// combined.
    private static let (combinedShareMin, skippedMax) = (2, 32)

    private struct Call {
        let function: TableFunction
        let arguments: [CompiledExpression]
    }

    init(_ spec: OperatorKind.Expand, types: [DataType]) throws(GraphError) {
        self.spec = spec
        combiner = spec.panes.map { Combiner($0.combine, types: types) }
        var calls: [Call] = []
        for call in spec.functions {
            guard let function = TableFunctionRegistry.function(key: call.key) else {
                throw GraphError("the graph calls \(call.key), which this build does not have")
            }
            var arguments: [CompiledExpression] = []
            for argument in call.arguments { arguments.append(try CompiledExpression(argument)) }
            calls.append(Call(function: function, arguments: arguments))
        }
        self.calls = calls
    }

    override var needsFlush: Bool { false }

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {
        guard let panes = spec.panes, let combiner else { return expandAll(delta, emit) }
        guard skipped == 0 else {
            skipped -= 1
            return expandAll(delta, emit)
        }
        var floored = delta
        floored.columns[panes.time] = Self.floored(delta.columns[panes.time], panes.step)
        let parts = combiner.combinedAll(floored)
        if parts.reduce(0, { $0 + $1.count }) * Self.combinedShareMin > delta.count { skipped = Self.skippedMax }
        for part in parts { expandAll(part, emit) }
    }

    private static func floored(_ times: Column, _ step: Int64) -> Column {
        times.withValues(as: Int64.self) { values in
            Column(type: times.type, count: times.count, validity: times.validity) {
                (out: UnsafeMutableBufferPointer<Int64>) in
                for row in 0..<times.count {
                    let isFinite = Calendar.isFinite(values[row])
                    out[row] = isFinite ? TimeFields.floorToMultiple(values[row], step) : values[row]
                }
            }
        }
    }

    private func expandAll(_ delta: Delta, _ emit: (Delta) -> Void) {
        var start = 0
        while start < delta.count, stop?.endsWork() != true {
            let count = min(step, delta.count - start)
            let made = expand(count == delta.count ? delta : delta.neighbours(start..<start + count), emit)
            start += count
            // Keeps output batches near the usual size, however many rows each input row gives.
            if made > 2 * Delta.rowsMax, step > 1 { step = max(step / 2, 1) }
            if made < Delta.rowsMax / 2, step < Delta.rowsMax { step *= 2 }
        }
    }

    /// Emits the rows of a batch; returns their number.
    private func expand(_ delta: Delta, _ emit: (Delta) -> Void) -> Int {
        var failures: [RowError] = []
        var results: [TableFunction.Rows] = exchange(&spareResults, with: [])
        defer {
            results.removeAll(keepingCapacity: true)
            spareResults = results
        }
        for call in calls {
            let arguments: [Column] = Column.list(call.arguments.count, rows: delta.count) {
                call.arguments[$0].evaluate(delta.columns, count: delta.count, errors: &failures)
            }
            var validity: Validity?
            for argument in arguments { validity = Validity.and(validity, argument.validity) }
            results.append(call.function.kernel(arguments, delta.count, validity, &failures))
        }
        var failed = [Bool](repeating: false, count: failures.isEmpty ? 0 : delta.count)
        var first: [RowError] = []
        for failure in failures.sorted(by: { $0.row < $1.row }) where !failed[failure.row] {
            failed[failure.row] = true
            first.append(failure)
        }
        if spec.failedRows == .only { return emitAlone(first, of: delta, results, emit) }
        if spec.failedRows == nil { report(first, of: delta) }
        if results.count == 1, failed.isEmpty, !spec.keepsEmpty, !spec.hasOrdinality {
            // The function's rows are the output as they are.
            return copy(delta, to: results[0].inputs, beside: results[0].columns, emit)
        }
        let plan = arrange(results, delta.count, failed)
        guard !plan.inputs.isEmpty else { return 0 }
        var made: [Column] = zip(results, plan.places).flatMap { result, places in
            result.columns.map { Self.pick($0, places) }
        }
        if spec.hasOrdinality { made.append(Self.ordinality(plan.numbers)) }
        return copy(delta, to: plan.inputs, beside: made, emit)
    }

    /// Emits only the rows that have failed, with NULLs. Returns how many rows the functions have made, which sizes the
    /// next step.
    private func emitAlone(
        _ failures: [RowError], of delta: Delta, _ results: [TableFunction.Rows], _ emit: (Delta) -> Void
    ) -> Int {
        if !failures.isEmpty {
            let rows: Delta = failures.map { Int32($0.row) }.withUnsafeBufferPointer { delta.gather($0) }
            emit(rows.padded(with: spec.functions.flatMap(\.types), behind: true))
        }
        return results.reduce(0) { $0 + $1.inputs.count }
    }

    /// Emits the functions' rows, each behind a copy of its input row. Returns their number.
    private func copy(_ delta: Delta, to inputs: PooledList<Int32>, beside made: [Column], _ emit: (Delta) -> Void)
        -> Int
    {
        let needs: [Need]? = presentNeeds
        let width: Int = delta.columns.count
        let copied: Delta = partial.whole(delta, needs)
        OutputChunker.forEach(of: inputs.count, longest: copied.longestText) {
            copied.textBytes(at: Int(inputs[$0]))
        } _: { chunk in
            if stop?.isSet == true { return }
            var rows: Delta = inputs.withElements {
                partial.gather(UnsafeBufferPointer(rebasing: $0[chunk]), of: delta, needs)
            }
            let own: [Column] =
                chunk.count == inputs.count ? made : Delta(columns: made, count: inputs.count).neighbours(chunk).columns
            rows.columns = Column.list(width + own.count, rows: chunk.count) { [copies = rows.columns] index in
                index < width ? copies[index] : own[index - width]
            }
            emit(rows)
        }
        return inputs.count
    }

    /// The rows to emit: their input rows, their numbers within these (0 for a row that is kept although it gives
    /// none), and for each function the position of its row, −1 for NULL.
    private struct Arrangement {
        var inputs = PooledList<Int32>()
        var numbers: [Int64] = []
        var places: [[Int32]]
    }

    private func arrange(_ results: [TableFunction.Rows], _ count: Int, _ failed: [Bool]) -> Arrangement {
        var plan = Arrangement(places: results.map { _ in [] })
        var cursors = [Int](repeating: 0, count: results.count)
        var ends = [Int](repeating: 0, count: results.count)
        for row in 0..<count {
            var most = 0
            for (index, result) in results.enumerated() {
                cursors[index] = ends[index]
                while ends[index] < result.inputs.count, result.inputs[ends[index]] == Int32(row) { ends[index] += 1 }
                most = max(most, ends[index] - cursors[index])
            }
            if failed.isEmpty || !failed[row] {
                let kept = most == 0 && spec.keepsEmpty ? 1 : most
                for number in 0..<kept {
                    plan.inputs.append(Int32(row))
                    plan.numbers.append(number < most ? Int64(number + 1) : 0)
                    for index in results.indices {
                        let place = cursors[index] + number
                        plan.places[index].append(place < ends[index] ? Int32(place) : -1)
                    }
                }
            }
        }
        return plan
    }

    private static func pick(_ column: Column, _ places: [Int32]) -> Column {
        if places.allSatisfy({ $0 >= 0 }) { return places.withUnsafeBufferPointer { column.gather($0) } }
        let null = Column.repeating(.null, type: column.type, count: 1)
        let joined = column.count == 0 ? null : Column.concatenating([column, null])
        let indices = places.map { $0 < 0 ? Int32(column.count) : $0 }
        return indices.withUnsafeBufferPointer { joined.gather($0) }
    }

    private static func ordinality(_ numbers: [Int64]) -> Column {
        guard numbers.contains(0) else { return Column.bigints(numbers) }
        return Column.bigints(numbers).masked(by: Validity(count: numbers.count) { numbers[$0] != 0 })
    }
}
