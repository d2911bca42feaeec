internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// Builds relations again that existed before: as if they were new, or on a ``Course``.
extension EpochDriver {
    /// A snapshot that a relation's lane could not begin with, and why.
    struct Misfit: Sendable {
        var epoch: Epoch
        var reason: String
    }

    /// What is known of a relation's last batch.
    private enum Written {
        case nothing
        case batch(SinkRecord)
        /// Its log is not open yet.
        case open
        case unknown(String)
    }

    private func written(_ relation: Relation, _ fold: ControlState) -> Written {
        guard let sink = SinkDefinition(relation, fold.catalog) else { return .nothing }
        switch roster.states[sink.id] {
        case .resting(let last): return sink.written(last).map(Written.batch) ?? .nothing
        case .failed(let reason, nil): return .unknown(reason)
        default: return .open
        }
    }

    private func planner(for id: RelationID, _ fold: ControlState) -> CoursePlanner {
        let usable = fold.snapshots.reversed().filter { snapshot in
            resumesBuilds && snapshot.epoch <= committed.epoch
                && misfits[id]?.contains { $0.epoch == snapshot.epoch } != true
                && fold.frontier(of: snapshot).map(committed.frontier.covers) == true
        }
        let ordered = usable.filter { !passedOver.contains($0.epoch) } + usable.filter { passedOver.contains($0.epoch) }
        return CoursePlanner(fold: fold, snapshots: ordered, time: time)
    }

    /// Relations that are resumed get another try. Those whose build has not noticed the suspension yet go on with that.
    mutating func resuming(_ activation: Activation, _ fold: ControlState) -> Activation {
        guard case .build(let ids, _) = activation.change else { return activation }
        for id in ids { failedBuilds[id] = nil }
        var coming = coming
        // A lane that is being closed has already queued all that goes on.
        if case .changing(.givingUp(let lane)) = phase, let closing = builds[lane]?.ids {
            coming.subtract(closing.subtracting(changes.flatMap(\.ids)))
        }
        let rest = Set(ids).subtracting(coming)
        guard rest.count < ids.count else { return activation }
        let nodes = fold.missing(again: rest, beside: fold.idle.union(fold.dependents(of: coming).subtracting(rest)))
        return Activation(building: rest, nodes, version: activation.version, fold: fold)
    }

    /// A sink that goes on where another one has stopped is no new one: it is built again, in a change of its own.
    mutating func separateExchanges(of activation: Activation) -> [Activation] {
        guard case .deploy(let ids, let nodes) = activation.change else { return [activation] }
        let sinks = ids.filter { activation.catalog[$0]?.history != nil }
        var parts: [Activation] = sinks.map { sink in
            var part = activation
            lastRebuild -= 1
            (part.version, part.change) = (lastRebuild, .build([sink], nodes.filter { $0.owner == sink }))
            return part
        }
        if sinks.count < ids.count {
            parts.insert(activation, at: 0)
            parts[0].change = .deploy(ids.filter { !sinks.contains($0) }, nodes.filter { !sinks.contains($0.owner) })
        }
        parts[0].version = activation.version
        return parts
    }

    /// Installs the first of the relations together with those that can go with it. The others follow in a change of
    /// their own.
    mutating func install(again own: [GraphNode], _ activation: Activation, _ turn: inout Turn) -> Outcome {
        let (fold, idle) = (turn.fold, turn.fold.idle)
        // Some may have been suspended or dropped since.
        let relations = activation.ids.compactMap { fold.catalog[$0] }.sorted { $0.sequence < $1.sequence }.filter {
            activation.catalog[$0.id]?.sequence == $0.sequence && !idle.contains($0.id) && !isInstalled($0.id)
        }
        guard let first = relations.first, relations.count == activation.ids.count else {
            build(again: Set(relations.map(\.id)), beside: idle, fold)
            finish(activation.version, nil, &turn)
            return .done
        }
        if let outcome: Outcome = handOver(activation, &turn) { return outcome }
        var batches: [RelationID: SinkRecord] = [:]
        for relation in relations {
            switch written(relation, fold) {
            case .nothing: break
            case .batch(let last): batches[relation.id] = last
            case .open: return .waits
            case .unknown(let reason):
                guard relations.count == 1 else { return split(activation, after: [first], fold) }
                fail(activation, reason, &turn)
                return .done
            }
        }
        let (group, choice) = choose(relations, batches, activation.handover, fold)
        guard group.count == relations.count else { return split(activation, after: group, fold) }
        // It may have inherited operators that still run, from a relation that was dropped since.
        let own = own.filter { !nodes.contains($0.id) }
        switch choice {
        case .afresh: return install(own, activation, &turn)
        case .course(let course): return install(own, activation, on: course, &turn)
        case .impossible(let reason):
            if resumesBuilds { suspend(activation, reason, &turn) } else { fail(activation, reason, &turn) }
            return .done
        }
    }

    /// How the first of the relations is built, and which others go with it.
    private func choose(
        _ relations: [Relation], _ batches: [RelationID: SinkRecord], _ handover: Course.Handover?, _ fold: ControlState
    ) -> (group: [Relation], CoursePlanner.Choice) {
        let first = relations[0]
        let planner = planner(for: first.id, fold)
        let failure: String = misfits[first.id]?.last.map { " (\($0.reason))" } ?? ""
        if let last = batches[first.id] {
            guard resumesBuilds else {
                return ([first], .impossible("its input was built again; it goes on once all nodes run this release"))
            }
            let choice = planner.choice(for: first, last, passed: handover?.pointsPassed)
            guard case .impossible(let reason) = choice else { return ([first], choice) }
            let remedy =
                "Import a snapshot that has it, or let it write all rows anew: ALTER SINK \(first.name) RESYNC"
            let problem = "what it had written by epoch \(last.to.epoch) is not known: \(reason)\(failure)"
            return ([first], .impossible("\(problem). \(remedy)"))
        }
        let ids = Set(relations.map(\.id))
        func baseline(_ relation: Relation) -> SnapshotManifest? {
            guard fold.snapshots.contains(where: { fold.begins(relation, with: $0) }) else { return nil }
            let own = fold.nodes(onlyFor: fold.dependents(of: [relation.id])).filter { $0.owner == relation.id }
            return self.planner(for: relation.id, fold).baseline(of: relation, own)
        }
        /// The first one and all that fit, unless they read one that does not.
        func group(_ fits: ([Relation]) -> Bool) -> [Relation] {
            var (group, left): ([Relation], Set<RelationID>) = ([first], [])
            for relation in fold.catalog.ordered where relation.id != first.id {
                if relation.dependencies.contains(where: left.contains) {
                    left.insert(relation.id)
                } else if ids.contains(relation.id) {
                    if fits(group + [relation]) { group.append(relation) } else { left.insert(relation.id) }
                }
            }
            return group
        }
        guard let snapshot = baseline(first) else {
            if !failure.isEmpty, let table = fold.cutTable(neededFor: [first.id]) {
                let problem =
                    "the first records of \"\(fold.catalog.name(of: table))\" were deleted, and no snapshot gives its state\(failure)"
                return ([first], .impossible(problem))
            }
            let group = group { batches[$0[$0.count - 1].id] == nil && baseline($0[$0.count - 1]) == nil }
            return (group, .afresh)
        }
        func course(_ group: [Relation]) -> Course? {
            planner.course(of: group, batches.filter { batch in group.contains { $0.id == batch.key } }, from: snapshot)
        }
        let group = group { $0.allSatisfy { fold.begins($0, with: snapshot) } && course($0) != nil }
        return (group, course(group).map(CoursePlanner.Choice.course) ?? .afresh)
    }

    /// Whoever waits for the change waits for the first group.
    private mutating func split(_ activation: Activation, after group: [Relation], _ fold: ControlState) -> Outcome {
        let first = Set(group.map(\.id))
        let rest = Set(activation.ids).subtracting(first)
        let nodes = fold.missing(again: first, beside: fold.idle.union(fold.dependents(of: rest)))
        changes.append(Activation(building: first, nodes, version: activation.version, fold: fold))
        build(again: rest, beside: fold.idle, fold)
        return .done
    }

    /// The relations stay without operators until somebody resumes them.
    mutating func suspend(_ activation: Activation, _ reason: String, _ turn: inout Turn) {
        var views: [RelationID: Int64] = [:]
        for id in activation.ids {
            views[id] = turn.fold.catalog[id]?.sequence
            misfits[id] = nil
        }
        let lane = LaneID(nextLane)
        nextLane += 1
        refusals[lane] = (activation.version, CoordinationError(.sourceFailed, reason))
        turn.effects.append(.suspend(ControlRecord.Suspend(views: views, epoch: nil, reason: reason), lane))
    }

    /// Opens the lane of a course. `own` are the operators that the main lane lacks.
    mutating func begin(_ course: Course, _ own: [GraphNode], _ activation: Activation, _ turn: inout Turn) {
        let fold = turn.fold
        let (ids, tables) = (Set(activation.ids), Inputs(of: course.nodes, fold.catalog).tables)
        var setup = LaneSetup(nodes: fold.nodes.filter { tables.contains($0.owner) } + course.nodes, sources: [])
        for topic in fold.orderedTopics {
            let read = topic.tables.filter { tables.contains($0.schema.id) }
            if !read.isEmpty { setup.sources.append(LaneSetup.Source(topic, tables: read, keeping: [])) }
        }
        var copies = Set(course.nodes.compactMap { if case .view(let view) = $0.kind { view.id } else { nil } })
        copies.subtract(course.departure.map { $0.seeds?.map(\.view) ?? [] } ?? Array(ids))
        setup.copies = LaneSetup.Copies(
            views: copies, payer: fold.catalog.ordered.first { ids.contains($0.id) }?.id ?? activation.ids[0],
            departure: course.departure.map { .init(sink: $0.sink, remembersRows: $0.seeds == nil) })
        setup.inherited = activation.handover.map { [course.departure?.sink ?? activation.ids[0]: $0.lane] }
        // Rows must lie where the main lane has them.
        let heirs: [RelationID: Inheritance]? = course.baseline.flatMap { fold.heirs(among: ids.union(tables), of: $0) }
        for (new, old) in (heirs ?? [:]).values.flatMap(\.operators)
        where spread.contains(OperatorID(old)) && !nodes.contains(OperatorID(new)) { spread.insert(OperatorID(new)) }
        let moved = spread.intersection(setup.nodes.map(\.id))
        setup.spread = moved.isEmpty ? nil : moved
        let lane = LaneID(nextLane)
        var start = setup.starts
        if let snapshot = course.baseline {
            setup.baseline = LaneSetup.Baseline(epoch: snapshot.epoch, cuts: course.cuts)
            setup.baseline?.heirs = heirs
            let frontier = Frontier(token: snapshot.frontier) ?? Frontier()
            for partition in start.keys { start[partition] = frontier[partition] }
        } else {
            let limit = course.stops.first?.frontier ?? clock.frontier
            if let table = setup.takeRows(of: tables, in: lane, below: limit, avoid: passedOver, fold) {
                let reason = "no snapshot has the rows that \"\(fold.catalog.name(of: table))\" had at its last batch"
                return suspend(
                    activation,
                    "\(reason); ALTER SINK \(fold.catalog.name(of: activation.ids[0])) RESYNC writes all rows anew",
                    &turn)
            }
            start = setup.starts
        }
        nextLane += 1
        builds[lane] = Build(
            version: activation.version, ids: ids, nodes: Set(own.map(\.id)),
            shared: Set(course.nodes.map(\.id)).intersection(nodes), tables: [], topics: setup.sources.map(\.name),
            seeds: [:], start: start)
        builds[lane]?.course = course
        turn.effects.append(.command(.install(setup, isNew: true), lane))
    }

    /// The lane of a course has failed. With another snapshot or the log, the next one may not.
    mutating func tryAgain(_ build: Build, after error: CoordinationError, _ turn: inout Turn) {
        let activation = Activation(again: build, turn.fold)
        guard let epoch = build.course?.baseline?.epoch else { return suspend(activation, error.message, &turn) }
        for id in build.ids { misfits[id, default: []].append(Misfit(epoch: epoch, reason: error.message)) }
        changes.append(activation)
    }
}
