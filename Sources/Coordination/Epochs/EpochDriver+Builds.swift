internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// Builds relations whose sources were read already. A lane of their own replays the sources, while the main lane goes
/// on.
extension EpochDriver {
    mutating func build(_ new: [GraphNode], _ inputs: Inputs, _ activation: Activation, _ turn: inout Turn) {
        var setup = LaneSetup(nodes: [], sources: [])
        // Views that are fed in later are replaced by sources without records at first.
        let read: [OperatorID] =
            activation.catalog.nodes(ownedBy: inputs.tables).map(\.id) + inputs.views.values.map(\.output)
        for node in activation.catalog.nodes(among: inputs.shared.union(read)) {
            if case .view(let view) = node.kind, inputs.views[view.id]?.output == node.id {
                setup.nodes.append(
                    GraphNode(
                        id: node.id, kind: .source(table: view.id), inputs: [], types: node.types, owner: node.owner))
            } else if inputs.tables.contains(node.owner) || inputs.shared.contains(node.id) {
                setup.nodes.append(node)
            }
        }
        begin(setup, for: new, inputs, activation, &turn)
    }

    /// Opens the lane of a build. `given` has the operators that it does not take over. nil if it cannot be built.
    @discardableResult
    mutating func begin(
        _ given: LaneSetup, for new: [GraphNode], _ inputs: Inputs, _ activation: Activation, _ turn: inout Turn
    ) -> LaneID? {
        var setup: LaneSetup = given
        setup.nodes += new
        setup.splice = slice(of: activation)
        setup.inherited = activation.inherited
        // What is shared must lie where the main lane has it.
        let moved = spread.intersection(inputs.shared).filter { _ in given.taps == nil }
        setup.spread = moved.isEmpty ? nil : moved
        forgetMoves(of: new)
        let touched = inputs.tables.union(activation.tables)
        for topic in turn.fold.topics(of: touched) {
            let tables = topic.tables.filter { touched.contains($0.schema.id) }
            guard !tables.isEmpty else { continue }
            setup.sources.append(LaneSetup.Source(topic, tables: tables, keeping: activation.tables))
        }
        let lane = LaneID(nextLane)
        let carried: Set<RelationID> = activation.tables.filter { activation.catalog[$0]?.inheritance?.rows != nil }
        if let table = setup.takeRows(
            of: inputs.tables.union(carried), in: lane, below: clock.frontier, avoid: passedOver, turn.fold)
        {
            refuse(activation, without: table, &turn)
            return nil
        }
        nextLane += 1
        builds[lane] = Build(
            version: activation.version, ids: Set(activation.ids), nodes: Set(new.map(\.id)),
            shared: inputs.shared, tables: activation.tables, topics: setup.sources.map(\.name), seeds: inputs.views,
            start: setup.starts)
        builds[lane]?.splice = setup.splice
        turn.effects.append(.command(.install(setup, isNew: true), lane))
        return lane
    }

    /// The lane has finished its command. It continues with steps until it is at most one epoch behind.
    mutating func builtOn(_ lane: LaneID, _ stepReports: [StepReport], _ turn: inout Turn) {
        for report in stepReports {
            if let failure = report.failures.values.first(where: \.isShort) {
                return buildFailed(lane, CoordinationError(.sourceFailed, failure.message), &turn)
            }
        }
        builds[lane]?.reports.take(stepReports)
        followTaps(of: lane, stepReports, &turn)
        guard let build = builds[lane] else { preconditionFailure("nothing is built in lane \(lane.rawValue)") }
        builds[lane]?.finished = build.position
        if case .changing(.closingUp(lane)) = phase { return takeOver(lane, &turn) }
        if build.isCancelled || build.isOvergrown || isNearlyDone(build, turn.now) {
            builds[lane]?.isEnding = true
            turn.effects.append(.hurry)
        } else {
            runStep(of: lane, &turn)
            tellProgress(of: lane, &turn)
        }
    }

    /// Other nodes learn of a build with each epoch. Without input, there is none.
    private mutating func tellProgress(of lane: LaneID, _ turn: inout Turn) {
        guard let told: Instant = builds[lane]?.told else {
            builds[lane]?.told = turn.now
            return
        }
        guard isCaughtUp, turn.now - told >= 500_000 else { return }
        builds[lane]?.told = turn.now
        publish(&turn)
    }

    /// How long the main lane may wait for a build's last steps, in microseconds.
    private static let closingLimit: Int64 = 100_000

    /// Whether the build can finish quickly. The main lane stands still during its last steps, and its previous step
    /// shows how long they will take.
    private func isNearlyDone(_ build: Build, _ now: Instant) -> Bool {
        if let departure = build.course?.departure { return departure.isDone }
        guard build.course?.stops.isEmpty != false else { return false }
        // The changes that its taps have got meanwhile may take as long.
        if build.taps != nil, now - build.began > Self.closingLimit, build.lag(to: clock.frontier) == 0,
            build.taps?.upTo != committed.epoch
        {
            return false
        }
        let lag = build.lag(to: clock.frontier)
        guard build.step > 0, lag > 0 else { return build.step > 0 }
        let expected = Double(now - build.began) * Double(lag) / Double(max(build.stepRecords, 1))
        return lag <= settings.limits.recordsMax && expected <= Double(Self.closingLimit)
    }

    mutating func buildFailed(_ lane: LaneID, _ error: CoordinationError, _ turn: inout Turn) {
        builds[lane]?.failure = error
        builds[lane]?.isEnding = true
        if case .changing(.tapping(lane)) = phase { return takeOver(lane, &turn) }
        if case .changing(.closingUp(lane)) = phase { return takeOver(lane, &turn) }
        turn.effects.append(.hurry)
    }

    private static let stepRecordsMin: Double = 16_384

    private mutating func runStep(of lane: LaneID, _ turn: inout Turn) {
        guard var build = builds[lane] else { return }
        // Steps of about a second, so that progress is visible, but none too small to be worth a step.
        let perSecond: Double = Double(build.stepRecords) * 1e6 / Double(max(turn.now - build.began, 1))
        let records: Int64 = Int64(min(Double(settings.limits.recordsMax), max(perSecond, Self.stepRecordsMin)))
        build.step += 1
        build.began = turn.now
        let stop = build.course?.stops.first
        let departs: Bool = stop == nil && build.course?.departure != nil
        let target: Frontier = stop?.frontier ?? (departs ? Frontier() : clock.frontier)
        build.stepRecords = min(build.lag(to: target), records)
        var bounds: [TopicPartition: SourceBound] = [:]
        for (partition, position) in build.position {
            let end = min(max(position, target[partition]), position + records)
            bounds[partition] = SourceBound(end: end, readAheadEnd: clock.frontier[partition])
            build.position[partition] = end
        }
        build.clock = departs ? nil : stop.map(\.clock) ?? time
        // State that a view's rows will still need must not expire before they are fed in.
        let watermarks = build.seeds.isEmpty ? build.reports.watermarks(turn.fold) : [:]
        var plan = StepPlan(
            lane: lane, step: build.step, epoch: ViewShard.replayEpoch + build.step, bounds: bounds,
            watermarks: watermarks, clock: build.clock, forgetBefore: ViewShard.replayEpoch + build.step - 1)
        plan.memoryLimits = memoryLimits(turn.fold)
        if !build.seeds.isEmpty { plan.awaitsSeeds = true }
        if case .changing(.closingUp(lane)) = phase { build.taps?.close(&plan) }
        build.taps?.feed(&plan, upTo: committed.epoch)
        if let stop, build.lag(to: target) == 0 {
            plan.cuts = stop.cuts
            build.course?.stops.removeFirst()
        } else if departs {
            (plan.seeds, plan.departs) = (build.course?.departure?.seeds ?? [], true)
            build.course?.departure?.isDone = true
        }
        builds[lane] = build
        turn.effects.append(.command(.run(plan), lane))
    }

    /// Between two epochs, brings the build to the main lane's frontier and hands over its operators, or gives it up.
    mutating func takeOver(_ lane: LaneID, _ turn: inout Turn) {
        guard let build = builds[lane], !endReplay(lane, &turn) else { return }
        if build.isCancelled || build.isOvergrown || build.failure != nil {
            if build.isOvergrown, !build.isCancelled {
                beginAnew(build, &turn)
            } else if let failure = build.failure, !build.isCancelled, build.course != nil {
                tryAgain(build, after: failure, &turn)
            } else if let failure = build.failure, !build.isCancelled {
                for id in build.ids { failedBuilds[id] = failure.message }
                turn.effects.append(.buildFailed(build.ids.sorted(), failure))
                finish(build.version, failure, &turn)
            }
            phase = .changing(.givingUp(lane))
            turn.effects.append(.command(.close(lane), .main))
        } else if let departure = build.course?.departure {
            var next = Activation(again: build, turn.fold)
            next.handover = Course.Handover(lane: lane, pointsPassed: departure.pointsPassed)
            changes.append(next)
            phase = .changing(.givingUp(lane))
            turn.effects.append(.command(.close(lane), .main))
        } else if build.lag(to: clock.frontier) > 0 || build.step == 0 || build.replayed != nil
            || build.course != nil && build.clock != time
            || build.taps?.isClosed == false
        {
            phase = .changing(.closingUp(lane))
            runStep(of: lane, &turn)
        } else {
            phase = .changing(.adopting(lane))
            nodes.formUnion(build.nodes)
            turn.effects.append(.command(.adopt(build.nodes, tables: build.tables, from: lane), .main))
        }
    }

    /// A build's lane ends before it is done: some of its relations are suspended, or what it reads is built again.
    private mutating func beginAnew(_ build: Build, _ turn: inout Turn) {
        let idle = turn.fold.idle
        guard let id = build.ids.intersection(idle).min() else {
            // Whoever waits for it waits on.
            return changes.append(Activation(again: build, turn.fold))
        }
        let reason = turn.fold.suspension(of: id) ?? "it is suspended"
        finish(build.version, CoordinationError(.tooLarge, reason), &turn)
        // It is not in the main lane, which has the tables' other readers.
        self.build(again: build.ids.subtracting(idle), beside: idle, turn.fold)
    }

    mutating func adopted(_ lane: LaneID) {
        guard let build = builds.removeValue(forKey: lane) else { return }
        reports.merge(build.reports, tables: build.tables)
        readTopics.formUnion(build.topics)
        topics.touched?.formUnion(build.topics)
        seed(build.seeds)
        activate(build.ids, atNextEpoch: true)
        notePartial(build)
    }
}
