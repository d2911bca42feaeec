internal import Actors
internal import Cluster
internal import Coordination
internal import Dataflow
internal import Log

/// What processes do in a generation: its driver's shell, and the workers of all.
extension World {
    /// The partition that the tables read.
    static let input = TopicPartition("t", 0)

    // MARK: Taking part

    mutating func adopted(_ index: Int, _ assignment: Assignment, driver: NodeID?) {
        var assignment = assignment
        if mutant == .misreadAssignment, index % 2 == 1 { assignment.owners.append(assignment.owners.removeFirst()) }
        guard assignments.count >= assignment.generation.rawValue else {
            return fail(
                "C3", "\(machines[index].name) adopts generation \(assignment.generation), which is not in the log")
        }
        var known = assignments[Int(assignment.generation.rawValue) - 1].assignment
        // Its tasks may have been placed anew meanwhile.
        known.tasks = assignment.tasks
        // And its vnodes may have moved, if this node has no part.
        if assignment.owners == machines[index].core?.state.cluster.assignment?.owners,
            machines[index].core?.own.map(known.contains) == false
        {
            known.owners = assignment.owners
        }
        if assignment != known { fail("C2", "\(machines[index].name) has another generation \(assignment.generation)") }
        rest(index)
        guard let own = machines[index].core?.own, assignment.contains(own) else { return }
        machines[index].part = (assignment.generation, -1)
        guard driver == own else { return }
        machines[index].drive = Drive(
            generation: assignment.generation, own: own, nodes: assignment.nodes, mutant: mutant)
        drive(index, .begin(with: assignment.nodes.filter { $0 != own }))
    }

    /// What belongs to earlier generations stops.
    mutating func rest(_ index: Int) {
        machines[index].part = (0, -1)
        machines[index].drive = nil
    }

    /// A call of the driver has arrived.
    mutating func serve(_ call: DriverCall, at index: Int) {
        guard let core = machines[index].core, core.own == call.node else {
            return answer(call, at: index, isDone: false)
        }
        switch core.gate.judge(call.generation, commandOf: call.sender) {
        case .refused:
            occurred(.staleCommandRefused)
            return answer(call, at: index, isDone: false)
        case .ahead:
            occurred(.commandAhead)
            wake(index, in: 1_000)
            return answer(call, at: index, isDone: false)
        case .accepted: break
        }
        checkCommand(index, call)
        guard violation == nil else { return }
        guard machines[index].part.generation == call.generation else { return answer(call, at: index, isDone: false) }
        switch call.command {
        case .begin: answer(call, at: index, isDone: true)
        case .work(let command, _, _): work(index, call, command)
        case .write:
            let time = 1_000 + machines[index].random.below(1_500_000 as Int64)
            queue.push(.processed(index, boot: machines[index].boot, call), at: now + time)
        case .notice(let notice):
            if notice.epoch > machines[index].part.committed { serve(index, notice) }
            answer(call, at: index, isDone: true)
        }
    }

    private mutating func work(_ index: Int, _ call: DriverCall, _ command: EpochDriver.Command) {
        var time: Int64 = 500
        if case .run(let plan) = command {
            // A replay takes longer.
            time += machines[index].random.below(plan.epoch <= 0 ? 400_000 : 20_000)
            // Every other backfill lasts long enough for checkpoints.
            if sinks.isOn, !isLiveness, plan.dataflow.rawValue % 2 == 1, plan.snapshot == nil { time += 2_200_000 }
            sendFrames(index, call.generation)
        }
        queue.push(.processed(index, boot: machines[index].boot, call), at: now + time)
    }

    private mutating func sendFrames(_ index: Int, _ generation: Generation) {
        guard let own = machines[index].core?.own else { return }
        let nodes = assignments[Int(generation.rawValue) - 1].assignment.nodes
        for _ in 0..<min(3, nodes.count - 1) {
            let node = nodes[trafficRandom.below(nodes.count)]
            guard let to = machine(named: node.name), to != index else { continue }
            deliver(.frame(generation, from: index, sender: own, to: to, target: node), index, to)
        }
    }

    mutating func processed(_ index: Int, _ call: DriverCall) {
        guard machines[index].part.generation == call.generation, let own = machines[index].core?.own else {
            return answer(call, at: index, isDone: false)
        }
        if case .work(.run, _, _) = call.command, isStalled(index, in: call.generation) {
            return queue.push(.processed(index, boot: machines[index].boot, call), at: now + 300_000)
        }
        if !machines[index].broken.isEmpty, call.command.needsSnapshots {
            return answer(call, at: index, isDone: false)
        }
        if case .write(let epoch, let run) = call.command {
            return answer(call, at: index, isDone: writeFiles(own, call.generation, epoch, run))
        }
        guard case .work(var command, let dataflow, _) = call.command else {
            return answer(call, at: index, isDone: false)
        }
        if mutant == .restoreWithoutSeek, case .install(var setup, let isNew) = command {
            for source in setup.sources.indices {
                for table in setup.sources[source].tables.indices { setup.sources[source].tables[table].start = [:] }
            }
            command = .install(setup, isNew: isNew)
        }
        if call.generation < machines[index].core?.state.cluster.generation ?? 0 {
            fail("C3", "\(own) works for generation \(call.generation)")
        }
        var kept: SavedState?
        if case .restore(let source) = command, source.isInMemory == true {
            kept = keptState(of: own, in: call.generation, at: source.epoch)
            guard kept != nil else { return }
        }
        let (trimmed, disk) = (inputsTrimmed, disk)
        let problem = progress[call.generation, default: [:]][own, default: Workers()].carryOut(
            command, dataflow, trimmed: trimmed, disk: disk, kept: kept)
        if let problem {
            // A replay that had begun before fails, and the next generation begins behind what was deleted.
            let isOlder = assignments[Int(call.generation.rawValue) - 1].readable < inputsTrimmedAt
            // A late driver may have replaced an old snapshot while it was read.
            guard isOlder && problem.hasSuffix("deleted") || problem.hasSuffix("gone") else {
                return fail("S3", "\(own) in generation \(call.generation): \(problem)")
            }
            return answer(call, at: index, isDone: false)
        }
        switch command {
        case .adopt: occurred(.viewBuiltAside)
        case .run(let plan) where !plan.seeds.isEmpty: occurred(.viewFedIn)
        default: break
        }
        answer(call, at: index, isDone: true)
    }

    // MARK: Calls

    mutating func call(_ index: Int, _ node: NodeID, _ command: DriverCall.Command) {
        guard let drive = machines[index].drive, let to = machine(named: node.name) else { return }
        machines[index].calls += 1
        let call = DriverCall(
            number: machines[index].calls, command: command, generation: drive.generation, from: index,
            boot: machines[index].boot, sender: drive.own, node: node)
        drive.calls[call.number] = call
        bill?.add(call, among: drive.nodes.count)
        if keepsTrace { note("\(drive.own) calls \(node) of \(drive.generation): \("\(command)".prefix(120))") }
        if node == drive.own {
            queue.push(.command(call, to: index), at: now + 10)
        } else if !machines[to].isUp, cuts[index * plan.nodes + to] == 0 {
            fail(call, in: 300)
        } else if let delay = reliableTransit(index, to) {
            queue.push(.command(call, to: to), at: now + delay)
        } else {
            fail(call, in: Drive.callTimeout)
        }
    }

    private mutating func answer(_ call: DriverCall, at index: Int, isDone: Bool) {
        let event = SimulationEvent.answer(call.from, boot: call.boot, call: call.number, isDone: isDone)
        if index == call.from {
            queue.push(event, at: now + 10)
        } else if let delay = reliableTransit(index, call.from) {
            queue.push(event, at: now + delay)
        } else {
            fail(call, in: Drive.callTimeout)
        }
    }

    private mutating func fail(_ call: DriverCall, in delay: Int64) {
        queue.push(.answer(call.from, boot: call.boot, call: call.number, isDone: false), at: now + delay)
    }

    /// As a connection carries it: what is lost is sent again; nil over a link that is cut.
    private mutating func reliableTransit(_ from: Int, _ to: Int) -> Int64? {
        guard cuts[from * plan.nodes + to] == 0, cuts[to * plan.nodes + from] == 0 else { return nil }
        var repeats: Int64 = 0
        while repeats < 6 {
            if let delay = transit(from, to) { return delay + repeats * 200_000 }
            repeats += 1
        }
        return nil
    }

    mutating func answered(_ index: Int, _ number: Int, isDone: Bool) {
        guard let drive = machines[index].drive, let call = drive.calls.removeValue(forKey: number),
            call.generation == drive.generation
        else { return }
        let gone = CoordinationError(.superseded, "\(call.node) does not do it")
        switch call.command {
        case .notice: break
        case .write(let epoch, _): written(index, drive, by: call.node, epoch, isDone: isDone)
        case .begin: self.drive(index, isDone ? .began(call.node) : .unreached(call.node, gone))
        case .work(let command, let dataflow, let order):
            guard drive.pending[dataflow]?.order == order else { return }
            guard isDone else {
                drive.pending[dataflow] = nil
                return self.drive(index, .failed(dataflow, gone))
            }
            drive.pending[dataflow]?.nodes.remove(call.node)
            guard drive.pending[dataflow]?.nodes.isEmpty == true else { return }
            drive.pending[dataflow] = nil
            commanded(index, drive, command, dataflow)
        }
    }

    // MARK: Driving

    /// Hands the event to the process' driver and carries out what it wants.
    mutating func drive(_ index: Int, _ event: EpochDriver.Event) {
        guard let drive = machines[index].drive, let controlState = machines[index].core?.state else { return }
        for effect in drive.handle(event, controlState: controlState, now: machines[index].local(now)) {
            // What one asks for may have ended it.
            guard machines[index].drive === drive, violation == nil else { return }
            interpret(index, drive, effect)
        }
    }

    private mutating func interpret(_ index: Int, _ drive: Drive, _ effect: EpochDriver.Effect) {
        switch effect {
        case .begin(let node, let delay): step(index, .begin(node), in: delay)
        case .open: step(index, .open, in: 500 + logRandom.below(plan.logDelayMost))
        case .look(.none): look(index)
        case .look(let wait):
            if case .until(let time) = wait {
                drive.wakesAt = time
                step(index, .endWait(time), in: max(machines[index].time(of: time) - now, 1))
            }
            drive.isLooking = true
            if plan.sharesSyncs, let controlState = machines[index].core?.state {
                drive.makeOffer(after: ledger.last, controlState)
            }
        case .hurry: if drive.isLooking { look(index) }
        case .fix(let frontier, _): step(index, .event(.fixed(frontier, clock: nil)), in: 10)
        case .record(let record):
            drive.record = record
            append(index, record)
            if mutant == .acknowledgeBeforeFold { step(index, .recorded(record), in: 1) }
        case .command(let command, let dataflow): self.command(index, drive, command, dataflow)
        case .save(let manifest, let content): save(index, drive, manifest, content)
        case .checkpoint(let dataflow, let draft, let content): checkpoint(index, drive, dataflow, draft, content)
        case .noteMove(let record, let handover):
            step(index, .noteMove(record, handover), in: 500 + logRandom.below(plan.logDelayMost))
        case .publish(var notice):
            guard notice.isReady else { return }
            if mutant == .noticeForgetsMoves { notice.owners = nil }
            if mutant == .noticeForgetsSplit { notice.split = nil }
            checkOwners(notice.owners, split: notice.split, in: drive.generation, at: notice.epoch, by: "the notice")
            serve(index, notice)
            checkVersion(index, drive, notice)
            for node in drive.nodes where node != drive.own { call(index, node, .notice(notice)) }
        case .suspend(let record, let dataflow):
            step(index, .suspend(record, dataflow), in: 500 + sinks.random.below(plan.logDelayMost))
        case .openSink(let sink): step(index, .openSink(sink), in: 500 + sinks.random.below(plan.logDelayMost))
        case .runSink(let sink, let since): runSink(index, drive, sink, since: since)
        case .stopSink(let id):
            drive.sinks[id]?.isStopping = true
            wakeSinks(index, drive)
        case .committed: wakeSinks(index, drive)
        case .unreported(let node): feed(index, .unreported(node))
        case .end(let error):
            note("\(drive.own) ends generation \(drive.generation): \(error.message)")
            machines[index].drive = nil
            feed(index, .broke(generation: drive.generation, reason: "asked"))
        case .caughtUp, .finish, .sourceStopped, .buildFailed, .heldUp: break
        }
    }

    mutating func step(_ index: Int, _ step: DriveStep, in delay: Int64) {
        guard let generation = machines[index].drive?.generation else { return }
        queue.push(.drive(index, boot: machines[index].boot, generation: generation, step), at: now + delay)
    }

    mutating func look(_ index: Int) {
        machines[index].drive?.isLooking = false
        step(index, .look, in: 200 + logRandom.below(min(5_000, plan.logDelayMost)))
    }

    private mutating func append(_ index: Int, _ record: EpochRecord) {
        guard let drive = machines[index].drive else { return }
        sendToLog(.epoch(record, writer: drive.writer, by: index, boot: machines[index].boot), by: index)
        step(index, .append(record), in: Drive.appendTimeout)
    }

    mutating func drive(_ index: Int, _ step: DriveStep) {
        guard let drive = machines[index].drive else { return }
        switch step {
        case .event(let event): self.drive(index, event)
        case .begin(let node): call(index, node, .begin)
        case .open:
            guard machines[index].logCuts == 0 else { return self.step(index, .open, in: 300_000) }
            epochWriter += 1
            drive.writer = epochWriter
            readControl(index)
            guard machines[index].drive === drive else { return }
            if ledger.last != nil { occurred(.epochOfEarlierTermAdopted) }
            var written: [RelationID: SinkRecord] = [:]
            for sink in machines[index].core?.state.sinks ?? [] {
                drive.logs[sink.id] = sinks.open(sink)
                written[sink.relation] = drive.logs[sink.id]?.last
            }
            let snapshot = handedOverStart(index, drive, written) ?? start(index, drive, written)
            guard violation == nil else { return }
            var opening = EpochDriver.Opening(
                term: Term(epochWriter), last: ledger.last, clock: nil, sinks: written, snapshot: snapshot)
            opening.owners = assignment(of: drive.generation).owners.map { Int32($0) }
            self.drive(index, .opened(opening))
        case .endWait(let time):
            if drive.isLooking, drive.wakesAt == time, machines[index].core?.state.cluster.move != nil { look(index) }
        case .look:
            guard machines[index].logCuts == 0 else { return self.step(index, .look, in: 300_000) }
            self.drive(index, .looked(EpochDriver.InputPoll(ends: [Self.input: inputs])))
        case .recorded(let record):
            guard drive.record == record else { return }
            drive.record = nil
            self.drive(index, .recorded)
        case .fenced: self.drive(index, .failed(.main, CoordinationError(.stopped, "another writer follows")))
        case .append(let record): if drive.record == record { append(index, record) }
        case .saved(let epoch): readBack(index, drive, epoch)
        case .suspend(let record, let dataflow): suspend(index, drive, record, dataflow)
        case .openSink(let sink): openSink(index, drive, sink)
        case .sink(let id): sinkStep(index, drive, id)
        case .crash: crashInRelease(index)
        case .crashInMove(let victim, let state): crashInMove(victim, state)
        case .noteMove(let record, let handover): noteMove(index, drive, record, handover)
        }
    }

    /// Appends an epoch's record if its writer is the newest; the same record once more changes nothing.
    mutating func append(_ record: EpochRecord, writer: Int64, by index: Int, boot: Int) {
        let isFenced = writer != epochWriter
        if isFenced {
            occurred(.epochRecordRefused)
        } else if !ledger.indices.contains(Int(record.epoch.rawValue) - 1)
            || ledger[Int(record.epoch.rawValue) - 1] != record
        {
            if !record.follows(ledger.last) { fail("V3", "epoch \(record.epoch) does not follow the one before") }
            ledger.append(record)
        }
        queue.push(
            .drive(index, boot: boot, generation: record.generation, isFenced ? .fenced : .recorded(record)),
            at: now + 500 + logRandom.below(plan.logDelayMost))
    }

    // MARK: Clients

    /// Records come, and at times somebody creates a view or drops one.
    mutating func write() {
        inputs += 100 + changeRandom.below(3_000 as Int64)
        for index in machines.indices where machines[index].isUp && !machines[index].isPaused {
            guard let drive = machines[index].drive else { continue }
            if drive.isLooking { takeInput(index, drive) }
            if drive.isReady, let state = machines[index].core?.state, let change = sinkChange(state, by: drive.own) {
                sendToLog(.control(change), by: index)
            }
            if drive.isReady, let state = machines[index].core?.state { release(index, drive, state) }
            if drive.isReady, changeRandom.chance(80), let state = machines[index].core?.state,
                let change = change(state, by: drive.own, isOld: machines[index].isOld)
            {
                sendToLog(.control(change), by: index)
            }
        }
    }

    /// Wakes a waiting driver. If it has left an offer, the input's commit also records the epoch.
    private mutating func takeInput(_ index: Int, _ drive: Drive) {
        guard var record = drive.offer.take(), drive.writer == epochWriter, machines[index].logCuts == 0 else {
            return look(index)
        }
        record.frontier[Self.input] = inputs
        if !record.follows(ledger.last) { fail("V3", "offered epoch \(record.epoch) does not follow the one before") }
        ledger.append(record)
        occurred(.epochRecordedWithInput)
        drive.isLooking = false
        var found = EpochDriver.InputPoll(ends: [Self.input: inputs])
        found.isRecorded = true
        step(index, .event(.looked(found)), in: 200 + logRandom.below(plan.logDelayMost))
    }

    /// A change that the coordinator decides; nil for one that it refuses.
    private mutating func change(_ state: ControlState, by author: NodeID, isOld: Bool) -> ControlRecord? {
        if changeRandom.chance(200), let trim = askForRoom(state, by: author) { return trim }
        let views = state.catalog.ordered.filter { $0.isQueryable && !Self.isReleased($0) }
        if views.count > 3, let last = views.last {
            return .change(
                .init(after: state.catalogVersion, operations: drop(last, state), author: author.incarnation))
        }
        let input = changeRandom.chance(500) ? state.catalog["t"] : views.last
        guard let input else { preconditionFailure("the table is always there") }
        if state.idle.contains(input.id) { return nil }
        // Some statements have something in them that only the newer build knows.
        let isNew = !isOld && changeRandom.chance(300)
        if isNew, mutant != .deployUnreadable, !state.cluster.registrations.allSatisfy({ reads($0.node) }) {
            occurred(.statementRefusedForOlderMember)
            return nil
        }
        let name = "\(isNew ? "n" : "w")\(state.nextOffset)"
        let view = Self.view(name, of: input, id: state.catalog.nextOperator)
        return .change(
            .init(
                after: state.catalogVersion, operations: [.create(view)],
                author: author.incarnation))
    }

    /// What the member answers when it is asked whether it can read a statement that only the newer build knows.
    private func reads(_ node: NodeID) -> Bool {
        guard let index = machine(named: node.name) else { return false }
        return machines[index].core?.own == node && !machines[index].isOld
    }

    /// Whether only the newer build understands the record.
    static func isNew(_ entry: ControlEntry) -> Bool {
        switch entry {
        case .record(.change(let change)): change.operations.deployments.contains { $0.relation.name.hasPrefix("n") }
        case .record(.state(let state)): state.catalog.ordered.contains { $0.name.hasPrefix("n") }
        default: false
        }
    }

    /// A process that is started again may run the newer build; the older one cannot begin from a compacted state that it does not understand.
    mutating func upgrade(_ index: Int) {
        guard machines[index].isOld, machines[index].boot > 1 else { return }
        let cannotBegin = trimmed > 0 && Self.isNew(control[trimmed].entry)
        if cannotBegin || changeRandom.chance(500) { machines[index].isOld = false }
    }

    /// What a cluster's log begins with: a table, and a view of it.
    static var first: ControlRecord {
        let columns = [ColumnSchema(name: "k", type: .bigint)] + TableSchema.metadataColumns
        let schema = TableSchema(name: "t", topic: "t", columns: [columns[0]], format: .json, connector: "http")
        let node = GraphNode(
            id: OperatorID(1), kind: .source(table: "t"), inputs: [], types: columns.map(\.type), owner: "t")
        let table = Relation(
            name: "t", kind: .table(schema), columns: columns, node: node.id, isAppendOnly: true, dependencies: [],
            statement: "")
        return .change(
            .init(
                after: -1,
                operations: [
                    .create(Deployment(relation: table, graph: Graph(nodes: [node]))),
                    .create(view("v", of: table, id: 2)),
                ],
                start: Frontier(), partitions: ["t": 1]))
    }

    private static func view(_ name: String, of input: Relation, id: Int) -> Deployment {
        let node = GraphNode(
            id: OperatorID(id), kind: .view(OperatorKind.View(id: RelationID(name), key: [])),
            inputs: input.node.map { [$0] } ?? [], types: input.columns.map(\.type), owner: RelationID(name))
        let relation = Relation(
            name: name, kind: .materializedView, columns: input.columns, node: node.id, dependencies: [input.id],
            statement: "")
        return Deployment(relation: relation, graph: Graph(nodes: [node]))
    }
}
