internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Logging

/// Carries out the effects of the ``EpochDriver``.
extension Generations {
    /// Carries out an effect that needs no answer. Returns false for other effects.
    func doAtOnce(_ effect: EpochDriver.Effect) -> Bool {
        switch effect {
        case .begin, .open, .look, .fix, .record, .suspend, .command, .save, .checkpoint, .noteMove, .openSink:
            return false
        case .runSink(let sink, _):
            sinks.expectRun(of: sink)
            return false
        case .stopSink(let id): sinks.stop(id)
        case .committed(let before, let isLive): noteCommit(after: before, isLive: isLive)
        case .caughtUp:
            recovery = context.now - began
            context.logger.info("ready", metadata: ["records": "\(current.progress.committed.frontier.total)"])
        case .publish(let notice): publish(notice)
        case .finish, .hurry: current.announce(effect)
        case .sourceStopped:
            current.announce(effect)
            sources.outside.updates.notify()
        case .buildFailed(let names, let error):
            context.logger.error(
                "relations cannot be built",
                metadata: [
                    "names": "\(control.state.catalog.names(of: names).joined(separator: ", "))",
                    "error": "\(error.message)",
                ])
        case .heldUp(let names, let pause):
            let time = pause == 0 ? "now" : "in \(pause / 1_000_000) s"
            context.logger.warning(
                "views take too long over their new rows: \(time) they are built again beside the others, and show their last rows until then",
                metadata: ["views": "\(control.state.catalog.names(of: names).joined(separator: ", "))"])
        case .unreported(let other): membership.feed(.unreported(other))
        case .end(let error):
            context.logger.debug("the generation's epochs have ended", metadata: ["reason": "\(error.message)"])
        }
        return true
    }

    /// Carries out an effect, and returns the event that reports its result to the driver.
    func carryOut(_ effect: EpochDriver.Effect, _ part: Part) async -> EpochDriver.Event {
        var dataflow = DataflowID.main
        do throws(CoordinationError) {
            switch effect {
            case .begin(let other, let delay): return await begin(other, after: delay, part)
            case .open: return .opened(try await open(part))
            case .look(let wait): return .looked(try await look(after: wait))
            case .fix(let frontier, let limited):
                let fixed = await withLastTick(try await sources.aligned(frontier, limited: limited))
                return .fixed(fixed, clock: try await ticks.time(at: fixed))
            case .record(let record):
                try await append(record)
                return .recorded
            case .suspend(let record, let target):
                dataflow = target
                try await suspend(record)
                return .suspended(dataflow)
            case .command(var command, let target):
                dataflow = target
                if case .run(var plan) = command {
                    plan.hasStages = true
                    command = .run(plan)
                }
                return .done(dataflow, try await carryOut(command, dataflow, part.group))
            case .save(let manifest, let content):
                return await snapshots.save(manifest, content, part)
            case .checkpoint(let id, let draft, let content):
                return .checkpointed(id, await snapshots.save(draft, content, of: id, part))
            case .noteMove(let record, let handover):
                try await note(record, handover, part)
                return .moveNoted
            case .openSink(let sink): return await sinks.open(sink, part)
            case .runSink(let sink, let since):
                return .sinkEnded(sink.id, await sinks.run(sink, since: since, part))
            case .committed, .caughtUp, .publish, .finish, .hurry, .sourceStopped, .buildFailed, .heldUp,
                .stopSink, .unreported, .end:
                preconditionFailure("\(effect) is done at once")
            }
        } catch {
            return .failed(dataflow, error)
        }
    }

    private func look(after wait: EpochDriver.Wait) async throws(CoordinationError) -> EpochDriver.InputPoll {
        do throws(CoordinationError) {
            var look = try await sources.look(after: wait, demand: served.gate.demand)
            look.pinned = served.pinned
            return look
        } catch  where error.code == .indefinite {
            // It is unknown whether the epoch was recorded. The next generation finds out by reading the log.
            mayBeginAgain = true
            throw CoordinationError(.superseded, error.message)
        }
    }

    private func suspend(_ record: ControlRecord.Suspend) async throws(CoordinationError) {
        var record = record
        record.author = membership.own?.incarnation
        var backoff = Backoff(first: .milliseconds(20), most: .seconds(2))
        while true {
            do throws(CoordinationError) {
                _ = try await control.decide(.suspend(record))
                return
            } catch {
                // The views are gone, or suspended already.
                if error.code == .conflict { return }
                context.logger.debug("a view could not be suspended yet", metadata: ["error": "\(error)"])
            }
            do {
                try await Task.sleep(for: backoff.next())
            } catch {
                throw CoordinationError(.stopped, "the node is stopping")
            }
        }
    }

    private func carryOut(
        _ command: EpochDriver.Command, _ dataflow: DataflowID, _ group: WorkerGroup
    ) async throws(CoordinationError) -> [StepReport] {
        switch command {
        case .run(let plan):
            if let start: SnapshotSource = checkpoints.removeValue(forKey: dataflow) {
                try await group.perform(RestoreDataflow(source: start))
                context.logger.info("a replay goes on from its checkpoint")
            }
            let byMember: [[StepReport]] = try await group.perform(RunStep(plan: plan))
            if dataflow == .main { copied = byMember.map { $0.compactMap(\.copied).max() ?? 0 } }
            let reports: [StepReport] = byMember.flatMap { $0 }
            served.appendTimes.read(reports)
            return reports.sorted { $0.worker < $1.worker }
        case .install(var setup, let isNew):
            if !state.crashes.isEmpty { setup.suspects = state.crashes.values.joined().compactMap(\.records) }
            setup.looksUpCountedRows = state.wire >= WireVersions.safeDefaults
            if isNew { try await group.perform(OpenDataflow(dataflow: dataflow)) }
            let start: SnapshotSource? =
                dataflow == .main
                ? nil
                : try await replays.prepare(
                    &setup, in: dataflow, owners: current.progress.owners,
                    from: current.progress.checkpoint(of: dataflow))
            try await sources.open(setup, group)
            try await install(setup, dataflow, group)
            // A checkpoint is restored only before the first step. The main dataflow waits for this installation, and
            // must not also wait for a checkpoint to be read.
            checkpoints[dataflow] = current.progress.checkpoint(of: dataflow) == nil ? nil : start
            if let start, checkpoints[dataflow] == nil { try await group.perform(RestoreDataflow(source: start)) }
        case .restore(let source):
            do throws(CoordinationError) {
                try await group.perform(RestoreDataflow(source: source))
            } catch {
                // A single node gives up a snapshot even after a temporary failure, because no other node could take
                // over.
                let isDamage = error.code == .sourceFailed
                guard isDamage || error.code == .superseded && context.cluster == nil, !Task.isCancelled else {
                    throw error
                }
                // The partly restored state is useless. New workers begin with an older snapshot.
                snapshots.giveUp(source.epoch, error, isDamage: isDamage)
                mayBeginAgain = true
                throw CoordinationError(
                    .superseded, "the snapshot of epoch \(source.epoch) cannot be read: \(error.message)")
            }
        case .adopt(let nodes, let tables, let from):
            replays.release(from)
            try await group.perform(AdoptDataflow(dataflow: from, nodes: nodes, tables: tables))
        case .joinSlice(let partialBackfill, let from):
            replays.release(from)
            do throws(CoordinationError) {
                let reports: [StepReport] = try await group.perform(
                    MergeSlice(partialBackfill: partialBackfill, dataflow: from)
                ).flatMap {
                    $0
                }
                let sums: [PartialBackfillReport] = reports.compactMap(\.spliced)
                context.logger.info(
                    "a slice was joined with the rest",
                    metadata: [
                        "read": "\(sums.reduce(0) { $0 + $1.recordsRead })",
                        "built": "\(sums.reduce(0) { $0 + $1.entriesBuilt })",
                        "entries": "\(sums.reduce(0) { $0 + $1.entries })",
                    ])
                return reports
            } catch {
                // Some operators may already have merged the slice, so new workers begin without it.
                mayBeginAgain = true
                throw CoordinationError(.superseded, error.message)
            }
        case .remove(let names, let nodes, let topics):
            try await group.perform(RemoveNodes(names: names, nodes: nodes))
            try await sources.close(topics, group)
        case .close(let from):
            replays.release(from)
            try await group.perform(CloseDataflow(dataflow: from))
        }
        return []
    }

    /// Installs operators. If some cannot be installed, this suspends only the relations that need them.
    private func install(_ setup: DataflowSetup, _ dataflow: DataflowID, _ group: WorkerGroup)
        async throws(CoordinationError)
    {
        do throws(CoordinationError) {
            try await group.perform(InstallNodes(setup: setup, dataflow: dataflow))
        } catch {
            guard error.code == .refused else { throw error }
            guard dataflow == .main else { throw CoordinationError(.sourceFailed, error.message) }
            let idle = state.idle
            for node in setup.nodes {
                guard let fault = state.installError(of: [node]) else { continue }
                let readers = state.readers { $0.id == node.id }
                for relation in state.catalog.ordered
                where readers.contains(relation.id) && !state.idle.contains(relation.id) {
                    let reason = "its plan cannot be run: \(fault)"
                    try await suspend(
                        ControlRecord.Suspend(views: [relation.id: relation.sequence], epoch: nil, reason: reason))
                }
            }
            guard state.idle != idle else { throw error }
            // The workers have a part of the graph. New ones begin without these relations.
            mayBeginAgain = true
            throw CoordinationError(.superseded, error.message)
        }
    }

    /// Asks a node whether it takes part, and waits until it does.
    private func begin(_ other: NodeID, after delay: Int64, _ part: Part) async -> EpochDriver.Event {
        guard let remote = part.remotes.first(where: { $0.node == other }) else {
            preconditionFailure("\(other) has no share in generation \(part.generation)")
        }
        do {
            try await Task.sleep(for: .microseconds(delay))
            try await remote.begin()
            return .began(other)
        } catch let error as CoordinationError {
            return .unreached(other, error)
        } catch {
            return .failed(.main, CoordinationError(.stopped, "the generation is over"))
        }
    }

    /// Opens the edges once all nodes accept them, and takes over the epochs.
    private func open(_ part: Part) async throws(CoordinationError) -> EpochDriver.Opening {
        try await openEdges(of: part)
        for remote in part.remotes { try await remote.connect() }
        let cutOff: Set<NodeID> = membership.membersWithoutLog
        async let release: Void = appends.releaseOthers(and: cutOff)
        let writer = try await context.openWriter("coordinator")
        do { try await release } catch { throw error as? CoordinationError ?? CoordinationError(.stopped, "\(error)") }
        current.epochWriter = writer
        current.epochLog = try await readEpochs()
        let (last, beforeLast): (EpochRecord?, EpochRecord?) = (current.epochLog.last, current.epochLog.beforeLast)
        try await ticks.find()
        let clock: Int64? = if let last { try await ticks.time(at: last.frontier) } else { nil }
        try await control.readOn()
        try await suspendTrapping()
        let (sinks, unreadable) = try await sinks.open()
        snapshots.beginRun(of: Term(writer.epoch))
        var snapshot: SnapshotStart? = try await handedOverStart(after: last, sinks: sinks, part)
        if snapshot == nil {
            snapshot = try await snapshots.start(last, clock: clock, sinks: sinks, owners: part.placement.owners)
        }
        var opening = EpochDriver.Opening(
            term: Term(writer.epoch), last: last, clock: clock, sinks: sinks, snapshot: snapshot)
        (opening.unreadableSinks, opening.beforeLast) = (unreadable, beforeLast)
        if context.cluster != nil { opening.earlier = current.epochLog.earlier }
        opening.owners = part.placement.owners
        return opening
    }

    /// Suspends each view that has crashed a node twice at the same records, because it would crash this node too.
    private func suspendTrapping() async throws(CoordinationError) {
        for (name, crashes) in state.crashes.sorted(by: { $0.key < $1.key }) where crashes.count > 1 {
            guard let sequence = state.catalog[name]?.sequence else { continue }
            let reason =
                "it has ended a node twice, at \(crashes[1].place). "
                + (crashes[1].kill.map { "The node was killed after \($0)" } ?? state.blame(forCrashIn: [name])
                    ?? "That is a fault in Dataprism; please report it")
            try await suspend(ControlRecord.Suspend(views: [name: sequence], epoch: nil, reason: reason))
        }
    }

    /// Records a commit for the rates and latencies, which count only records that arrived after the node started.
    private func noteCommit(after before: Frontier, isLive: Bool) {
        let committed = current.committed
        sources.outside.noteCommit()
        context.configuration.logFields.set(epoch: committed.epoch)
        let moved: Set<String> = isLive ? Set(committed.frontier.moved(since: before).keys.map(\.topic)) : []
        let topics: [ControlState.Topic] = moved.compactMap(state.topic(inFrontiers:))
        served.throughput.emitted(topics, from: before, to: committed.frontier)
        served.throughput.committed(committed.frontier, after: before, epochs: 1, state)
        served.appendTimes.committed(topics, from: before, to: committed.frontier)
        sinks.committed()
    }

    /// While a sink is under a policy that reads the clock, an epoch with a new tick gets one more tick. The policy
    /// then judges the epoch's rows by a time at which all of them had been written.
    private func withLastTick(_ frontier: Frontier) async -> Frontier {
        let before: Int64 = current.progress.committed.frontier[SystemTopic.clock]
        let state: ControlState = control.state
        guard frontier[SystemTopic.clock] > before, state.sinks.contains(where: state.hasClockPolicy) else {
            return frontier
        }
        var extended: Frontier = frontier
        do throws(CoordinationError) { extended[SystemTopic.clock] = try await ticks.tick() } catch {
            // The ticks wait for a later epoch, and so does the sink.
            extended[SystemTopic.clock] = before
        }
        return extended
    }

    // MARK: The epochs' topic

    /// Reads the newest epochs, and waits while the log does not answer.
    private func readEpochs() async throws(CoordinationError) -> EpochLog {
        let log: EpochLog = try await EpochLog.read(context, waits: true)
        try log.checkNewest()
        return log
    }

    private func append(_ record: EpochRecord) async throws(CoordinationError) {
        guard let epochWriter = current.epochWriter else {
            preconditionFailure("epochs begin after the writer is open")
        }
        var record: EpochRecord = record
        record.clock = try await ticks.time(at: record.frontier)
        let append: PartitionAppend = try current.epochLog.append(record)
        let result = try await context.retrying { () async throws(LogError) in
            do throws(LogError) {
                return try await epochWriter.append([append], idempotency: nil)
            } catch {
                // Callers that change the catalog or want a snapshot wait for an epoch. They must not wait until
                // somebody makes room on the disk.
                if error.code == .diskFull {
                    snapshots.end(CoordinationError(error))
                    changes.end(
                        CoordinationError(
                            .diskFull,
                            "the change is recorded, and takes effect once the log's disk has free space: \(error.message)"
                        ))
                }
                throw error
            }
        }
        current.epochLog.stored(at: result.firstOffsets.first ?? 0, count: append.count)
    }
}

extension RuntimeConfiguration {
    func driver(isAlone: Bool) -> EpochDriver.Settings {
        var settings = EpochDriver.Settings(
            limits: EpochClock.Limits(
                recordsMax: epochRecordsMax, bytesMax: epochBytesMax, tick: Int64(virtualTick / .microseconds(1))))
        settings.limits.delayMax = Int64(delayMax / .microseconds(1))
        settings.beginLimit = Int64(beginLimit / .microseconds(1))
        settings.viewTime = Int64(viewTime / .microseconds(1))
        settings.snapshotInterval = snapshots?.interval.map { Int64($0 / .microseconds(1)) }
        // A single node knows all its readers, so it need not keep old epochs for a while. In a cluster, other nodes
        // may read an epoch that is no longer the newest.
        if isAlone { settings.keptTime = 0 }
        return settings
    }
}
