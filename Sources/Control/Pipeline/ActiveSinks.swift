package import Actors
internal import Cluster
internal import Dataflow
package import Log

/// A sink writes the changes of a view to another system, and records each written batch in a small log of its own. Its
/// task may run only while the main dataflow (the running graph of operators) computes the sink's current input, and
/// only one node may write that log. This type tracks the state of every sink, and decides when to open its log and
/// when to start and stop its task. It also plans how a sink switches to another input when its SQL has changed.
///
/// The ``Pipeline`` calls `review` after events, and passes on the answers to the effects that open, run and stop
/// sinks. `SinkProgress` decides what each sink writes, and ``Resumption`` how a sink's changes are computed again.
package struct ActiveSinks: Sendable {
    /// ```
    /// opening ──► resting ──the main dataflow has it──► running ──its input goes──► stopping ──► opening
    /// ```
    /// Opening a sink's log fences all who wrote to it. So while a sink rests, its last batch is known for certain, and
    /// it can be built again from that.
    package enum State: Sendable, Equatable {
        case opening
        case resting(last: SinkRecord?)
        /// The sink is writing. The main dataflow has had it since this epoch.
        case running(since: Epoch)
        case stopping
        /// The sink stays stopped until it is built again. Without an epoch, it is not known what the sink has written.
        case failed(String, since: Epoch?)
    }

    /// Why a sink's task is over.
    package enum Ending: Sendable {
        case stopped
        /// Another node has opened its log.
        case fenced
        case failed(String)
    }

    /// The state of each sink, by ``SinkDefinition/id``.
    package private(set) var states: [Int64: State] = [:]
    /// The sinks of the catalog.
    package private(set) var sinks: [SinkDefinition] = []
    /// Sinks that begin once a snapshot has them.
    package private(set) var awaitingSnapshot: Set<Int64> = []
    /// Sinks whose last batch could not be read. No snapshot has them, because it would not know what they have
    /// written.
    private(set) var unreadable: Set<RelationID> = []
    /// By sink, the ``SinkInput/sequence`` of both ends of its last batch, when its log was last opened.
    private(set) var writtenInputs: [Int64: Set<Int64>] = [:]
    /// Sinks whose changes have stayed in the main dataflow while their log is opened again.
    private var keptUp: Set<Int64> = []
    /// The versions of the catalog, the control state and the active relations at the last review, or nil if the next
    /// event must be followed by one.
    private var reviewed: [Int64]?
    private var catalogVersion: Int64?

    private mutating func read(_ controlState: ControlState) {
        if exchange(&catalogVersion, with: controlState.catalogVersion) != controlState.catalogVersion {
            sinks = controlState.sinks
        }
    }

    /// Takes the result of opening all sinks' logs at the start of a recovery. Returns the last batches that count.
    mutating func open(_ opening: EpochDriver.Opening, _ controlState: ControlState) -> [RelationID:
        SinkRecord]
    {
        read(controlState)
        var written = opening.sinks
        for sink in sinks {
            if let reason = opening.unreadableSinks[sink.id] {
                states[sink.id] = .failed(reason, since: nil)
                unreadable.insert(sink.relation)
                continue
            }
            let state = state(after: opening.sinks[sink.relation], reached: opening.last?.epoch ?? 0)
            states[sink.id] = state
            note(opening.sinks[sink.relation], of: sink.id)
            written[sink.relation] = if case .resting(let last) = state { sink.written(last) } else { nil }
        }
        return written
    }

    /// The sinks whose last batch has rows of a former input.
    func exchanged(_ written: [RelationID: SinkRecord]) -> [RelationID] {
        sinks.filter { sink in
            written[sink.relation].map { ($0.from ?? $0.to).input != sink.input || $0.to.input != sink.input } == true
        }.map(\.relation)
    }

    private mutating func note(_ last: SinkRecord?, of id: Int64) {
        writtenInputs[id] = Set([last?.from, last?.to].compactMap { $0.map { $0.input ?? id } })
    }

    /// Returns a sink's state after its log is opened. A batch beyond the known epochs comes from a later driver or
    /// another log, so the sink fails.
    private func state(after last: SinkRecord?, reached epoch: Epoch) -> State {
        guard let end = last?.to.epoch, end > epoch else { return .resting(last: last) }
        return .failed("it has written epoch \(end), and the log's last one is \(epoch)", since: nil)
    }

    mutating func opened(
        _ id: Int64, _ last: Result<SinkRecord?, CoordinationError>, _ queue: ChangeQueue, _ dataflow: MainDataflow,
        _ pass: inout Pass
    ) {
        reviewed = nil
        switch last {
        case .failure(let error): states[id] = .failed(error.message, since: nil)
        case .success(let last):
            // A sink that did not wait for this answer was built as one that has written nothing.
            if let sink = sinks.first(where: { $0.id == id }), sink.written(last) != nil,
                since(sink, queue, dataflow) != nil,
                !keptUp.contains(id)
            {
                return ended(id, .fenced, &pass)
            }
            states[id] = state(after: last, reached: dataflow.committed.epoch)
            note(last, of: id)
        }
        if !queue.waiting.isEmpty { pass.effects.append(.hurry) }
    }

    mutating func ended(_ id: Int64, _ ending: Ending, _ pass: inout Pass) {
        reviewed = nil
        switch (ending, states[id]) {
        case (.fenced, _):
            // A node that ran the sinks earlier may have woken up and written more. Only a new recovery can continue
            // after those batches.
            let name = sinks.first { $0.id == id }.map { pass.controlState.catalog.name(of: $0.relation) } ?? "\(id)"
            pass.effects.append(.end(CoordinationError(.superseded, "another node has opened sink \"\(name)\"")))
        case (.failed(let reason), .running(let since)): states[id] = .failed(reason, since: since)
        case (.stopped, .running):
            keptUp.insert(id)
            states[id] = nil
        default: states[id] = nil
        }
    }

    /// The epoch from which the main dataflow has the sink with its present input.
    private func since(_ sink: SinkDefinition, _ queue: ChangeQueue, _ dataflow: MainDataflow) -> Epoch? {
        queue.waiting.contains { $0.ids.contains(sink.relation) } ? nil : dataflow.activeSince[sink.relation]
    }

    /// Opens, starts and stops sinks, as far as that is due. Returns whether one has begun to wait for a snapshot.
    mutating func review(_ queue: ChangeQueue, _ dataflow: MainDataflow, _ pass: inout Pass) -> Bool {
        let versions = [pass.controlState.version, dataflow.activeVersion]
        guard dataflow.catchUp.isDone, reviewed != versions else { return false }
        reviewed = versions
        read(pass.controlState)
        let ids = Set(sinks.map(\.id))
        awaitingSnapshot.formIntersection(ids)
        keptUp.formIntersection(ids)
        writtenInputs = writtenInputs.filter { ids.contains($0.key) }
        for (id, state) in states.sorted(by: { $0.key < $1.key }) where !ids.contains(id) {
            switch state {
            case .running: stopSink(id, &pass)
            case .resting, .failed: states[id] = nil
            case .opening, .stopping: break
            }
        }
        let awaiting: Set<Int64> = awaitingSnapshot
        for sink in sinks { review(sink, since: since(sink, queue, dataflow), dataflow, &pass) }
        return !awaiting.isSuperset(of: awaitingSnapshot)
    }

    private mutating func review(_ sink: SinkDefinition, since: Epoch?, _ dataflow: MainDataflow, _ pass: inout Pass) {
        switch states[sink.id] {
        case nil: openSink(sink, &pass)
        case .failed(_, let began?) where began != since: openSink(sink, &pass)
        case .running(let began) where began != since: stopSink(sink.id, &pass)
        case .resting(let last):
            guard let since else { return }
            guard since <= dataflow.committed.epoch else { return reviewed = nil }
            if dataflow.settings.snapshotInterval != nil, needsSnapshot(sink, last, pass.controlState) {
                awaitingSnapshot.insert(sink.id)
                return
            }
            awaitingSnapshot.remove(sink.id)
            keptUp.remove(sink.id)
            states[sink.id] = .running(since: since)
            pass.effects.append(.runSink(sink, since: since))
        case .opening, .running, .stopping, .failed: break
        }
    }

    private mutating func openSink(_ sink: SinkDefinition, _ pass: inout Pass) {
        states[sink.id] = .opening
        pass.effects.append(.openSink(sink))
    }

    private mutating func stopSink(_ id: Int64, _ pass: inout Pass) {
        states[id] = .stopping
        pass.effects.append(.stopSink(id))
    }

    /// Whether a sink must wait for a snapshot before it writes. Where records were deleted, only a snapshot can show
    /// what the sink has written of an input.
    private func needsSnapshot(_ sink: SinkDefinition, _ last: SinkRecord?, _ controlState: ControlState) -> Bool {
        guard last == nil || last?.to.input != sink.input, controlState.hasCutTables,
            let relation = controlState.catalog[sink.relation]
        else { return false }
        return controlState.snapshots.last?.has(relation) != true
    }

    // MARK: Another input

    /// Plans the switch of a sink to its next input. While the main dataflow has both inputs, their difference comes
    /// from the shards. Returns nil if the sink needs a backfill instead.
    ///
    /// - Parameter coming: relations that the main dataflow does not have yet.
    func handover(to id: RelationID, coming: Set<RelationID>, _ dataflow: MainDataflow, _ controlState: ControlState)
        -> SinkHandover?
    {
        guard let sink: Relation = controlState.catalog[id],
            let history: SinkHistory = sink.history, let input: SinkInput = history.inputs.last,
            let last: GraphNode = input.nodes.last, last.owner != id, dataflow.has(last.owner),
            !unreadable.contains(last.owner), controlState.suspension(of: id) == nil
        else { return nil }
        if case .failed(_, nil) = states[history.id] { return nil }
        func find(_ id: OperatorID) -> GraphNode? { controlState.nodes.last { $0.id == id } }
        let isSame: Bool = hasSameRows(sink, as: input, dataflow, controlState)
        guard let own: GraphNode = sink.node.flatMap(find),
            let next = SinkHandover.Path(to: own, readsRecords: isSame, find: find),
            let former = SinkHandover.Path(
                to: last, readsRecords: isSame, find: { id in input.nodes.last { $0.id == id } ?? find(id) }),
            former.nodes.allSatisfy({ dataflow.nodes.contains($0.id) }),
            // The former sink gets no more changes of a view that has lost its operators.
            former.inputs.allSatisfy({ dataflow.nodes.contains($0.id) || dataflow.hasJustBegunToBorrow($0.owner) }),
            former.inputs.allSatisfy({ dataflow.has($0.owner) }), former.nodes.allSatisfy({ find($0.id) == nil })
        else { return nil }
        guard next.inputs.allSatisfy({ dataflow.has($0.owner) || coming.contains($0.owner) }) else { return nil }
        var handover = SinkHandover(from: former, to: next, after: dataflow.clock.epoch)
        if isSame { handover.hasSameRows = true }
        return handover
    }

    /// Whether the sink's operators are equivalents of the former input's, over tables that have accepted the same
    /// records so far.
    private func hasSameRows(
        _ sink: Relation, as input: SinkInput, _ dataflow: MainDataflow, _ controlState: ControlState
    ) -> Bool {
        guard sink.inheritsAllState, sink.inheritance?.terms == nil else { return false }
        let read = Set(input.nodes.flatMap(\.inputs)).subtracting(input.nodes.map(\.id))
        let former: Set<RelationID> = Set(controlState.catalog.nodes(among: read).map(\.owner))
        return controlState.otherTables(Set(controlState.tables(under: sink.id).map(\.id)), than: former)?.allSatisfy {
            dataflow.haveJudgedAlike($0.key, $0.value, controlState)
        } == true
    }

    /// Notes that a sink continues with the changes of the version that it replaces.
    mutating func keepChanges(of sink: RelationID, _ controlState: ControlState) {
        if let id: Int64 = controlState.catalog[sink]?.history?.id { keptUp.insert(id) }
    }
}

extension MainDataflow {
    /// Whether a sink can switch to its next input now. A relation that was only just activated gets its rows with the
    /// next epoch.
    func allows(_ handover: SinkHandover) -> Bool {
        isCommitted(handover.former.sink)
            && handover.next.inputs.allSatisfy { handover.hasSameRows == true ? isCommitted($0.owner) : has($0.owner) }
    }
}

extension Recovery {
    /// Returns the sinks that depend on the time, and for which the replay could not reconstruct what they have
    /// written: the clock was ahead at their stop, or went back between two stops.
    func misledSinks(_ dataflow: MainDataflow, _ controlState: ControlState) -> Set<RelationID> {
        var sinks: [RelationID] = []
        var reached: Int64 = snapshot?.manifest.clock ?? .min
        for stop in stops {
            let isAhead: Bool = stop.isAhead(of: dataflow.time)
            // Where records are gone, no operator followed the clock back then.
            if isAhead || stop.clock ?? .max < reached && !controlState.hasCutTables { sinks += stop.sinks }
            if !isAhead { reached = max(reached, stop.clock ?? .min) }
        }
        return sinks.isEmpty ? [] : controlState.clockReaders.intersection(sinks).filter(dataflow.has)
    }
}

extension ControlState {
    /// The sinks that have a target, in order of creation.
    package var sinks: [SinkDefinition] { catalog.relations(with: .sink).compactMap { SinkDefinition($0, catalog) } }
}
