internal import Actors
package import Dataflow
internal import Log

// Builds the `PipelineStatus`, which `dataprism status` shows: the views, sources, sinks, memory and warnings. Only the
// driver (the node that runs the epochs) knows all of it, so other nodes ask the driver first.

/// The statistics of views' operators since the generation began, summed over the nodes.
package struct OperatorFacts: Sendable {
    /// For each view, its operators in order of id, including those that it shares with other views.
    package var views: [RelationID: [OperatorStatistics]] = [:]
    package var nodes = 0
    /// How many nodes the sums cover. The others did not answer.
    package var nodesAnswered = 0
}

extension Reports {
    /// The pipeline's status from the node that drives the epochs, or from this node if that one cannot be reached.
    func driversPipeline(isBrief: Bool = false) async -> PipelineStatus {
        guard let cluster = context.cluster, let driver = membership.gate?.driver, !generation.leads else {
            return await pipeline(isBrief: isBrief)
        }
        do throws(CoordinationError) {
            var status = try await cluster.actors.callPort(of: driver, within: .seconds(2)) { try await $0.status() }
            status.logTrouble = context.health.trouble ?? status.logTrouble
            // A coordinator that is drained hands over the lead, and drives on until the work has moved.
            for warning in move.warnings { status.warnings = (status.warnings ?? []) + [warning] }
            if context.configuration.isSafe, status.phase != .paused {
                let text =
                    "this node's --safe pauses nothing until the node has a share of the work and the coordinator runs the same build"
                status.warnings = (status.warnings ?? []) + [text]
            }
            return status
        } catch {
            return await pipeline(isBrief: isBrief)
        }
    }

    /// The state of the whole pipeline, as this node knows it.
    func pipeline(isBrief: Bool = false) async -> PipelineStatus {
        async let elsewhere = connectorsElsewhere()
        async let warnings = clocks.warnings()
        let facts = isBrief ? nil : await generation.part?.group.facts() ?? MemberFacts()
        var status = await status(facts, connectors: await connectorStatus(await elsewhere))
        let delays = status.sources.sorted { $0.key < $1.key }.compactMap { name, source in
            source.retentionDelay.map { "\"\(name)\" has records that are older than its retention: \($0)" }
        }
        status.jobs = Array(context.jobs.lines.prefix(1_000))
        let jobs: [String] = (status.jobs ?? []).filter { $0.isHeldUp && $0.kind != Retention.job }.prefix(20).map {
            "the \($0.kind)\($0.subject.map { " of \"\($0)\"" } ?? " job") is held up: \($0.problem ?? "")"
        }
        let found =
            hindrances + jobs + delays + anomalies().map(\.message) + (await warnings) + (await connectors.warnings())
        if !found.isEmpty { status.warnings = found }
        if recoveryNote != nil { status.isRecovering = true }
        return status
    }

    /// Warnings about problems that hold up new rows, moves or snapshots. The node's phase does not show these
    /// problems, because queries are still answered.
    private var hindrances: [String] {
        var found: [String] = membership.pause.map { [$0] } ?? state.pluginWarnings
        if let problem: String = ColdDisk.shared?.problem {
            found.append(
                "no more state of views can go to disk: \(problem). Free some disk space or raise the limit, before a view is suspended"
            )
        }
        if let problem: String = StateDisk.backlog.problem {
            found.append(
                "dead letters or the changes of a sink stay in memory, because they cannot go to disk: \(problem). Free some disk space, or fix or drop what has the largest backlog"
            )
        }
        if ProcessMemory.overflowBytes > ProcessMemory.bytesMax ?? .max {
            found.append(
                "\(ProcessMemory.overflowBytes >> 20) MB do not fit into --memory, and slow the node down on disk. Add memory or a node, or shrink the largest view"
            )
        }
        if let recoveryNote { found.append(recoveryNote) }
        found += control.outdated.waiting.prefix(20).map { "\"\($0.relation.name)\" is stale: \($0.explanation)" }
        if let (_, reason) = snapshots.unwritten { found.append("the last snapshot was not written: \(reason)") }
        return found + move.warnings
    }

    /// The status text about a running recovery, or nil if the cluster is not recovering.
    var recoveryNote: String? {
        guard context.cluster != nil, served.phase == .ready, !isHandingOver,
            !served.isReady || (generation.part != nil && !generation.isAtWork)
        else { return nil }
        let text: String = "the cluster is recovering, so views show their last rows"
        guard let end = generations.lastEnd, end.generation >= state.cluster.generation - 1 else { return text }
        return "\(text): \(state.cluster.withPlainNames(end.reason))"
    }

    /// Whether the nodes are changing with a handover of their state. That takes a moment, and does not count as a
    /// recovery.
    private var isHandingOver: Bool {
        state.move != nil && state.cluster.assignment?.isHandedOver == true
            || !state.isAlone && state.cluster.successor != nil
    }

    /// How the last start or change of nodes went, step by step.
    func recovery() async throws(CoordinationError) -> [RecoveryStep] {
        let entries = context.cluster == nil ? [] : try await control.history(asOf: nil).entries
        let cause = ControlHistory.lastChange(entries)?.cause
        let detection = membership.silences.last { cause?.kind == "remove" && $0.node == cause?.what }
            .map { RecoveryStep(step: .detect, microseconds: $0.microseconds) }
        return [detection, ControlHistory.decision(entries)].compactMap { $0 }
            + (await driversPipeline().recovery ?? [])
    }

    /// This node's own share: what its workers hold and do, its connectors, and what is committed. The driver's share
    /// also has sources and latencies. All nodes know the epochs and their rates.
    func nodeStatus() async -> PipelineStatus {
        let facts = await generation.part?.member.facts() ?? MemberFacts()
        var connectors: [String: ConnectorStatus] = await connectorStatus([:])
        // The changes that wait for a sink are spread over all nodes. The other nodes are asked only if a sink is more
        // than a second behind.
        if context.cluster != nil, sinks.names.contains(where: { connectors[$0]?.lag ?? 0 > 1_000_000 }) {
            connectors = sinks.adding(await generation.part?.group.facts(), to: connectors)
        }
        return await status(facts, connectors: connectors)
    }

    /// Like ``nodeStatus()``, without the views. This asks no worker, so its cost does not grow with the views.
    func briefNodeStatus() async -> PipelineStatus { await status(nil, connectors: await connectorStatus([:])) }

    /// Builds the status from the workers' facts. Without facts, it leaves out the views, their memory and the ages of
    /// records.
    private func status(_ known: MemberFacts?, connectors: [String: ConnectorStatus]) async -> PipelineStatus {
        let facts: MemberFacts = known ?? MemberFacts()
        let connectors: [String: ConnectorStatus] = sinks.adding(known, to: connectors)
        let memory = known == nil ? nil : await memory()
        let ages = known == nil ? [:] : await ages.ages()
        var views: [String: PipelineStatus.View] = [:]
        if known != nil { gauges.follow(state) }
        let idle = state.idle
        let epochs = epochs
        let pause = membership.pause.map { _ in paused }
        for relation in known == nil ? [] : state.catalog.ordered where relation.isQueryable {
            let name: RelationID = relation.id
            let isActive = served.serving?.isActive(name) ?? false
            let suspension = idle.contains(name) ? state.suspension(of: name) : nil
            // A view that is being built again shows its last rows.
            let hold: ViewHold? = served.serving?.holds.oldest(over: [name])
            let isStale = served.serving?.stale[name] != nil || hold != nil
            var view = PipelineStatus.View(
                isActive: isActive, rows: 0, bytes: 0, progress: isActive ? nil : served.buildProgress(name),
                failure: suspension ?? epochs.lostReason(name, state) ?? pause,
                stoppedTables: isStale ? [relation.name] : self.connectors.staleTables(under: name))
            let loading: [String] = view.stoppedTables.isEmpty ? [] : self.connectors.loadingTables(under: [name])
            view.loadingTables = loading.isEmpty ? nil : loading
            view.held = hold?.reason(for: name, state.catalog)
            if relation.inactive?.role == .previous {
                // A version that is only kept for a rollback needs no correction.
                let outdated: [String] = state.catalog.names(of: control.outdated.ids(under: name, state.catalog))
                view.stoppedTables.removeAll(where: outdated.contains)
            } else {
                view.correction = control.outdated.stale[name]?.explanation
            }
            if let size = facts.views[relation.id] {
                view.rows = size.rows
                view.bytes = size.bytes
                if let placement = served.serving?.group.placement, placement.members.count > 1 {
                    view.copied = Double(size.copies ?? 0) / Double(placement.workerCount)
                }
            }
            view.stateBytes = gauges.dependencies.share(of: name) { facts.operators[$0]?.stateBytes }
            view.diskBytes =
                gauges.dependencies.share(of: name) { facts.operators[$0]?.diskBytes }
                + (facts.views[name]?.diskBytes ?? 0)
            views[relation.name] = view
        }
        let now = MonotonicClock.nanoseconds
        let rates = served.throughput.rates
        var progress: [String: Progress] = [:]
        for (partition, part) in epochs.replayProgress { progress[partition.description] = part }
        var status = PipelineStatus(
            phase: served.phase, replay: epochs.replayTotal, replayPartitions: progress,
            recovery: generation.recoverySteps,
            epoch: max(epochs.begun.epoch, served.serving?.epoch ?? 0),
            committedEpoch: served.serving?.epoch ?? epochs.committed.epoch,
            frontier: (served.serving?.frontier ?? epochs.committed.frontier).token, controlVersion: state.version,
            term: context.cluster == nil ? epochs.term : state.cluster.term,
            epochsPerSecond: rates.epochs, recordsPerSecond: rates.records, views: views, sinks: named(facts.sinks),
            sources: sourceStatus(ages), backlogs: facts.backlogs.map(named), tables: facts.tables.map(named),
            connectors: connectors,
            workers: workerStatus(facts.workers, now),
            latency: latencyStatus(),
            memoryBytes: Int64(ProcessMemory.residentBytes), memory: memory, appended: appends.records,
            rejections: state.rejections, logTrouble: context.health.trouble)
        if case let count = control.outdated.waiting.count, count > 0 { status.correctionsWaiting = count }
        return status
    }

    private func named<Value>(_ values: [RelationID: Value]) -> [String: Value] {
        values.reduce(into: [:]) { named, entry in
            if let relation: Relation = state.catalog[entry.key] { named[relation.name] = entry.value }
        }
    }

    /// What this node keeps in memory.
    private func memory() async -> PipelineStatus.Memory {
        let (budget, pool) = (context.configuration.memory, generation.part?.member.pool)
        let pending = pool?.load.reduce(0) { $0 + $1.pendingBytes } ?? 0
        return PipelineStatus.Memory(
            views: await pool?.viewBytes() ?? 0, viewsMax: budget.views, queries: budget.held(.queries),
            answers: budget.held(.answers), buffers: budget.held(.buffers) + pending, othersMax: budget.others,
            backlogsMax: StateDisk.backlog.memoryMax, backlogsOnDisk: StateDisk.backlog.bytes,
            plugins: ProcessMemory.childrenBytes, overflow: ProcessMemory.overflowBytes)
    }

    func operators(of views: [RelationID]) async -> OperatorFacts {
        guard let group = generation.part?.group else { return OperatorFacts() }
        let facts = await group.facts()
        var found = OperatorFacts(nodes: group.members.count, nodesAnswered: facts.members)
        for view in views {
            let own = state.nodes(of: view)
            var needed = Set(own.map(\.id)).union(own.flatMap(\.inputs))
            for node in state.nodes.reversed() where needed.contains(node.id) {
                var isBelow = false
                if state.catalog[node.owner]?.schema != nil { isBelow = true }
                if node.owner != view, case .view = node.kind { isBelow = true }
                if isBelow { needed.remove(node.id) } else { needed.formUnion(node.inputs) }
            }
            found.views[view] = facts.operators.values.filter { needed.contains($0.id) }.sorted { $0.id < $1.id }
        }
        return found
    }

    private func sourceStatus(_ ages: [String: Int64]) -> [String: PipelineStatus.Source] {
        var sources: [String: PipelineStatus.Source] = [:]
        let watermarks = epochs.reports.watermarks(state)
        // Records that a snapshot covers do not count as lag, even while the snapshot is being loaded.
        let restored = epochs.restored
        for topic in state.orderedTopics {
            let lag = topic.partitions.reduce(Int64(0)) {
                $0 + max(0, (epochs.ends[$1] ?? 0) - max(epochs.committed.frontier[$1], restored[$1]))
            }
            for table in topic.tables {
                let name: RelationID = table.schema.id
                var counters = SourceCounters()
                var unknown: [String: Int64] = [:]
                for partition in topic.partitions {
                    if let report = epochs.reports[name, partition] {
                        counters += report.counters
                        unknown.merge(report.unknownFields ?? [:], uniquingKeysWith: +)
                        unknown[SourceReport.uncountedMark] = nil
                    }
                }
                sources[state.catalog.name(of: name)] = PipelineStatus.Source(
                    topic: topic.plan.name, partitions: topic.partitionCount,
                    phase: context.connectors.hasTask(table.schema) ? connectors.phase(of: topic).rawValue : nil,
                    counters: counters,
                    // A database's source logs new and former columns on purpose.
                    unknownFields: unknown.isEmpty || context.connectors.copiesTables(table.schema) ? nil : unknown,
                    lag: lag,
                    watermark: watermarks[name],
                    failure: epochs.stoppedSources[topic.frontierName]?.message ?? connectors.idle[name],
                    oldestAge: ages[topic.frontierName], retention: table.schema.retention,
                    retentionDelay: ages[topic.frontierName].flatMap {
                        retention.delay(of: table.schema, topic, age: $0)
                    })
            }
        }
        return sources
    }

    private func workerStatus(_ loads: [WorkerLoad], _ now: Int64) -> [PipelineStatus.WorkerStatus] {
        loads.map { load in
            PipelineStatus.WorkerStatus(
                busyShare: busyMeter.share(of: load.worker, busy: load.busyNanoseconds, at: now),
                pendingExchangeBytes: load.pendingBytes)
        }
    }

    private func latencyStatus() -> PipelineStatus.Latency {
        let latency = served.throughput.latency
        return PipelineStatus.Latency(
            count: latency.count, p50: latency.quantile(0.5), p90: latency.quantile(0.9), p99: latency.quantile(0.99),
            p999: latency.quantile(0.999), histogram: latency)
    }
}
