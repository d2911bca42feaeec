package import Log
internal import Synchronization

/// Lets a query wait until Dataprism has read a write that the client made in an external system. For that, it maps
/// positions in that system (*marks*, such as a PostgreSQL LSN) to offsets in Dataprism's log (a *frontier*, which has
/// one offset for each partition). Each task that reads for a source has one instance. The task restarts after a
/// failure, and each of its runs is a *try*. The waiting queries are called *readers*, and the external system the
/// *other side*.
///
/// The task calls ``open(topics:finder:)`` when a try begins, reports its appends, and calls ``reach(_:)`` once the log
/// has all records before a position. Readers call ``frontier(covering:of:in:)`` and ``mark(coveredBy:of:in:)``.
///
/// The mapping is kept only in memory. A new try begins with the source's stored position and the ends of its tables.
package final class SourceProgress: Sendable {
    /// What a task has reached, and the tables that it does not keep current at that point.
    package struct Report: Equatable, Sendable {
        var mark: SourceOffsets
        /// Why a table is not kept current, by its topic.
        var obstacles: [String: SourceObstacle.Kind]

        package init(_ mark: SourceOffsets, obstacles: [String: SourceObstacle.Kind] = [:]) {
            self.mark = mark
            self.obstacles = obstacles
        }
    }

    private struct Step {
        var report: Report
        /// The ends of this try's appends up to the mark.
        var appended: Frontier
    }

    /// One try of the task.
    private struct Run {
        let id: Int
        /// The number of partitions of each table's topic.
        let topics: [String: Int]
        let makeFinder: @Sendable () -> any EndFinder
        /// Asks the external system for readers. nil until a reader has a question.
        var questions: SourceQuestions?
        /// The positions that the try has reached, the oldest first.
        var steps: [Step] = []
        var appended = Frontier()
        /// Whether an append has begun whose mark is not among the steps yet.
        var isAppending: Bool = false
        /// By topic: ends that cover the records of earlier tries, and those that other nodes have copied. They are
        /// read when a reader needs them.
        var floors: [String: Frontier] = [:]
        /// Counts how often `floors` were dropped, so that a read which overlaps a drop is not cached.
        var floorVersion: Int = 0
    }

    private struct State {
        var run: Run?
        var runCount: Int = 0
        var waiters: [ObjectIdentifier: AsyncSignal] = [:]
    }

    private let state = Mutex(State())

    /// The most steps that are kept. An epoch that is further behind has no known position.
    private static let stepsMax = 512
    /// How long a reader waits for a position before it asks the external system. Most positions arrive sooner.
    private static let timeout = Duration.milliseconds(3)
    /// How long ``mark(coveredBy:of:in:)`` waits for the position of an append that is under way.
    private static let appendTimeout = Duration.milliseconds(250)

    package init() {}

    // MARK: The task

    /// Call it when a try begins.
    ///
    /// - Parameter topics: the number of partitions of each table's topic.
    /// - Parameter finder: called when the first reader has a question for the other side.
    package func open(topics: [String: Int], finder: @escaping @Sendable () -> any EndFinder) {
        state.withLock { state in
            state.runCount += 1
            state.run = Run(id: state.runCount, topics: topics, makeFinder: finder)
        }
    }

    /// Ends the try, if it has called ``open(topics:finder:)``.
    func close() async {
        let (run, waiters) = state.withLock { ($0.run.take(), $0.waiters) }
        for waiter in waiters.values { waiter.notify() }
        await run?.questions?.close()
    }

    /// How many splits the other side had when a reader last asked. 0 if none has.
    package var knownSplitCount: Int { state.withLock { $0.run?.questions }?.splitCount ?? 0 }

    func willAppend() { state.withLock { $0.run?.isAppending = true } }

    func didAppend(_ appends: [PartitionAppend], _ result: AppendResult) {
        state.withLock { state in
            for (index, append) in appends.enumerated()
            where append.count > 0 && state.run?.topics[append.partition.topic] != nil {
                let lastRun = result.runs.isEmpty ? nil : result.runs[index].last
                state.run?.appended[append.partition] = lastRun?.end ?? result.firstOffsets[index] + Int64(append.count)
            }
        }
    }

    /// Records a position and wakes waiting readers. Call it when the log has all records before the position.
    package func reach(_ report: Report) {
        let waiters = state.withLock { state -> [ObjectIdentifier: AsyncSignal] in
            guard var run = state.run.take() else { return [:] }
            if run.steps.last?.report.obstacles != report.obstacles {
                run.floors = [:]
                run.floorVersion += 1
            }
            if run.steps.last?.appended == run.appended { run.steps.removeLast() }
            if run.steps.count >= Self.stepsMax { run.steps.removeFirst(Self.stepsMax / 2) }
            run.steps.append(Step(report: report, appended: run.appended))
            run.isAppending = false
            state.run = run
            return state.waiters
        }
        for waiter in waiters.values { waiter.notify() }
    }

    // MARK: Readers

    /// Waits until the log has the goal's writes to the tables of these topics, and returns a frontier that covers
    /// them.
    ///
    /// - Throws: at once if a table is not kept current, and as soon as the task is cancelled.
    func frontier(covering goal: SourceGoal, of topics: [String], in log: any EventLog) async throws(SourceObstacle)
        -> Frontier
    {
        let id = try state.withLock { state throws(SourceObstacle) in try Self.current(state.run, for: topics).id }
        var appended: Frontier?
        if let target = goal.knownTarget {
            appended = try await wait(for: target, of: topics, in: id, atMost: Self.timeout)
        }
        if appended == nil {
            let questions = try questions(of: id)
            let (target, needsFlush) = try await questions.target(of: goal)
            if needsFlush {
                appended = try await wait(
                    for: target, of: topics, in: id, atMost: goal.knownTarget == nil ? Self.timeout : .zero)
                if appended == nil { try await questions.flush() }
            }
            if appended == nil { appended = try await wait(for: target, of: topics, in: id, atMost: nil) }
        }
        guard let appended else { throw SourceObstacle(.behind) }
        return appended.part(of: topics).merging(try await floor(of: topics, in: log))
    }

    /// The newest mark whose records of these topics all lie below `frontier`.
    func mark(coveredBy frontier: Frontier, of topics: [String], in log: any EventLog) async throws(SourceObstacle)
        -> SourceOffsets
    {
        let floor = try await floor(of: topics, in: log)
        guard frontier.covers(floor) else { throw SourceObstacle(.behind) }
        // An epoch may be committed before the task has heard that the epoch's last append has succeeded.
        let seen = state.withLock { $0.run?.steps.last?.appended } ?? Frontier()
        if !seen.merging(floor).covers(frontier.part(of: topics)) {
            _ = try await wait(atMost: Self.appendTimeout) { run in
                run?.isAppending == true && run?.steps.last?.appended == seen ? nil : true
            }
        }
        let steps = try state.withLock { state throws(SourceObstacle) in try Self.current(state.run, for: topics).steps
        }
        let step = steps.last { step in
            topics.allSatisfy { step.report.obstacles[$0] == nil } && frontier.covers(step.appended.part(of: topics))
        }
        guard let step else { throw SourceObstacle(.behind) }
        return step.report.mark
    }

    /// Returns the current try. Throws unless it keeps the tables of all these topics current.
    private static func current(_ run: Run?, for topics: [String], id: Int? = nil) throws(SourceObstacle) -> Run {
        guard let run, run.id == id ?? run.id, let newest = run.steps.last else { throw SourceObstacle(.starting) }
        for topic in topics {
            if run.topics[topic] == nil { throw SourceObstacle(.starting, topic: topic) }
            if let kind = newest.report.obstacles[topic] { throw SourceObstacle(kind, topic: topic) }
        }
        return run
    }

    private func questions(of id: Int) throws(SourceObstacle) -> SourceQuestions {
        try state.withLock { state throws(SourceObstacle) in
            let run = try Self.current(state.run, for: [], id: id)
            let questions = run.questions ?? SourceQuestions(run.makeFinder())
            state.run?.questions = questions
            return questions
        }
    }

    /// The ends of the appends up to the first step that covers `target`. nil if there is none in time.
    private func wait(for target: [Int: UInt64], of topics: [String], in id: Int, atMost limit: Duration?)
        async throws(SourceObstacle) -> Frontier?
    {
        try await wait(atMost: limit) { run throws(SourceObstacle) in
            let steps = try Self.current(run, for: topics, id: id).steps
            let first = steps.lastIndex { !$0.report.mark.covers(target) }.map { $0 + 1 } ?? 0
            return steps.dropFirst(first).first?.appended
        }
    }

    /// Calls `look` after each step, until it has a result. nil after the limit, or when the task is cancelled.
    private func wait<Value: Sendable>(atMost limit: Duration?, _ look: (Run?) throws(SourceObstacle) -> Value?)
        async throws(SourceObstacle) -> Value?
    {
        let signal = AsyncSignal()
        let deadline = limit.map { ContinuousClock.now + $0 }
        state.withLock { $0.waiters[ObjectIdentifier(signal)] = signal }
        defer { state.withLock { $0.waiters[ObjectIdentifier(signal)] = nil } }
        while true {
            if let value = try look(state.withLock { $0.run }) { return value }
            guard !Task.isCancelled, deadline.map({ .now < $0 }) != false else { return nil }
            if let deadline { await signal.wait(atMost: deadline - .now) } else { await signal.wait() }
        }
    }

    private func floor(of topics: [String], in log: any EventLog) async throws(SourceObstacle) -> Frontier {
        let (id, version, counts, known) = try state.withLock { state throws(SourceObstacle) in
            let run = try Self.current(state.run, for: topics)
            return (run.id, run.floorVersion, run.topics, run.floors)
        }
        var floor = topics.compactMap { known[$0] }.reduce(Frontier()) { $0.merging($1) }
        for topic in topics where known[topic] == nil {
            let ends: Frontier
            do throws(LogError) {
                ends = Frontier(try await log.confirmedEnds(of: topic, partitionCount: counts[topic] ?? 0))
            } catch {
                throw SourceObstacle(.unanswered, topic: topic, detail: error.message)
            }
            state.withLock { if $0.run?.id == id, $0.run?.floorVersion == version { $0.run?.floors[topic] = ends } }
            floor = floor.merging(ends)
        }
        return floor
    }
}

extension EventLog {
    /// Where each partition of a topic ends, after all appends that have returned.
    package func confirmedEnds(of topic: String, partitionCount: Int) async throws(LogError) -> [TopicPartition: Int64]
    {
        let partitions = (0..<partitionCount).map { TopicPartition(topic, $0) }
        for partition in partitions { try await confirmEnd(of: partition) }
        return try await bounds(partitions).mapValues(\.end)
    }
}
