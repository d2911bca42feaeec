internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Logging

/// Builds what administrators see of a running system: the status of the pipeline, the cluster and the connectors, and
/// the measurements.
///
/// ``NodeRuntime`` forwards such requests here, and each report is put together from the state of the other components.
/// Any node can answer: it asks the driver or all nodes, with short time limits, and mostly reports what it knows
/// itself if they do not answer, because the status is needed most when something is broken.
///
/// On the driver, a job also samples the workers' counters into ``Gauges``. The extensions of this type each cover one
/// kind of report.
@NodeActor final class Reports {
    let context: NodeContext
    let control: ControlLog
    let membership: NodeMembership
    let generation: CurrentGeneration
    let served: Served
    let appends: Appends
    let snapshots: Snapshots
    let sources: Sources
    let connectors: SourceTasks
    let sinks: Sinks
    let retention: Retention
    let move: MovePreparation
    let generations: Generations
    var busyMeter = BusyMeter(began: MonotonicClock.nanoseconds)
    let clocks: ClockWatch
    let ages: RecordAges
    var gauges: Gauges = Gauges()
    /// The last report of each caller of recorded functions.
    var calls: [ObjectIdentifier: Measures.Calls] = [:]
    var ageMemory: AgeMemory = AgeMemory()

    nonisolated init(
        _ context: NodeContext, control: ControlLog, membership: NodeMembership, generation: CurrentGeneration,
        served: Served,
        appends: Appends, snapshots: Snapshots, sources: Sources, connectors: SourceTasks, sinks: Sinks,
        retention: Retention, move: MovePreparation, generations: Generations
    ) {
        self.context = context
        self.control = control
        self.membership = membership
        self.generation = generation
        self.served = served
        self.appends = appends
        self.snapshots = snapshots
        self.sources = sources
        self.connectors = connectors
        self.sinks = sinks
        self.retention = retention
        self.move = move
        self.generations = generations
        ages = RecordAges(context, control: control)
        clocks = ClockWatch(context, control: control, membership: membership)
    }

    var state: ControlState { control.state }
    var epochs: EpochProgress { generation.progress }

    /// This node's report about itself.
    func own() async -> NodeReport {
        let facts = await generation.part?.member.facts() ?? MemberFacts()
        var report = NodeReport(
            generation: generation.part?.generation ?? 0, drives: generation.leads,
            isReady: served.isReady,
            committedEpoch: served.serving?.epoch ?? epochs.committed.epoch,
            frontier: (served.serving?.frontier ?? epochs.committed.frontier).token, workers: workers(facts.workers),
            connectors: await ownConnectors(), ends: generation.leads ? await topicEnds() : [:])
        report.time = WallClock.microseconds
        return report
    }

    private func workers(_ loads: [WorkerLoad]) -> [NodeReport.Worker] {
        guard
            let owners = generation.part.map({
                served.serving?.group.placement == $0.placement
                    ? served.serving?.owners.vnodes ?? [] : $0.placement.owners
            }), let first = loads.map(\.worker).min()
        else {
            return []
        }
        let now = MonotonicClock.nanoseconds
        return loads.sorted { $0.worker < $1.worker }.map { load in
            NodeReport.Worker(
                worker: load.worker - first, vnodes: owners.count { $0 == load.worker },
                busyShare: busyMeter.share(of: load.worker, busy: load.busyNanoseconds, at: now),
                pendingExchangeBytes: load.pendingBytes)
        }
    }

    /// Returns where the topics end now, even if no epoch has polled them lately. For files and virtual Kafka topics,
    /// it returns the ends at the last poll.
    private func topicEnds() async -> [String: Int64] {
        var ends = epochs.ends
        let now = WallClock.microseconds
        var stored: [TopicPartition] = []
        for topic in state.orderedTopics {
            if topic.plan.origin.isStored { stored += topic.partitions }
            guard let computed = topic.plan.origin.computed else { continue }
            for partition in topic.partitions {
                ends[partition] = computed.end(of: partition.partition, after: now - topic.createdTime)
            }
        }
        do throws(LogError) {
            for (partition, bounds) in try await context.log.bounds(stored) { ends[partition] = bounds.end }
        } catch {
            context.logger.debug("the ends of topics cannot be read", metadata: ["error": "\(error.description)"])
        }
        var named: [String: Int64] = [:]
        for topic in state.orderedTopics {
            for partition in topic.partitions { named[partition.description] = ends[partition] }
        }
        return named
    }

    /// The reports of all nodes in order of name. All are asked at once.
    func ask(_ wanted: Set<NodeID>? = nil) async -> [MemberReport] {
        guard let actors = context.cluster?.actors, let own = membership.own else {
            return [MemberReport(node: nil, answer: .success(await self.own()))]
        }
        let nodes = state.cluster.registrations.map(\.node).filter { wanted?.contains($0) ?? true }
        async let others = actors.reports(of: nodes.filter { $0 != own })
        let mine = nodes.contains(own) ? [MemberReport(node: own, answer: .success(await self.own()))] : []
        return (await others + mine).sorted(by: MemberReport.byName)
    }

    // MARK: What operators see

    func workerLines() async -> [WorkerLine] {
        var lines: [WorkerLine] = []
        for report in await ask() {
            let name = report.node?.name.text
            var error: String?
            switch report.answer {
            case .success(let answer) where !answer.workers.isEmpty:
                lines += answer.workers.map {
                    WorkerLine(
                        node: name, worker: $0.worker, vnodes: $0.vnodes, busyShare: $0.busyShare,
                        pendingExchangeBytes: $0.pendingExchangeBytes, error: nil)
                }
                continue
            case .success: error = "has no share of the work at present"
            case .failure(let failure): error = "does not answer: \(failure.message)"
            }
            guard let member = report.node, let assignment = state.cluster.assignment else { continue }
            for (index, worker) in assignment.workers.enumerated() where worker.node == member {
                lines.append(
                    WorkerLine(
                        node: name, worker: worker.worker, vnodes: assignment.owners.count { $0 == index },
                        busyShare: nil, pendingExchangeBytes: nil, error: error))
            }
        }
        return lines
    }

    func connectorLines() async -> [ConnectorLine] {
        let status = await connectorStatus(await connectorsElsewhere())
        return status.sorted { $0.key < $1.key }.map { table, connector in
            ConnectorLine(
                table: table, connector: connector.connector, node: connector.node, state: connector.state,
                records: connector.records, bytes: connector.bytes, restarts: connector.restarts,
                lag: connector.lag, error: connector.lastError, behind: connector.behind, tasks: connector.tasks)
        }
    }

    func epochLines() async -> [EpochLine] {
        let reports = await ask()
        let ends = reports.compactMap { report -> [String: Int64]? in
            if case .success(let answer) = report.answer, answer.drives { answer.ends } else { nil }
        }.first
        return reports.map { report in
            switch report.answer {
            case .success(let answer):
                EpochLine(
                    node: report.node?.name.text, generation: answer.generation,
                    committedEpoch: answer.committedEpoch, frontier: answer.frontier,
                    lag: ends.flatMap { lag(of: answer.frontier, $0) }, drives: answer.drives, isReady: answer.isReady,
                    error: nil)
            case .failure(let error):
                EpochLine(
                    node: report.node?.name.text, drives: false, isReady: false,
                    error: "does not answer: \(error.message)")
            }
        }
    }

    private func lag(of token: String, _ ends: [String: Int64]) -> Int64? {
        guard let frontier = Frontier(token: token) else { return nil }
        var lag: Int64 = 0
        for topic in state.orderedTopics where state.isRead(topic) {
            for partition in topic.partitions {
                lag += max(0, (ends[partition.description] ?? 0) - frontier[partition])
            }
        }
        return lag
    }

    /// Returns how far the committed epoch is behind in each partition.
    ///
    /// - Throws: `notReady` if the node that drives the epochs does not answer.
    func lagLines() async throws(CoordinationError) -> [LagLine] {
        guard let driver = await driverReport() else {
            throw CoordinationError(.notReady, "the node that drives the epochs does not answer; try again in a moment")
        }
        let frontier = Frontier(token: driver.frontier)
        return state.orderedTopics.flatMap { topic in
            topic.partitions.map { partition in
                let end = driver.ends[partition.description] ?? 0
                let covered = state.isRead(topic) ? frontier?[partition] : nil
                return LagLine(
                    topic: topic.plan.name, partition: partition.partition, end: end, covered: covered,
                    lag: covered.map { max(0, end - $0) })
            }
        }
    }

    private func driverReport() async -> NodeReport? {
        var wanted: Set<NodeID>?
        if context.cluster != nil {
            guard let driver = membership.gate?.driver else { return nil }
            wanted = [driver]
        }
        for report in await ask(wanted) {
            if case .success(let answer) = report.answer, answer.drives { return answer }
        }
        return nil
    }
}
