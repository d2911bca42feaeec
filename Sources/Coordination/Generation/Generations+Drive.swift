internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Logging

/// Does the I/O that moves the pipeline from one epoch (one numbered step over a batch of input) to the next. This code
/// runs on the driver, the one node that begins and commits epochs.
///
/// ``EpochDriver`` is a state machine without I/O. It asks for effects, such as "poll for input" or "send this command
/// to the workers". The loop in ``Generations`` hands each effect to this file, which carries it out and returns the
/// result as the state machine's next event. The file also updates the rates after each commit, and derives the state
/// machine's settings from the node's configuration.
///
/// The longer effects have files of their own: `Generations+Commands.swift` sends commands to the workers,
/// `Generations+Epochs.swift` reads and writes the topic of epochs, and `Generations+Suspending.swift` suspends views.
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
                "views take too long to process their new rows. So that they do not delay other views, they are rebuilt in the background \(time), and show their last rows until they have caught up",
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

    /// A tick is a record of the wall-clock time in the log. While a sink is under a row policy that reads the clock,
    /// an epoch with a new tick gets one more tick. The policy then judges the epoch's rows by a time at which all of
    /// them had been written.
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
