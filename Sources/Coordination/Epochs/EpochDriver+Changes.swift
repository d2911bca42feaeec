internal import Actors
internal import Dataflow
internal import Log

/// Changes of the graph between two epochs: accepted records in order, and relations that were built aside.
extension EpochDriver {
    /// What the main lane does instead of an epoch.
    enum Change: Sendable {
        case deploying(Activation, Inputs)
        case dropping(Activation)
        /// The last steps of a build.
        case closingUp(LaneID)
        /// A build takes the rows that the main lane's operators have.
        case tapping(LaneID)
        case adopting(LaneID)
        case givingUp(LaneID)
        case splicing(LaneID)
    }

    /// What new operators read from relations that existed before.
    struct Inputs: Sendable {
        /// Tables whose records must be replayed, unless none has been read yet.
        var tables: Set<RelationID> = []
        /// Views whose rows must be fed in.
        var views: [RelationID: Build.Seed] = [:]
        /// Operators of other views between the tables and the new operators.
        var shared: Set<OperatorID> = []
        /// Whether some of these read views.
        var passesViews: Bool = false
    }

    enum Outcome {
        /// It must wait for relations that are being built.
        case waits
        /// It needs nothing more between two epochs.
        case done
        /// The main lane is making the change.
        case begun
    }

    mutating func accepted(_ change: Activation, _ turn: inout Turn) {
        pending.insert(change.version)
        // Before its start, the generation simply begins with the change.
        guard start != nil else {
            // Relations that are dropped by then never begin.
            if case .drop = change.change { finish(change.version, nil, &turn) }
            return
        }
        if change.replaced == nil { dropReplaced(reading: change.removed) } else { switching[change.version] = change }
        // A switch may need nothing but its epoch.
        if change.versions != nil { isForced = true }
        if change.versions == nil || !change.ids.isEmpty {
            changes += separateExchanges(of: resuming(change, turn.fold)).flatMap { separateHeirs(of: $0) }
        }
        turn.effects.append(.hurry)
    }

    /// Between two epochs, makes the next possible change, or else looks for input.
    mutating func changeOrLook(_ turn: inout Turn, wait: Wait = .none) {
        let wasForced: Bool = isForced
        followTopics(turn.fold)
        if changeSlices(&turn) { return }
        // The copies of a course have all their rows. Relations that have just come get theirs with the next epoch.
        let ending = builds.filter { $0.value.isEnding && ($0.value.course == nil || lastActivation <= clock.epoch) }
        if let lane = ending.keys.min() { return takeOver(lane, &turn) }
        // A relation must have left the main lane before it can come back.
        guard asides.isEmpty else {
            phase = .looking
            return turn.effects.append(.look(.none))
        }
        var wait = (isForced && !wasForced ? .none : wait).ending(at: endPauses(&turn))
        var position = 0
        while position < changes.count {
            let change = changes[position]
            let outcome =
                switch change.change {
                case .deploy(_, let nodes): install(nodes, change, &turn)
                case .build(_, let nodes): install(again: nodes, change, &turn)
                case .drop: drop(change, &turn)
                }
            switch outcome {
            case .waits: position += 1
            case .begun: return
            case .done:
                // The end of a switch puts a drop before all others, and that comes next.
                let place: Int = changes.firstIndex { $0.version == change.version } ?? position
                changes.remove(at: place)
                if place != position { position = 0 }
                wait = .none
            }
        }
        // A change that an earlier generation began is finished by the next epoch, which must not wait for input.
        if !pending.isEmpty, changes.isEmpty, builds.isEmpty, refusals.isEmpty { isForced = true }
        phase = .looking
        turn.effects.append(.look(wait))
    }

    /// The main lane has made a change.
    mutating func changed(_ change: Change, _ turn: inout Turn) {
        switch change {
        case .deploying(let activation, let inputs):
            changes.removeAll { $0.version == activation.version }
            seed(inputs.views)
            activate(Set(activation.ids), atNextEpoch: !activation.holdsTablesOnly)
            keepUp(activation.ids, turn.now)
            if activation.holdsTablesOnly {
                publish(&turn)
                finish(activation.version, nil, &turn)
            }
        case .dropping(let activation):
            changes.removeAll { $0.version == activation.version }
            publish(&turn)
            finish(activation.version, nil, &turn)
            if let replay = interrupted {
                interrupted = nil
                return runStep(replay, &turn)
            }
        case .closingUp, .tapping: preconditionFailure("steps of a build are not the main lane's")
        case .adopting(let lane):
            keepUp(builds[lane]?.ids ?? [], turn.now)
            adopted(lane)
        case .givingUp(let lane):
            builds[lane] = nil
            topics.mayHaveUnread = true
        case .splicing: topics.touched = nil
        }
        changeOrLook(&turn)
    }

    /// The change has taken effect, or never will.
    mutating func finish(_ version: Int64, _ error: CoordinationError?, _ turn: inout Turn) {
        // The names of a release move with an epoch, whatever becomes of its sinks.
        let awaitsEpoch: Bool = switching[version]?.versions != nil
        if awaitsEpoch { isForced = true }
        guard !awaitsEpoch || error != nil, pending.remove(version) != nil else { return }
        var error: CoordinationError? = error
        if switching[version] != nil, let reason: String = error?.message {
            error?.message = "the change was made, and what it has dropped is gone, but \(reason)"
        }
        if !awaitsEpoch { endSwitch(version, &turn) }
        turn.effects.append(.finish(version: version, error))
    }

    /// An epoch was committed, so the changes that waited for it have taken effect.
    mutating func finishChanges(_ turn: inout Turn) {
        guard refusals.isEmpty else { return }
        for version in pending.sorted() {
            guard !changes.contains(where: { $0.version == version }),
                !builds.values.contains(where: { $0.version == version }), !isAwaited(version, turn.fold),
                switching[version]?.versions == nil,
                slices.waiting?.version != version
            else { continue }
            // Sinks with another input are built in changes of their own.
            let stopped: RelationID? = turn.fold.suspended.keys.sorted().first { id in
                turn.fold.catalog[id].map { $0.history != nil && $0.sequence >> 16 == version } == true
            }
            let reason: String? = stopped.flatMap(turn.fold.suspension)
            finish(version, reason.map { CoordinationError(.sourceFailed, $0) }, &turn)
        }
    }

    /// Whether relations of an earlier generation's change are still being built.
    func isAwaited(_ version: Int64, _ fold: ControlState) -> Bool {
        guard !builds.isEmpty || !changes.isEmpty else { return false }
        let open = Set(builds.values.flatMap(\.ids) + changes.flatMap(\.ids))
        return open.contains { id in fold.catalog[id].map { $0.sequence >> 16 == version } == true }
    }

    /// The relations' operators are in the main lane. Their rows are correct from the next epoch on, those of tables at
    /// once.
    mutating func activate(_ ids: Set<RelationID>, atNextEpoch: Bool) {
        for id in ids {
            activeSince[id] = atNextEpoch ? clock.epoch + 1 : clock.epoch
            (stale[id], misfits[id]) = (nil, nil)
        }
        snapshots.add(relations: ids.count, among: activeSince.count)
        if atNextEpoch {
            lastActivation = clock.epoch + 1
            isForced = true
            clock.beginSlowly()
        }
    }

    mutating func seed(_ views: [RelationID: Build.Seed]) {
        for (id, view) in views.sorted(by: { $0.key < $1.key }) {
            seeds.append(
                StepPlan.Seed(view: id, output: view.output, consumers: view.consumers, epoch: clock.epoch))
        }
    }

    mutating func install(_ setup: LaneSetup, isNew: Bool, _ turn: inout Turn) {
        nodes.formUnion(setup.nodes.map(\.id))
        topics.touched?.formUnion(setup.sources.map(\.name))
        turn.effects.append(.command(.install(setup, isNew: isNew), .main))
    }

    // MARK: Deploy

    /// Operators that are made anew take their rows as they come, wherever the former ones had them.
    mutating func forgetMoves(of new: [GraphNode]) {
        if !spread.isEmpty { spread.subtract(new.map(\.id)) }
    }

    /// Installs relations, or starts to build them aside.
    mutating func install(
        _ new: [GraphNode], _ activation: Activation, on course: Course? = nil, _ turn: inout Turn
    ) -> Outcome {
        let inputs = Inputs(of: new, activation.catalog)
        let missing = inputs.shared.subtracting(nodes)
        let orphans = missing.filter { !isComing($0, besides: activation) }
        guard orphans.isEmpty else {
            // Whoever was to bring them has gone, so this one does.
            let own = orphans.union(new.map(\.id))
            return install(activation.catalog.nodes(among: own), activation, on: course, &turn)
        }
        let awaited = inputs.tables.union(inputs.views.keys).filter { activeSince[$0] == nil }
        for id in awaited.sorted() {
            guard let message = failedBuilds[id] ?? turn.fold.suspension(of: id) else { return .waits }
            // It reads a relation that could not be built, so it cannot be built either.
            for id in activation.ids { failedBuilds[id] = message }
            finish(activation.version, CoordinationError(.sourceFailed, message), &turn)
            return .done
        }
        guard missing.isEmpty else { return .waits }
        if let course {
            begin(course, new, activation, &turn)
            return .done
        }
        if let table = turn.fold.cutTable(neededBy: new, activation.catalog) {
            refuse(activation, without: table, &turn)
            return .done
        }
        if let outcome: Outcome = buildFromState(new, inputs, activation, &turn) { return outcome }
        let newTables = activation.tables
        let touched = inputs.tables.union(newTables)
        // Shared operators may have rows even before the first record, such as a count of nothing.
        if !inputs.shared.isEmpty || turn.fold.topics(of: touched).contains(where: { mustReplay($0, touched) }) {
            build(new, inputs, activation, &turn)
            return .done
        }
        var sources: [LaneSetup.Source] = []
        for topic in turn.fold.orderedTopics where turn.fold.isRead(topic) {
            let isNew = !readTopics.contains(topic.frontierName)
            let tables = topic.tables.filter { isNew || newTables.contains($0.schema.id) }
            guard !tables.isEmpty else { continue }
            sources.append(LaneSetup.Source(topic, tables: tables))
            readTopics.insert(topic.frontierName)
        }
        phase = .changing(.deploying(activation, inputs))
        forgetMoves(of: new)
        var setup = LaneSetup(nodes: new, sources: sources)
        setup.inherited = activation.inherited
        install(setup, isNew: false, &turn)
        return .begun
    }

    /// Without the table's deleted records, the rows of these relations would be wrong.
    mutating func refuse(_ activation: Activation, without table: RelationID, _ turn: inout Turn) {
        fail(activation, turn.fold.cutReason(table), &turn)
    }

    /// The relations have no rows in this generation.
    mutating func fail(_ activation: Activation, _ reason: String, _ turn: inout Turn) {
        let error = CoordinationError(.sourceFailed, reason)
        for id in activation.ids { failedBuilds[id] = error.message }
        turn.effects.append(.buildFailed(activation.ids.sorted(), error))
        finish(activation.version, error, &turn)
    }

    /// Whether other relations that are being built, or are to be, bring the operator.
    private func isComing(_ id: OperatorID, besides activation: Activation) -> Bool {
        builds.values.contains { !$0.isCancelled && $0.nodes.contains(id) }
            || changes.contains { $0.version != activation.version && $0.brings(id) }
    }

    /// Whether records of the topic have been read that one of `tables` must see.
    private func mustReplay(_ topic: ControlState.Topic, _ tables: Set<RelationID>) -> Bool {
        topic.tables.contains { table in
            tables.contains(table.schema.id)
                && topic.partitions.contains { clock.frontier[$0] > (table.start[$0.partition] ?? 0) }
        }
    }

    // MARK: Drop

    /// Removes relations. If one of them is being built together with others that stay, it waits.
    mutating func drop(_ activation: Activation, _ turn: inout Turn) -> Outcome {
        let ids = Set(activation.ids)
        for other in changes {
            guard case .build(let own, _) = other.change, ids.isSuperset(of: own) else { continue }
            changes.removeAll { $0.version == other.version }
            finish(other.version, CoordinationError(.refused, "dropped before it was built"), &turn)
        }
        for (id, build) in builds where !build.ids.isDisjoint(with: ids) {
            guard build.ids.isSubset(of: ids) else { return .waits }
            builds[id]?.isCancelled = true
            finish(build.version, CoordinationError(.refused, "dropped while it was being built"), &turn)
        }
        for other in changes where other.version < activation.version {
            // A waiting deployment comes first.
            if !ids.isDisjoint(with: other.ids) { return .waits }
        }
        let removed: Set<OperatorID> = Set(activation.removed.map(\.id))
        nodes.subtract(removed)
        for id in ids {
            activeSince[id] = nil
            (failedBuilds[id], misfits[id]) = (nil, nil)
            stale[id] = nil
        }
        start?.relations.removeAll(where: ids.contains)
        forgetPauses(of: ids)
        forgetSeeds(of: ids, removed)
        reports.remove(ids)
        let hasTables: Bool = activation.removed.contains { if case .source = $0.kind { true } else { false } }
        if hasTables { topics.mayHaveUnread = true }
        let gone: Set<String> = hasTables ? readTopics.filter { turn.fold.topic(inFrontiers: $0) == nil } : []
        for name in gone { stoppedSources[name] = nil }
        readTopics.subtract(gone)
        phase = .changing(.dropping(activation))
        turn.effects.append(.command(.remove(ids, nodes: removed, topics: gone), .main))
        return .begun
    }

    mutating func forgetSeeds(of ids: Set<RelationID>, _ gone: Set<OperatorID>) {
        seeds = seeds.compactMap { seed in
            guard !ids.contains(seed.view) else { return nil }
            var seed = seed
            seed.consumers.subtract(gone)
            return seed.consumers.isEmpty ? nil : seed
        }
    }
}

extension EpochDriver.Inputs {
    init(of nodes: [GraphNode], _ catalog: Catalog) {
        let own = Set(nodes.map(\.id))
        for node in nodes {
            for input in node.inputs where !own.contains(input) {
                guard let source = catalog.node(input) else {
                    preconditionFailure("the fold accepts no operator \(input.rawValue) that is not there")
                }
                if case .view(let view) = source.kind {
                    views[view.id, default: Build.Seed(output: input)].consumers.insert(node.id)
                } else {
                    share(source, catalog)
                }
            }
        }
    }

    /// Notes a table's operator. For an operator of another relation, notes everything that it reads, down to the
    /// tables.
    private mutating func share(_ node: GraphNode, _ catalog: Catalog) {
        if case .table = catalog[node.owner]?.kind {
            tables.insert(node.owner)
            return
        }
        if case .view(let view) = node.kind {
            views[view.id] = views[view.id] ?? Build.Seed(output: node.id)
            passesViews = true
            return
        }
        guard shared.insert(node.id).inserted else { return }
        for input in node.inputs {
            guard let source = catalog.node(input) else {
                preconditionFailure("operator \(node.id.rawValue) reads \(input.rawValue), which is not there")
            }
            share(source, catalog)
        }
    }
}

extension LaneSetup.Source {
    /// A source for `tables` of a topic. It keeps dead letters for those in `keeping`, or for all.
    init(_ topic: ControlState.Topic, tables: [ControlState.Topic.Table], keeping: Set<RelationID>? = nil) {
        self.init(
            topic: topic.plan, name: topic.frontierName, partitionCount: topic.partitionCount,
            tables: tables.map { table in
                var read = LaneSetup.Table(
                    schema: table.schema, node: table.node, start: topic.start(of: table),
                    keepsDeadLetters: keeping?.contains(table.schema.id) ?? true)
                read.known = topic.known(of: table)
                return read
            })
    }
}
