/// Searches the rows of one key for matches of a `MATCH_RECOGNIZE` pattern, by backtracking as a matcher of regular
/// expressions does. It stops where the answer depends on rows that have not arrived yet.
final class PatternSearch {
    private let steps: [RowPattern.Step]
    private let skip: RowPattern.Skip
    private let within: Int64?
    private let showsAllRows: Bool
    private let results: PatternValues

    private var key: Int = 0
    private var range: Range<Int> = 0..<0
    private var until: Int64 = .min
    /// The latest time among all that the search has read so far. A match gets this time.
    private var clock: Int64 = .min
    private(set) var matches: Int64 = 0

    /// The first row of the present attempt. From the time `deadline` on, the attempt takes no more rows.
    private(set) var start: Int = 0
    private(set) var deadline: Int64 = .max
    /// The rows matched so far. Each has the index of the previous row of the same variable, or −1.
    private(set) var matched: [(variable: Int, previous: Int)] = []
    private var lasts: [Int]
    private var choices: [(step: Int, count: Int)] = []
    private var step: Int = 0
    /// The furthest row that the attempt has tried. `tries` counts its tries.
    private var furthest: Int = 0
    private var tries: Int = 0
    private var meter = LongWork.Meter()
    /// The verdict on the last matched row, once ``run(_:budget:)`` has asked for it.
    var verdict: PatternRows.Verdict?

    /// These limits apply to one attempt at a match.
    private static let rowsMax: Int = 10_000
    private static let triesMax: Int = 1_000_000
    /// The time that stands for the end of a query's rows.
    private static let end: Int64 = .max - 1

    init(_ pattern: RowPattern, results: PatternValues) {
        steps = pattern.steps
        skip = pattern.skip
        within = pattern.within
        showsAllRows = pattern.showsAllRows
        self.results = results
        lasts = pattern.conditions.map { _ in -1 }
    }

    func begin(_ key: Int, of rows: PatternRows, until: Int64) {
        self.key = key
        self.until = until
        range = rows.keys[key].rows
        matches = rows.keys[key].matches
        clock = .min
        verdict = nil
        attempt(at: rows.keys[key].start, rows)
    }

    /// How far an open attempt has come.
    struct Progress {
        fileprivate let matched: [(variable: Int, previous: Int)]
        fileprivate let lasts: [Int]
        fileprivate let choices: [(step: Int, count: Int)]
        fileprivate let visits: [UInt64]
        fileprivate let step: Int
        fileprivate let tries: Int
        fileprivate let clock: Int64

        var byteCount: Int { 16 * (matched.count + choices.count) + 8 * visits.count + 256 }
    }

    /// Saves the open attempt. Returns nil if it is little work to search the attempt again.
    func progress(_ rows: PatternRows) -> Progress? {
        guard start < range.upperBound, tries >= 32 else { return nil }
        return Progress(
            matched: matched, lasts: lasts, choices: choices, visits: Array(rows.visits[start...furthest]), step: step,
            tries: tries, clock: clock)
    }

    /// Call it after ``begin(_:of:until:)``, for a key with the same state.
    func resume(_ progress: Progress, _ rows: PatternRows) {
        matched = progress.matched
        lasts = progress.lasts
        choices = progress.choices
        step = progress.step
        tries = progress.tries
        clock = progress.clock
        furthest = start + progress.visits.count - 1
        rows.visits.replaceSubrange(start...furthest, with: progress.visits)
    }

    private func attempt(at row: Int, _ rows: PatternRows) {
        cut(to: 0)
        choices.removeAll(keepingCapacity: true)
        start = row
        furthest = row
        step = 0
        tries = 0
        guard row < range.upperBound else { return }
        clock = max(clock, rows.times[row])
        deadline = within.map { min(rows.times[row], Self.end - $0) + $0 } ?? Self.end
    }

    /// Continues the search until it needs a condition for its last row, and returns that condition's variable. Returns
    /// nil when the search can go no further.
    func run(_ rows: PatternRows, budget: inout Int) -> Int? {
        func spend(_ work: Int) {
            if budget >= 0, budget < work { LongWork.noteOverrun() }
            budget -= work
        }
        if let known: PatternRows.Verdict = verdict.take() { follow(known, rows) }
        while start < range.upperBound {
            if meter.isOver(after: 16) { return nil }
            spend(1)
            let row: Int = start + matched.count
            switch steps[step] {
            case .jump(let next): step = next
            case .choice(let first, let second):
                choices.append((second, matched.count))
                step = first
            case .accept: accept(rows)
            case .row where row == range.upperBound || rows.times[row] >= deadline:
                if row == range.upperBound, until < deadline { return nil }
                if within != nil { clock = max(clock, deadline) }
                tries += 1
                if tries > Self.triesMax { giveUp(rows) } else { backtrack(rows) }
            case .row(let variable):

                guard take(row, as: variable, rows) else { continue }
                let known: PatternRows.Verdict = rows.verdicts[variable * rows.times.count + row]
                if case .unknown = known {
                    spend(matched.count)
                    return variable
                }
                follow(known, rows)
            }
        }
        return nil
    }

    /// Tries to match a row as a variable. Returns false if the search has backtracked or given up instead.
    private func take(_ row: Int, as variable: Int, _ rows: PatternRows) -> Bool {
        clock = max(clock, rows.times[row])
        furthest = max(furthest, row)
        tries += 1
        // If verdicts depend on rows alone, a step that has failed at a row would fail there again.
        if !rows.readsMatch, steps.count <= 64 {
            guard rows.visits[row] & 1 << step == 0 else {
                backtrack(rows)
                return false
            }
            rows.visits[row] |= 1 << step
        }
        guard matched.count < Self.rowsMax, tries <= Self.triesMax else {
            giveUp(rows)
            return false
        }
        push(variable)
        return true
    }

    private func giveUp(_ rows: PatternRows) {
        let cause: String = tries <= Self.triesMax ? "\(Self.rowsMax) rows" : "\(Self.triesMax) tries"
        let message: String =
            "a match needs more than \(cause), so its rows were passed over; add WITHIN, or narrow the pattern"
        fail(RowFailure(.programLimitExceeded, message), goingOnAt: furthest, rows)
    }

    private func push(_ variable: Int) { matched.append((variable, exchange(&lasts[variable], with: matched.count))) }

    private func cut(to count: Int) {
        while matched.count > count, let last = matched.popLast() { lasts[last.variable] = last.previous }
    }

    private func follow(_ verdict: PatternRows.Verdict, _ rows: PatternRows) {
        switch verdict {
        case .yes: step += 1
        case .no, .unknown: backtrack(rows)
        case .failed(let reason): fail(rows.reasons[Int(reason)], goingOnAt: start + 1, rows)
        }
    }

    private func backtrack(_ rows: PatternRows) {
        guard let choice = choices.popLast() else {
            // A later start has a later deadline, so it may get further.
            return within == nil ? attempt(at: start + 1, rows) : goOn(at: start + 1, rows)
        }
        cut(to: choice.count)
        step = choice.step
    }

    private func fail(_ reason: RowFailure, goingOnAt row: Int, _ rows: PatternRows) {
        var failure = ProcessorAnswer.Failure(key: key, time: rows.times[start], row: nil, reason: reason)
        // Matches of earlier attempts may have been decided after this attempt's first row.
        failure.firstEffect = clock
        rows.failures.append(failure)
        goOn(at: row, rows)
    }

    private func goOn(at row: Int, _ rows: PatternRows) {
        for tried in start...furthest { rows.visits[tried] = 0 }
        attempt(at: max(row, start + 1), rows)
    }

    private func accept(_ rows: PatternRows) {
        let next: Int? =
            switch skip {
            case .pastLastRow: start + matched.count
            case .toNextRow: start + 1
            case .to(let place): row(at: place)
            }
        guard let next, next > start else {
            let message: String = "AFTER MATCH SKIP TO names no row behind the first of this match"
            return fail(RowFailure(.invalidParameterValue, message), goingOnAt: start + 1, rows)
        }
        func show() {
            if meter.isOver(after: 16 * matched.count) { return }
            results.note(self, rows)
            rows.matches.append((Int32(key), clock))
        }
        if showsAllRows {
            let variables: [Int] = matched.map(\.variable)
            cut(to: 0)
            for variable in variables {
                push(variable)
                show()
            }
        } else {
            show()
        }
        matches += 1
        goOn(at: next, rows)
    }

    /// Finds the row that a navigation such as FIRST, LAST or PREV refers to. nil if there is no such row.
    func row(at place: RowPattern.Position) -> Int? {
        var index: Int = place.isFirst ? place.offset : matched.count - 1 - place.offset
        if let variable: Int = place.variable {
            var left: Int = place.offset
            index = place.isFirst ? 0 : lasts[variable]
            while matched.indices.contains(index), matched[index].variable != variable || left > 0 {
                if matched[index].variable == variable { left -= 1 }
                index = place.isFirst ? index + 1 : matched[index].previous
            }
        }
        guard matched.indices.contains(index), start + index - place.back >= range.lowerBound else { return nil }
        return start + index - place.back
    }
}
