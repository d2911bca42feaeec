internal import Actors
internal import Cluster
internal import Coordination
internal import Dataflow
internal import Log

/// A view that the workers give up within a step.
struct Trouble {
    var view: RelationID
    /// Otherwise it is too large.
    var isSlow: Bool
}

/// Commands to dataflows: their baselines, their sinks, and views that are too large or too slow.
extension World {
    /// Gives a command to all nodes.
    mutating func command(_ index: Int, _ drive: Drive, _ command: EpochDriver.Command, _ dataflow: DataflowID) {
        var command = command
        if case .install(var setup, let isNew) = command,
            let epoch = setup.baseline?.epoch ?? drive.progress.checkpoint(of: dataflow)?.manifest.epoch
        {
            guard let source = source(of: epoch, for: &setup, dataflow, index, drive) else {
                let failure = CoordinationError(.sourceFailed, "snapshot \(epoch) cannot be read")
                return step(index, .event(.failed(dataflow, failure)), in: 1_000)
            }
            drive.restores[dataflow] = source
            command = .install(setup, isNew: isNew)
        }
        if case .run(let plan) = command, let order = plan.move { mayCrash(in: order, drive) }
        if sinks.isOn { commandSinks(index, drive, command, dataflow) }
        machines[index].calls += 1
        let order = machines[index].calls
        drive.pending[dataflow] = (order, Set(drive.nodes))
        if mutant == .commitWithoutReports, case .run = command { drive.pending[dataflow]?.nodes = [drive.own] }
        for node in drive.nodes { call(index, node, .work(command, dataflow, order: order)) }
    }

    /// All nodes have carried out a command.
    mutating func commanded(_ index: Int, _ drive: Drive, _ command: EpochDriver.Command, _ dataflow: DataflowID) {
        if let source = drive.restores.removeValue(forKey: dataflow) {
            occurred(.dataflowRestored)
            return self.command(index, drive, .restore(source), dataflow)
        }
        guard case .run(let plan) = command else { return self.drive(index, .done(dataflow, [])) }
        let reached = dataflow == .main ? progress[drive.generation]?[drive.own]?.frontier : nil
        let source = SourceReport(
            table: "t", partition: Self.input, position: plan.bounds[Self.input]?.end ?? reached ?? 0,
            counters: SourceCounters(), highestEventTime: nil)
        var report = StepReport(worker: 0, sources: [source], bytesRead: [:])
        if let trouble = drive.troubles.removeValue(forKey: dataflow) {
            if trouble.isSlow { report.slow = [trouble.view] } else { report.overgrown = [trouble.view: 1 << 30] }
        }
        self.drive(index, .done(dataflow, [report]))
    }

    private mutating func source(
        of epoch: Epoch, for setup: inout DataflowSetup, _ dataflow: DataflowID, _ index: Int, _ drive: Drive
    ) -> SnapshotSource? {
        let kept = machines[index].core?.state.snapshots ?? []
        let checkpoint = drive.progress.checkpoint(of: dataflow)
        guard let manifest = checkpoint?.manifest ?? kept.first(where: { $0.epoch == epoch }),
            let content = contents[manifest.allFiles[0]]
        else { return nil }
        // Sometimes the newest of several is damaged.
        if !isLiveness, kept.count > 1, manifest == kept.last, sinks.random.chance(100) { return nil }
        let owners = drive.progress.owners
        do throws(CoordinationError) {
            guard let checkpoint else { return try setup.begin(with: manifest, content, in: dataflow, owners: owners) }
            var source = try setup.resume(from: checkpoint, content, in: dataflow)
            if !source.cuts.isEmpty { occurred(.sinkResumedAtCheckpoint) }
            if mutant == .checkpointForgetsCuts { source.cuts = [:] }
            return source
        } catch {
            fail("S2", error.message)
            return nil
        }
    }

    private mutating func commandSinks(
        _ index: Int, _ drive: Drive, _ command: EpochDriver.Command, _ dataflow: DataflowID
    ) {
        var (spoiled, snapshot): (Set<RelationID>, [RelationID: SinkShard]) = ([], [:])
        switch command {
        case .install(let setup, _):
            let views = setup.nodes.compactMap { if case .view(let view) = $0.kind { view.id } else { nil } }
            let own = setup.copies.map { $0.departure == nil ? Set(views).subtracting($0.views) : [$0.payer] }
            drive.views[dataflow, default: []].formUnion(own ?? Set(views))
            if setup.handover != nil { occurred(.sinkHandedOver) }
            if let departure = setup.copies?.departure {
                occurred(departure.remembersRows ? .rowsRemembered : .sinkDeparted)
            }
        case .adopt(_, _, let other):
            let views = drive.views.removeValue(forKey: other) ?? []
            drive.views[.main, default: []].formUnion(views)
        case .remove(let ids, _, _): drive.views[.main]?.subtract(ids)
        case .close(let other), .joinSlice(_, let other): drive.views[other] = nil
        case .restore(let source): snapshot = sinks.saved[source.files.first?.first ?? ""] ?? [:]
        case .run(let plan):
            drive.views[dataflow]?.subtract((plan.setAside ?? []).flatMap(\.names))
            spoiled = spoil(plan, index, drive)
        }
        let problem = drive.shards.carryOut(
            command, dataflow, inputs: sinks.relations, spoiled: spoiled, snapshot: snapshot)
        if let problem { fail("O1", problem) }
    }

    /// Sometimes a view of the dataflow is given up. Returns it and its readers.
    private mutating func spoil(_ plan: StepPlan, _ index: Int, _ drive: Drive) -> Set<RelationID> {
        guard !isLiveness, sinks.random.chance(plan.dataflow == .main ? 20 : 40),
            let state = machines[index].core?.state
        else { return [] }
        let views = (drive.views[plan.dataflow] ?? []).filter { state.catalog[$0] != nil }.sorted()
        guard !views.isEmpty else { return [] }
        let trouble = Trouble(
            view: views[sinks.random.below(views.count)], isSlow: plan.viewTime != nil && sinks.random.chance(400))
        drive.troubles[plan.dataflow] = trouble
        occurred(trouble.isSlow ? .viewSlow : .viewTooLarge)
        var spoiled: Set<RelationID> = [trouble.view]
        for relation in state.catalog.ordered where relation.dependencies.contains(where: spoiled.contains) {
            spoiled.insert(relation.id)
        }
        return spoiled
    }

    /// Appends the record and reads it back.
    mutating func suspend(_ index: Int, _ drive: Drive, _ record: ControlRecord.Suspend, _ dataflow: DataflowID) {
        guard machines[index].logCuts == 0 else { return step(index, .suspend(record, dataflow), in: 300_000) }
        var record = record
        record.author = drive.own.incarnation
        append(.control(.suspend(record)))
        readControl(index)
        if machines[index].drive === drive { self.drive(index, .suspended(dataflow)) }
    }
}
