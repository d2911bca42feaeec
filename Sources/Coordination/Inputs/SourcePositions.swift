package import Actors
internal import Cluster
package import Dataflow
package import Log

// Lets a query wait for a write that the client has made in another system, such as PostgreSQL. For that, the other
// system's positions must be translated into offsets of Dataprism's log, and back.

/// A question about positions, which a reader's node sends to one task of a source.
package struct SourceRequest: Hashable, Sendable, Codable {
    /// The id of the source's group.
    var source: String
    var task: Int
    /// The version of the reader's catalog. A node with an older one may run the task with other tables or splits.
    var version: Int64
    var taskCount: Int
    var topics: [String]
    var question: SourceQuestion

    package init(source: String, task: Int, version: Int64, taskCount: Int, topics: [String], question: SourceQuestion)
    {
        self.source = source
        self.task = task
        self.version = version
        self.taskCount = taskCount
        self.topics = topics
        self.question = question
    }
}

/// Translates between positions in other systems, such as a PostgreSQL LSN, and frontiers of the log.
///
/// A client that has written to another system can wait until its write is in the views, with
/// ``epoch(covering:under:until:)``. In the other direction, ``positions(coveredBy:under:)`` says how far an answer
/// covers each system. Only a source's tasks know the mapping, so this type asks them on whichever nodes they run.
@NodeActor final class SourcePositions {
    private let context: NodeContext
    private let control: ControlLog
    private let membership: NodeMembership
    private let served: Served
    private let tasks: SourceTasks
    private var index = ByCatalog<PositionedSources>()
    /// The pending questions about external tables, by their topics' names in frontiers. Such a table has no task, so
    /// each node asks the other system itself.
    private var questions: [String: SourceQuestions] = [:]
    /// Caches the last answer about an epoch's position, for each set of topics.
    private var marks:
        [[String]: (frontier: Frontier, time: ContinuousClock.Instant, mark: Task<SourceOffsets?, Never>)] =
            [:]

    /// How often a reader asks a task that is not ready, and looks whether a task has moved.
    private static let retryInterval = Duration.milliseconds(50)
    /// How long the position of an epoch is cached, and how long another node may take to report it.
    private static let markTime = Duration.seconds(1)
    private static let callTimeMax = Duration.seconds(3_600)

    nonisolated init(
        _ context: NodeContext, control: ControlLog, membership: NodeMembership, served: Served, tasks: SourceTasks
    ) {
        self.context = context
        self.control = control
        self.membership = membership
        self.served = served
        self.tasks = tasks
        served.relationsChanged.listen(self) { positions, _ in positions.forgetDropped() }
    }

    private var state: ControlState { control.state }

    private var sources: PositionedSources {
        index(state) { [connectors = context.connectors] in PositionedSources($0, connectors) }
    }

    private func forgetDropped() {
        marks = [:]
        // An altered table may have other brokers.
        for dropped in exchange(&questions, with: [:]).values { Task { await dropped.close() } }
    }

    // MARK: From positions to a frontier

    /// Waits until this node serves an epoch that has the wanted writes to the tables under `relations`, and returns
    /// it.
    func epoch(covering wanted: WantedWrites, under relations: [RelationID], until deadline: ContinuousClock.Instant)
        async throws(WaitFailure) -> Epoch
    {
        var needed = served.relevant(wanted.frontier)
        let goals = try sources.goals(of: wanted, for: state.tables(underAll: relations))
        let results = await withTaskGroup(of: Result<Frontier, WaitFailure>.self) { group in
            for (use, goal) in goals {
                for task in 0..<use.source.taskCount {
                    group.addTask { await self.frontier(covering: goal, use, task: task, until: deadline) }
                }
            }
            var results: [Result<Frontier, WaitFailure>] = []
            for await result in group {
                results.append(result)
                if case .failure = result { group.cancelAll() }
            }
            return results
        }
        for result in results { needed = needed.merging(try result.get()) }
        guard await served.gate.wait(for: needed, atMost: deadline - .now), let serving = served.serving else {
            throw .noEpoch
        }
        return serving.epoch
    }

    private func frontier(
        covering goal: SourceGoal, _ use: PositionedSources.Use, task: Int, until deadline: ContinuousClock.Instant
    ) async -> Result<Frontier, WaitFailure> {
        var last: SourceObstacle?
        while true {
            let limit = min(max(deadline - .now, .zero), Self.callTimeMax)
            let question = SourceQuestion.frontier(covering: goal, milliseconds: Int64(limit / .milliseconds(1)) + 1)
            let answer: SourceAnswer
            if let topic = use.source.external {
                answer = await frontier(covering: goal, in: topic, until: deadline)
            } else {
                answer = await ask(question, use, task: task, within: limit + Self.markTime)
            }
            if case .frontier(let frontier) = answer { return .success(frontier) }
            guard case .obstacle(let obstacle) = answer else { return .failure(.noEpoch) }
            // An attempt that the deadline has cut short explains less than the attempt before it.
            if .now < deadline || last == nil || obstacle.kind != .unanswered { last = obstacle }
            if !obstacle.isFinal { await AsyncSignal().wait(atMost: min(Self.retryInterval, deadline - .now)) }
            if obstacle.isFinal || .now >= deadline || Task.isCancelled {
                let reason = last ?? obstacle
                let table = use.tables.first { $0.topic == reason.topic } ?? use.tables[0]
                return .failure(.source(table.id, reason))
            }
        }
    }

    /// Finds the frontier for an external table. Its offsets are those of the other system, less the table's start
    /// offsets.
    private func frontier(
        covering goal: SourceGoal, in topic: ControlState.Topic, until deadline: ContinuousClock.Instant
    ) async -> SourceAnswer {
        guard let outside = topic.plan.origin.outside as? any PositionedTopic else { return .frontier(Frontier()) }
        func frontier(at target: [Int: UInt64]) -> Frontier? {
            var frontier = Frontier()
            for (partition, offset) in target where offset > 0 {
                guard outside.starts.indices.contains(partition) else { return nil }
                frontier[topic.partitions[partition]] = Int64(clamping: offset) - outside.starts[partition]
            }
            return frontier
        }
        if let known = goal.knownTarget.flatMap(frontier), served.serving?.frontier.covers(known) == true {
            return .frontier(known)
        }
        let asked = questions[topic.frontierName] ?? SourceQuestions(outside.endFinder())
        questions[topic.frontierName] = asked
        do throws(SourceObstacle) {
            let target = try await SourceObstacle.until(deadline) { () async throws(SourceObstacle) in
                try await asked.target(of: goal).offsets
            }
            return frontier(at: target).map(SourceAnswer.frontier)
                ?? .obstacle(
                    SourceObstacle(
                        .stopped,
                        detail: "its topic has more partitions than before: drop the source, and create it again"))
        } catch {
            return .obstacle(error)
        }
    }

    // MARK: From a frontier to positions

    func positions(coveredBy frontier: Frontier, under relations: [RelationID]) async -> CoveredPositions {
        let sources = sources
        var covered = CoveredPositions()
        guard !sources.isEmpty else { return covered }
        for use in sources.uses(of: state.tables(underAll: relations)) where !use.source.positioning.isPolled {
            guard let mark = await mark(coveredBy: frontier, use), let text = use.source.positioning.form.text(of: mark)
            else { continue }
            covered.entries.append(
                CoveredPositions.Entry(name: use.name, position: text, tables: use.tables.map(\.id)))
        }
        covered.entries.sort { ($0.name, $0.position) < ($1.name, $1.position) }
        return covered
    }

    private func mark(coveredBy frontier: Frontier, _ use: PositionedSources.Use) async -> SourceOffsets? {
        if let topic = use.source.external {
            guard let outside = topic.plan.origin.outside as? any PositionedTopic else { return nil }
            return SourceOffsets(offsets: zip(outside.starts, topic.partitions).map { UInt64($0 + frontier[$1]) })
        }
        let topics = use.topics
        if let known = marks[topics], known.frontier == frontier, .now < known.time + Self.markTime {
            return await known.mark.value
        }
        let asking = Task { () -> SourceOffsets? in
            var joined: SourceOffsets?
            for task in 0..<use.source.taskCount {
                let question = SourceQuestion.mark(coveredBy: frontier.part(of: topics))
                guard case .mark(var mark) = await ask(question, use, task: task, within: Self.markTime) else {
                    return nil
                }
                if let joined { mark.offsets = zip(mark.offsets, joined.offsets).map { min($0, $1) } }
                joined = mark
            }
            return joined
        }
        marks[topics] = (frontier, .now, asking)
        return await asking.value
    }

    // MARK: Asking a task

    private func node(running task: String) -> NodeID? {
        state.cluster.assignment?.tasks.first { $0.task == task }?.node
    }

    /// Asks a task wherever it runs now.
    private func ask(_ question: SourceQuestion, _ use: PositionedSources.Use, task: Int, within limit: Duration) async
        -> SourceAnswer
    {
        // The source may have been paused or divided anew while the reader waits.
        guard let group = sources.group(use.source.id), group.taskCount == use.source.taskCount else {
            return .obstacle(SourceObstacle(.stopped, detail: "it was dropped or got other tasks meanwhile"))
        }
        guard !group.isPaused else { return .obstacle(SourceObstacle(.paused)) }
        let request = SourceRequest(
            source: group.id, task: task, version: state.catalogVersion, taskCount: group.taskCount,
            topics: use.topics, question: question)
        guard let actors = context.cluster?.actors else { return await answer(request) }
        let name = group.name(ofTask: task)
        guard let node = node(running: name) else { return .obstacle(SourceObstacle(.starting)) }
        guard node != membership.own else { return await answer(request) }
        return await withTaskGroup(of: SourceAnswer.self) { calls in
            calls.addTask {
                do throws(CoordinationError) {
                    return try await actors.callPort(of: node, within: limit) { try await $0.position(request) }
                } catch {
                    return .obstacle(SourceObstacle(.unanswered, detail: error.message))
                }
            }
            // A frozen node never answers, but it loses its tasks. So the call is given up when the task moves.
            calls.addTask {
                repeat {
                    await AsyncSignal().wait(atMost: Self.retryInterval)
                } while await self.node(running: name) == node && !Task.isCancelled
                return .obstacle(SourceObstacle(.starting))
            }
            defer { calls.cancelAll() }
            return await calls.next() ?? .obstacle(SourceObstacle(.starting))
        }
    }

    /// Passes a request to a task of this node.
    func answer(_ request: SourceRequest) async -> SourceAnswer {
        guard state.catalogVersion >= request.version else { return .obstacle(SourceObstacle(.starting)) }
        switch tasks.connector(ofSource: request.source, task: request.task, among: request.taskCount) {
        case .success(let connector): return await connector.answer(request.question, about: request.topics)
        case .failure(let obstacle): return .obstacle(obstacle)
        }
    }
}

extension NodeRuntime {
    /// Waits until this node serves an epoch that has the wanted writes to the tables under `relations`, and returns
    /// it.
    package nonisolated func epoch(
        covering wanted: WantedWrites, under relations: [RelationID], until deadline: ContinuousClock.Instant
    ) async throws(WaitFailure) -> Epoch {
        try await sourcePositions.epoch(covering: wanted, under: relations, until: deadline)
    }
}
