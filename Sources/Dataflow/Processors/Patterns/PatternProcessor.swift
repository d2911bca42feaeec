internal import CXXHash

/// Implements SQL's `MATCH_RECOGNIZE`, which finds sequences of rows that fit a regular expression, such as three
/// failed log-ins followed by a success. ``ProcessOperator`` calls this class with the saved states and the new rows of
/// many keys, and gets back the matches and the new states. The state of a key consists of its rows, from the first row
/// at which a match may still begin.
///
/// The searches of all keys of a call go side by side, so that each condition is computed over whole columns.
// SAFETY: a `ProcessOperator` creates the processor, and only that operator's thread uses it.
final class PatternProcessor: KeyedProcessor, @unchecked Sendable {
    let signature = PluginSignature(
        kind: .processor, name: "MATCH_RECOGNIZE", version: 1, arguments: [], results: [], plugin: "", help: "")
    private let pattern: RowPattern
    private let types: [DataType]
    private let conditions: [(values: PatternValues, test: CompiledExpression)]
    private let results: PatternValues
    /// The number of rows before a match that its expressions may read.
    private let back: Int
    private let countsMatches: Bool
    /// Whether the input ends, as in a query. Open matches then end with it.
    private let ends: Bool
    private var searches: [PatternSearch] = []
    /// The open attempts, by the hash of their key's state. They can be computed from that state, so snapshots omit
    /// them.
    private var paused: [UInt64: PatternSearch.Progress] = [:]
    private var pausedBytes: Int = 0

    /// The work that the searches may still do in this epoch. Each step counts, and each row that a condition reads.
    private var budget: Int = PatternProcessor.epochBudget

    /// If one epoch takes more work, the view must soon continue in the background, so that it does not delay other
    /// views.
    private static let epochBudget: Int = 1_000_000
    /// Each new row adds this amount to the budget.
    private static let rowBudget: Int = 100
    /// If the paused searches take more memory, they are dropped and later begun again.
    private static let pausedBytesMax: Int = 32 << 20

    /// nil if the operator has no pattern.
    init?(_ spec: OperatorKind.Process, types input: [DataType]) throws(GraphError) {
        guard let pattern: RowPattern = spec.pattern else { return nil }
        let types: [DataType] = spec.arguments.map { input[$0] }
        let reads: [RowPattern.Read] = pattern.results + pattern.conditions.flatMap(\.reads)
        self.pattern = pattern
        self.types = types
        conditions = try pattern.conditions.map { own throws(GraphError) in
            (try PatternValues(own.reads, types: types), try CompiledExpression(own.test))
        }
        results = try PatternValues(pattern.results, types: types)
        back = reads.map { if case .value(_, let place) = $0 { place.back } else { 0 } }.max() ?? 0
        countsMatches = reads.contains(.number)
        ends = spec.delay == nil
    }

    func beginEpoch() { budget = Self.epochBudget }

    func run(_ call: ProcessorCall) throws(RowFailure) -> ProcessorAnswer {
        let rows = PatternRows(call, types: types)
        for variable in conditions.indices { judgeAll(as: variable, rows) }
        while searches.count < rows.keys.count { searches.append(PatternSearch(pattern, results: results)) }
        for key in rows.keys.indices {
            searches[key].begin(key, of: rows, until: call.until)
            guard !paused.isEmpty, let progress = paused.removeValue(forKey: Self.hash(call.states, key)) else {
                continue
            }
            pausedBytes -= progress.byteCount
            searches[key].resume(progress, rows)
        }
        if budget >= 0 { budget += Self.rowBudget * call.times.count }
        var open: [Int] = Array(rows.keys.indices)
        var asking: [[Int]] = conditions.map { _ in [] }
        while !open.isEmpty, !LongWork.isOver {
            for key in open {
                guard let variable: Int = searches[key].run(rows, budget: &budget) else { continue }
                conditions[variable].values.note(searches[key], rows)
                asking[variable].append(key)
            }
            open.removeAll(keepingCapacity: true)
            for variable in asking.indices where !asking[variable].isEmpty {
                for (key, verdict) in zip(asking[variable], verdicts(of: variable, rows)) {
                    searches[key].verdict = verdict
                }
                open += asking[variable]
                asking[variable].removeAll(keepingCapacity: true)
            }
        }
        let made: ProcessorAnswer = answer(to: call, rows)
        if !LongWork.isOver { pause(rows, in: made.states) }
        return made
    }

    private static func hash(_ states: Column, _ key: Int) -> UInt64 {
        states.withRaw(key) { xxh3_inline($0.baseAddress, $0.count) }
    }

    private func pause(_ rows: PatternRows, in states: Column) {
        for key in rows.keys.indices {
            guard let progress: PatternSearch.Progress = searches[key].progress(rows) else { continue }
            if pausedBytes > Self.pausedBytesMax {
                paused = [:]
                pausedBytes = 0
            }
            pausedBytes += progress.byteCount
            pausedBytes -= paused.updateValue(progress, forKey: Self.hash(states, key))?.byteCount ?? 0
        }
    }

    /// A condition that reads nothing of the match is computed once for all rows.
    private func judgeAll(as variable: Int, _ rows: PatternRows) {
        let isPlain: Bool = conditions[variable].values.noteAll(rows)
        rows.verdicts += isPlain ? verdicts(of: variable, rows) : Array(repeating: .unknown, count: rows.times.count)
        if !isPlain { rows.readsMatch = true }
    }

    private func verdicts(of variable: Int, _ rows: PatternRows) -> [PatternRows.Verdict] {
        DecimalScratch.scoped {
            var errors: [RowError] = []
            let values: Delta = conditions[variable].values.take(rows, &errors)
            var own: [RowError] = []
            let truth: Column = conditions[variable].test.evaluate(values.columns, count: values.count, errors: &own)
            var verdicts: [PatternRows.Verdict] = truth.withValues(as: UInt8.self) { flags in
                (0..<values.count).map { flags[$0] != 0 && !truth.isNull($0) ? .yes : .no }
            }
            for error in own + errors {
                verdicts[error.row] = .failed(Int32(rows.reasons.count))
                rows.reasons.append(RowFailure(error.code, error.message))
            }
            return verdicts
        }
    }

    private func answer(to call: ProcessorCall, _ rows: PatternRows) -> ProcessorAnswer {
        var errors: [RowError] = []
        var made: Delta = results.take(rows, &errors)
        var matches: [(key: Int32, time: Int64)] = rows.matches
        for error in errors {
            let match: (key: Int32, time: Int64) = matches[error.row]
            var failure = ProcessorAnswer.Failure(
                key: Int(match.key), time: match.time, row: nil, reason: RowFailure(error.code, error.message))
            // Only a measure has failed, so the search goes on as it would have.
            failure.firstEffect = nil
            rows.failures.append(failure)
        }
        if case let failed = Set(errors.map(\.row)), !failed.isEmpty {
            made = made.kept { !failed.contains($0) }
            matches = matches.indices.filter { !failed.contains($0) }.map { matches[$0] }
        }
        let states = ColumnBuilder(type: .bytea, capacity: rows.keys.count)
        var wakes: [Int64] = []
        for (key, search) in zip(rows.keys, searches) {
            let kept: Range<Int> = max(key.rows.lowerBound, search.start - back)..<key.rows.upperBound
            rows.write(
                PatternRows.Key(rows: kept, start: search.start, matches: countsMatches ? search.matches : 0),
                to: states)
            wakes.append(search.start == kept.upperBound || pattern.within == nil && !ends ? .max : search.deadline)
        }
        return ProcessorAnswer(
            states: states.finish(), wakes: wakes, taken: zip(call.ends, [0] + call.ends).map { $0 - $1 },
            keys: matches.map(\.key), times: matches.map(\.time), columns: made.columns, failures: rows.failures)
    }
}
