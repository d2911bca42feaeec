package import Actors
internal import Cluster
internal import Dataflow
package import Log

/// What the driver knows of its generation's sinks.
package struct SinkRoster: Sendable {
    /// ```
    /// opening ──► resting ──the main lane has it──► running ──its input goes──► stopping ──► opening
    /// ```
    /// Opening a sink's log fences all who wrote to it. So while a sink rests, its last batch is known for certain, and it
    /// can be built again from that.
    package enum State: Sendable, Equatable {
        case opening
        case resting(last: SinkRecord?)
        /// With the epoch from which the main lane has it.
        case running(since: Epoch)
        case stopping
        /// Until it is built again. Without an epoch, what it has written is not known.
        case failed(String, since: Epoch?)
    }

    /// Why a sink's task is over.
    package enum Ending: Sendable {
        case stopped
        /// Another node has opened its log.
        case fenced
        case failed(String)
    }

    /// By ``SinkDefinition/id``.
    package fileprivate(set) var states: [Int64: State] = [:]
    /// The sinks of the catalog.
    package fileprivate(set) var sinks: [SinkDefinition] = []
    /// Sinks that begin once a snapshot has them.
    package fileprivate(set) var awaitingSnapshot: Set<Int64> = []
    /// Sinks whose last batch could not be read. No snapshot has them, because it would not know what they have written.
    fileprivate(set) var unreadable: Set<RelationID> = []
    /// Sinks whose changes have stayed in the main lane while their log is opened again.
    var keptUp: Set<Int64> = []
    /// The versions of the catalog, the control state and the active relations at the last review, or nil if the next
    /// event must be followed by one.
    fileprivate var reviewed: [Int64]?
    fileprivate var catalogVersion: Int64?

    fileprivate mutating func read(_ fold: ControlState) {
        guard catalogVersion != fold.catalogVersion else { return }
        (catalogVersion, sinks) = (fold.catalogVersion, fold.sinks)
    }
}

/// Which sinks run. ``SinkProgress`` decides what each of them writes, and ``Course`` how one is built again.
extension EpochDriver {
    /// The logs of all sinks were opened with the generation. Returns the last batches that count.
    mutating func takeOverSinks(_ opening: Opening, _ fold: ControlState) -> [RelationID: SinkRecord] {
        roster.read(fold)
        var written = opening.sinks
        for sink in roster.sinks {
            if let reason = opening.unreadableSinks[sink.id] {
                roster.states[sink.id] = .failed(reason, since: nil)
                roster.unreadable.insert(sink.relation)
                continue
            }
            let state = state(after: opening.sinks[sink.relation], reached: opening.last?.epoch ?? 0)
            roster.states[sink.id] = state
            written[sink.relation] = if case .resting(let last) = state { sink.written(last) } else { nil }
        }
        return written
    }

    /// A batch beyond the epochs is that of a later driver, or of another log.
    private func state(after last: SinkRecord?, reached epoch: Epoch) -> SinkRoster.State {
        guard let end = last?.to.epoch, end > epoch else { return .resting(last: last) }
        return .failed("it has written epoch \(end), and the log's last one is \(epoch)", since: nil)
    }

    mutating func sinkOpened(_ id: Int64, _ last: Result<SinkRecord?, CoordinationError>, _ turn: inout Turn) {
        roster.reviewed = nil
        switch last {
        case .failure(let error): roster.states[id] = .failed(error.message, since: nil)
        case .success(let last):
            // A sink that did not wait for this answer was built as one that has written nothing.
            if let sink = roster.sinks.first(where: { $0.id == id }), sink.written(last) != nil, since(sink) != nil,
                !roster.keptUp.contains(id)
            {
                return sinkEnded(id, .fenced, &turn)
            }
            roster.states[id] = state(after: last, reached: committed.epoch)
        }
        if !changes.isEmpty { turn.effects.append(.hurry) }
    }

    mutating func sinkEnded(_ id: Int64, _ ending: SinkRoster.Ending, _ turn: inout Turn) {
        roster.reviewed = nil
        switch (ending, roster.states[id]) {
        case (.fenced, _):
            // A former driver may have woken up. Only a new generation can go on behind what that wrote.
            let name = roster.sinks.first { $0.id == id }.map { turn.fold.catalog.name(of: $0.relation) } ?? "\(id)"
            end(CoordinationError(.superseded, "another node has opened sink \"\(name)\""), &turn)
        case (.failed(let reason), .running(let since)): roster.states[id] = .failed(reason, since: since)
        case (.stopped, .running):
            roster.keptUp.insert(id)
            roster.states[id] = nil
        default: roster.states[id] = nil
        }
    }

    /// The epoch from which the main lane has the sink with its present input.
    private func since(_ sink: SinkDefinition) -> Epoch? {
        changes.contains { $0.ids.contains(sink.relation) } ? nil : activeSince[sink.relation]
    }

    /// Opens, starts and stops sinks, as far as that is due.
    mutating func reviewSinks(_ turn: inout Turn) {
        let versions = [turn.fold.version, activeVersion]
        guard isCaughtUp, roster.reviewed != versions else { return }
        roster.reviewed = versions
        roster.read(turn.fold)
        let ids = Set(roster.sinks.map(\.id))
        roster.awaitingSnapshot.formIntersection(ids)
        roster.keptUp.formIntersection(ids)
        for (id, state) in roster.states.sorted(by: { $0.key < $1.key }) where !ids.contains(id) {
            switch state {
            case .running: stopSink(id, &turn)
            case .resting, .failed: roster.states[id] = nil
            case .opening, .stopping: break
            }
        }
        for sink in roster.sinks { review(sink, &turn) }
    }

    private mutating func review(_ sink: SinkDefinition, _ turn: inout Turn) {
        let since = since(sink)
        switch roster.states[sink.id] {
        case nil: openSink(sink, &turn)
        case .failed(_, let began?) where began != since: openSink(sink, &turn)
        case .running(let began) where began != since: stopSink(sink.id, &turn)
        case .resting(let last):
            guard let since else { return }
            guard since <= committed.epoch else { return roster.reviewed = nil }
            guard !needsSnapshot(sink, last, turn.fold) else {
                if roster.awaitingSnapshot.insert(sink.id).inserted { wantSnapshot(&turn) }
                return
            }
            roster.awaitingSnapshot.remove(sink.id)
            roster.keptUp.remove(sink.id)
            roster.states[sink.id] = .running(since: since)
            turn.effects.append(.runSink(sink, since: since, nets: resumesBuilds))
        case .opening, .running, .stopping, .failed: break
        }
    }

    private mutating func openSink(_ sink: SinkDefinition, _ turn: inout Turn) {
        roster.states[sink.id] = .opening
        turn.effects.append(.openSink(sink))
    }

    private mutating func stopSink(_ id: Int64, _ turn: inout Turn) {
        roster.states[id] = .stopping
        turn.effects.append(.stopSink(id))
    }

    /// Where records were deleted, only a snapshot can show what a sink has written of an input.
    private func needsSnapshot(_ sink: SinkDefinition, _ last: SinkRecord?, _ fold: ControlState) -> Bool {
        guard last == nil || last?.to.input != sink.input, settings.snapshotInterval != nil, fold.hasCutTables,
            let relation = fold.catalog[sink.relation]
        else { return false }
        return fold.snapshots.last?.has(relation) != true
    }
}

extension ControlState {
    /// The sinks that have a target, in order of creation.
    package var sinks: [SinkDefinition] { catalog.relations(with: .sink).compactMap { SinkDefinition($0, catalog) } }
}
