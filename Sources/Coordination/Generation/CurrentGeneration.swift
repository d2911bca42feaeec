internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Logging
internal import Synchronization

/// A generation is one assignment of work to the cluster's nodes, and a new one begins when a node comes, goes or
/// fails. This type holds the state of the generation that this node takes part in: the node's ``Part`` (its workers
/// and connections), and the ``EpochDriver`` (the state machine that runs the pipeline's steps, the epochs).
///
/// This type lets components use the generation without depending on ``Generations``, the main loop, which depends on
/// most of them. The main loop begins and ends the generation and carries out the driver's effects. The other
/// components read ``progress`` and make requests, such as ``requestSnapshot()``.
///
/// Each generation gets a new driver, which is told of catalog changes only on the node that runs the epochs. Calls
/// from other nodes get the part through ``part(_:)``, which refuses calls that belong to another generation.
@NodeActor final class CurrentGeneration {
    private let context: NodeContext
    private let control: ControlLog
    private let membership: NodeMembership
    /// This node's part in the generation, or nil while it has none.
    private(set) var part: Part?
    /// Whether the part's workers are running.
    private(set) var isAtWork = false
    /// Whether the generation runs no epochs, because of `--safe` or a missing plug-in. Changes of the catalog are then
    /// only recorded.
    private(set) var isPaused = false
    /// The writer of the epochs' topic, while this node drives.
    var epochWriter: (any LogWriter)?
    /// The newest records of the epochs' topic.
    var epochLog = EpochLog()
    /// The holds on input. They outlast a generation, because a change that is under way may be recorded in the next
    /// generation.
    var inputHolds = InputHolds()
    private var driver: EpochDriver
    /// The newest generation that was broken off, and why.
    private nonisolated let broken = Mutex<(generation: Generation, reason: String)>((0, ""))
    /// Notified when there may be something to do between two epochs.
    nonisolated let signal = AsyncSignal()
    /// Notified when this node's part in a generation may be over, or when another one may begin.
    nonisolated let partSignal = AsyncSignal()
    /// Announces each change of the catalog that has taken effect, or, with an error, that never will.
    nonisolated let finished = Events<(version: Int64, error: CoordinationError?)>()

    nonisolated init(_ context: NodeContext, control: ControlLog, membership: NodeMembership) {
        self.context = context
        self.control = control
        self.membership = membership
        driver = EpochDriver(generation: 0, settings: context.configuration.driver(isAlone: context.cluster == nil))
        control.accepted.listen(self) { $0.take($1) }
        membership.events.listen(self) { $0.take($1) }
    }

    /// Whether this node drives the epochs.
    var leads: Bool { part?.leads == true }
    var runsEpochs: Bool { leads && !isPaused }
    var progress: EpochProgress { driver.progress }
    /// The sources' reports alone, for appends, which need no other part of ``progress``.
    var sourceReports: SourceReports { driver.dataflow.sources.reports }
    var committed: EpochDriver.Committed { driver.committed }
    /// See ``EpochDriver/finished``.
    var finishedEpoch: EpochDriver.Committed? { driver.finished }
    /// The record for the next epoch, and the earliest time at which it is due. See ``EpochDriver/record(after:_:)``.
    var nextRecord: (record: EpochRecord, due: Int64)? {
        epochLog.last.flatMap { driver.record(after: $0, control.state) }.map { ($0, driver.dataflow.clock.restsUntil) }
    }
    /// The notice that tells other nodes what is committed.
    var notice: CommitNotice { driver.notice(control.state) }
    /// How long each step of the generation's recovery took.
    var recoverySteps: [RecoveryStep] { driver.recoverySteps(now: context.now) }

    // MARK: Requests

    /// Makes the next epoch take a snapshot, and begin even without input.
    func requestSnapshot() { tell(.wanted) }

    /// Makes the next snapshot a full one instead of an incremental one.
    func requestWholeSnapshot() { tell(.damaged) }

    /// Starts a partial backfill. ``finished`` announces its end under `version`, as for a change of the catalog.
    func requestReplay(_ partialBackfill: PartialBackfill, version: Int64) {
        tell(.replay(partialBackfill, version: version))
    }

    /// Returns the report of a partial backfill, or nil unless it was this generation's last one and has taken effect.
    func report(ofReplay version: Int64) -> PartialBackfillReport? { progress.report(ofReplay: version) }

    /// Whether the names of relations are being switched to other versions.
    var isSwitching: Bool { progress.isSwitching }

    /// Whether dead letters were dismissed that queries may still see.
    var hasDismissals: Bool { progress.hasDismissals(control.state) }

    /// A new table is about to read a topic that no other reads. These are the ends of its partitions.
    func found(topic: String, ends: [TopicPartition: Int64]) { tell(.found(topic: topic, ends: ends)) }

    /// Tells the driver to stop reading a topic.
    func stop(topic: String, _ source: StoppedSource) { tell(.stopped(topic: topic, source)) }

    /// Ends a generation of a cluster, from any thread. Once a stream of rows between two nodes has broken, the
    /// generation's results may be incomplete.
    nonisolated func breakOff(_ generation: Generation, _ reason: String) {
        broken.withLock { broken in
            if generation > broken.generation { broken = (generation, reason) }
        }
        partSignal.notify()
    }

    // MARK: Beginning and end

    /// Begins a generation with a new driver. `part` is nil if this node no longer has a part.
    func begin(_ part: Part?) {
        self.part = part
        isAtWork = part != nil
        isPaused = part != nil && membership.pause != nil
        // Changes that waited when the last generation ended belong to this one from its start.
        driver = EpochDriver(
            generation: part?.generation ?? 0, settings: driver.dataflow.settings,
            pending: runsEpochs ? progress.pending : [])
        context.eventBus.announce(.catalog)
    }

    /// Notes that the part's workers are stopping. The part's rows stay readable.
    func endWork() { isAtWork = false }

    /// Why the generation was broken off. nil if it was not.
    var breakReason: String? {
        let broken = broken.withLock { $0 }
        return broken.generation == part?.generation ? broken.reason : nil
    }

    private func take(_ event: NodeMembership.Event) {
        switch event {
        case .ended, .adopted:
            // From now on, nothing of an earlier part is accepted.
            if let part, part.generation != membership.adopted?.generation { part.exchange?.fence() }
        case .closed: signal.notify()
        case .read: return
        }
        partSignal.notify()
    }

    // MARK: The driver

    /// Passes on the answer to an effect. The caller carries out the effects that follow.
    func handle(_ event: EpochDriver.Event) -> [EpochDriver.Effect] {
        driver.handle(event, controlState: control.state, now: context.now)
    }

    /// Passes on an event that the driver did not ask for.
    private func tell(_ event: EpochDriver.Event) {
        for effect in handle(event) { announce(effect) }
    }

    /// Carries out one of the effects that can follow any event.
    func announce(_ effect: EpochDriver.Effect) {
        switch effect {
        case .finish(let version, let error): finished.send((version, error))
        case .hurry: signal.notify()
        case .sourceStopped(let topic, let source):
            context.logger.error(
                "a source has stopped",
                metadata: ["topic": "\(topic)", "error": "\(source.message)", "lost": "\(source.isLost)"])
            context.eventBus.announce(.catalog)
        default: preconditionFailure("only what was asked for is followed by work")
        }
    }

    private func take(_ accepted: ControlLog.Accepted) {
        let (record, before) = (accepted.record, accepted.before)
        noteEnd(of: record, before)
        // The log's change notification came before the record was applied, so the driver is woken again. It may have
        // to remove dead letters now.
        switch record {
        case .change, .trim, .cluster(.plan): signal.notify()
        default: break
        }
        // The next snapshot cannot add to one that is no longer kept.
        if case .snapshot(let snapshot) = record,
            before.snapshots.last.map({ snapshot.gone.contains($0.epoch) }) == true
        {
            if snapshot.made == nil, leads { requestWholeSnapshot() }
        }
        // Only the driver changes the running graph. A later driver installs the whole graph from the catalog.
        if runsEpochs,
            let activation = Activation(version: accepted.offset, record: record, before: before, after: control.state)
        {
            tell(.accepted(activation))
        }
    }

    /// Stops work for relations that are no longer wanted, even within a step.
    private func noteEnd(of record: ControlRecord, _ before: ControlState) {
        let names: Set<RelationID>
        switch record {
        // Queries read what a change replaces until the new relations have their rows.
        case .change(let change) where change.operations.deployments.isEmpty: names = Set(change.operations.dropped)
        case .suspend(let suspend): names = Set(suspend.views.keys)
        case .change, .resume, .snapshot, .trim, .crash, .access, .phases, .cluster, .state: return
        }
        guard let pool = part?.member.pool else { return }
        // Operators that others share stay, even if these others are still being built.
        pool.giveUp(names, only: Set(before.nodes(onlyFor: before.dependents(of: names)).map(\.id)))
    }

    // MARK: Calls from other nodes

    /// This node's part in a generation, for a call from another node.
    ///
    /// - Throws: `superseded` if this node takes part in another generation.
    func part(_ generation: Generation) throws(CoordinationError) -> Part {
        guard let part, part.generation == generation, membership.gate?.generation == generation else {
            // The log may already hold what the caller knows.
            control.signal.notify()
            let own = part?.generation ?? 0
            throw CoordinationError(
                .superseded,
                own == generation
                    ? "generation \(own) is over" : "this node takes part in generation \(own), not in \(generation)")
        }
        return part
    }

    /// Returns this node's part for a call that changes something. Throws unless the caller is the generation's driver.
    func part(_ generation: Generation, drivenBy caller: NodeID?) throws(CoordinationError) -> Part {
        let part = try part(generation)
        try checkCommand(of: caller, generation)
        return part
    }

    func checkCommand(of caller: NodeID?, _ generation: Generation) throws(CoordinationError) {
        if let caller, membership.gate?.judge(generation, commandOf: caller) == .accepted { return }
        control.signal.notify()
        throw CoordinationError(
            .superseded, "\(caller.map { "\($0)" } ?? "nobody") does not drive generation \(generation)")
    }
}
