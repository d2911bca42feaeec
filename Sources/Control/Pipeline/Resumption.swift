package import Actors
internal import Cluster
package import Dataflow
internal import Log

/// Some relations cannot simply be computed anew after they have dropped out of the running graph (the main dataflow),
/// or after their SQL has changed. A view may have state that only a snapshot has. A sink has already written rows to
/// another system, and must send only the difference. This is the plan for the backfill, the separate dataflow, that
/// continues such relations from where they were. ``ResumePlanner``, below, makes the plan, and ``BackfillPlanner``
/// turns it into a backfill.
///
/// The backfill's dataflow has copies of all operators between these relations and the tables. It begins with a
/// snapshot or with the log, and stops where the last batch of a sink began and ended. Then it either catches up with
/// the main dataflow, which takes the relations over, or the sink *departs* from its input: its changes retract all
/// rows of that input, and the next dataflow adds the rows of the next input. What is left is exactly the difference.
struct Resumption: Sendable {
    /// The operators to run, in topological order, without the operators of tables.
    var nodes: [GraphNode]
    /// The snapshot to begin with, or nil to begin with the log.
    var snapshot: SnapshotManifest?
    /// For each sink, the epochs up to the snapshot's at which its last batch began or ended.
    var cuts: [RelationID: [Epoch]] = [:]
    /// The ends of batches after the snapshot, which the dataflow has yet to reach.
    var stops: [SinkStop] = []
    var departure: Departure?

    struct Departure: Sendable {
        var sink: RelationID
        /// The views whose rows are taken back. nil if the sink's shard must remember its rows instead.
        var seeds: [StepPlan.Seed]?
        var progress: Progress
    }

    /// How far a sink's dataflows have come.
    struct Progress: Hashable, Sendable, Codable {
        /// How many ends of the sink's last batch its dataflows have passed, and the epoch of the last such end.
        var pointsPassed: Int
        var cut: Epoch?
        /// A snapshot has a sink's pending changes, but not all rows that the sink has received. So after a dataflow
        /// that began with a snapshot, the next dataflow may have to compute the rows of this input at this stop, only
        /// to retract them.
        var owed: PendingOutput?
    }

    struct PendingOutput: Hashable, Sendable, Codable {
        let input: SinkInput
        let stop: SinkStop
    }
}

/// Chooses where existing relations are built again from: a snapshot, the log, or nothing, as if they were new. It
/// changes nothing.
struct ResumePlanner {
    let dataflow: MainDataflow
    let badSnapshots: [RelationID: [(epoch: Epoch, reason: String)]]
    let controlState: ControlState

    enum Choice {
        /// The relations are built as if they were new.
        case afresh
        case resume(Resumption)
        case impossible(String)
    }

    /// How the first of the relations is built, and which others go with it.
    ///
    /// - Parameter batches: the last batch of each sink that has written something.
    func choose(_ relations: [Relation], _ batches: [RelationID: SinkRecord], after progress: Resumption.Progress?) -> (
        group: [Relation], Choice
    ) {
        let first: Relation = relations[0]
        let failure: String = badSnapshots[first.id]?.last.map { " (\($0.reason))" } ?? ""
        if let last: SinkRecord = batches[first.id] {
            if var progress, let owed: Resumption.PendingOutput = progress.owed.take() {
                let departure = Resumption.Departure(sink: owed.input.nodes.last?.owner ?? first.id, progress: progress)
                return ([first], .resume(Resumption(nodes: owed.input.nodes, stops: [owed.stop], departure: departure)))
            }
            let choice: Choice = choice(for: first, last, passed: progress?.pointsPassed)
            guard case .impossible(let reason) = choice else { return ([first], choice) }
            let remedy = "Import a snapshot that has it, or let it write all rows anew: ALTER SINK \(first.name) RESYNC"
            return (
                [first],
                .impossible(
                    "what it had written by epoch \(last.to.epoch) is not known: \(reason)\(failure). \(remedy)")
            )
        }
        /// Chooses the relations to build together: `first`, and each relation that `fits` accepts. A relation that
        /// depends on a rejected one is left out too.
        func group(_ fits: ([Relation], Relation) -> Bool) -> [Relation] {
            let ids = Set(relations.map(\.id))
            var group: [Relation] = [first]
            var left: Set<RelationID> = []
            for relation in controlState.catalog.ordered where relation.id != first.id {
                if relation.dependencies.contains(where: left.contains) {
                    left.insert(relation.id)
                } else if ids.contains(relation.id) {
                    if fits(group, relation) { group.append(relation) } else { left.insert(relation.id) }
                }
            }
            return group
        }
        guard let snapshot: SnapshotManifest = baseline(of: first) else {
            guard !failure.isEmpty, let table: RelationID = controlState.cutTable(neededFor: [first.id]) else {
                let plain: [Relation] = group {
                    batches[$1.id] == nil && $1.inheritance == nil && baseline(of: $1) == nil
                }
                return (plain, .afresh)
            }
            let problem =
                "the first records of \"\(controlState.catalog.name(of: table))\" were deleted, and no snapshot gives its state"
            return ([first], .impossible(problem + failure))
        }
        let all: [Relation] = group {
            begins($1, with: snapshot) && resumption(of: $0 + [$1], batches, from: snapshot) != nil
        }
        return (all, resumption(of: all, batches, from: snapshot).map(Choice.resume) ?? .afresh)
    }

    /// Whether the snapshot has all state of the relation, or of a former version that does the same.
    private func begins(_ relation: Relation, with snapshot: SnapshotManifest) -> Bool {
        snapshot.keeps(relation)
            || relation.inheritsAllState && inherits(relation, controlState.feeders(of: relation), from: snapshot)
    }

    /// Returns the snapshots that the relation's dataflow may begin with, the best first.
    func snapshots(for id: RelationID) -> [SnapshotManifest] {
        let usable: [SnapshotManifest] = controlState.snapshots.reversed().filter { snapshot in
            snapshot.epoch <= dataflow.committed.epoch
                && badSnapshots[id]?.contains { $0.epoch == snapshot.epoch } != true
                && controlState.frontier(of: snapshot).map(dataflow.committed.frontier.covers) == true
        }
        return usable.filter { !dataflow.doubtedSnapshots.contains($0.epoch) }
            + usable.filter { dataflow.doubtedSnapshots.contains($0.epoch) }
    }

    /// Returns the snapshot that a relation continues from, or nil to build it as if it were new.
    ///
    /// A relation that reads only views and upsert tables finds their rows at hand. Building it anew is then cheaper,
    /// and skips the rows that came and went since the snapshot.
    func baseline(of relation: Relation) -> SnapshotManifest? {
        guard relation.schema == nil,
            controlState.snapshots.contains(where: { controlState.begins(relation, with: $0) })
        else {
            return nil
        }
        let own: [GraphNode] = controlState.nodes(onlyFor: controlState.dependents(of: [relation.id])).filter {
            $0.owner == relation.id
        }
        let isComputable: Bool = controlState.cutTable(neededBy: own, controlState.catalog) == nil
        let readsHistory: Bool = GraphInputs(of: own, controlState.catalog).tables.contains {
            controlState.catalog[$0]?.schema?.primaryKey.isEmpty == true
        }
        guard !isComputable || readsHistory || relation.inheritsAllState else { return nil }
        let nodes = controlState.catalog.feeders(of: Set(own.map(\.id)))
        let usable = snapshots(for: relation.id).filter {
            begins(relation, with: $0) && hasRecords(for: nodes, behind: $0)
                && (!isComputable || readsHistory || !$0.has(relation))
        }
        return usable.first { !goesBack(nodes, from: $0.clock, to: dataflow.time) }
            ?? (isComputable ? nil : usable.first)
    }

    /// How relations go on together from a snapshot. nil if one of their sinks needs a dataflow of its own.
    private func resumption(
        of relations: [Relation], _ written: [RelationID: SinkRecord], from snapshot: SnapshotManifest
    )
        -> Resumption?
    {
        let wanted = Set(relations.flatMap { controlState.nodes(of: $0.id).map(\.id) })
        var way = Resumption(nodes: controlState.catalog.feeders(of: wanted), snapshot: snapshot)
        var clock = snapshot.clock
        for stop in SinkStop.all(written.filter { batch in relations.contains { $0.id == batch.key } }) {
            guard stop.epoch > snapshot.epoch else {
                for sink in stop.sinks { way.cuts[sink, default: []].append(stop.epoch) }
                continue
            }
            if goesBack(way.nodes, from: clock, to: stop.clock)
                || goesBack(way.nodes, from: stop.clock, to: dataflow.time)
            {
                return nil
            }
            clock = stop.clock
            way.stops.append(stop)
        }
        way.stops = way.stops.reading(ahead: way.nodes.lookedUpTables, until: dataflow.committed.frontier, controlState)
        return hasRecords(for: way.nodes, behind: snapshot) ? way : nil
    }

    /// Plans the next dataflow of a sink whose last batch is `written`. Earlier dataflows have `passed` that many ends
    /// of the batch.
    private func choice(for sink: Relation, _ written: SinkRecord, passed: Int?) -> Choice {
        let first: Int64 = sink.history?.id ?? sink.sequence
        var points: [Point] = []
        for case let point? in [written.from, written.to] {
            guard let frontier = Frontier(token: point.frontier) else {
                return .impossible("its offsets cannot be read")
            }
            points.append(
                Point(epoch: point.epoch, frontier: frontier, clock: point.clock, input: point.input ?? first))
        }
        guard let next = points.dropFirst(passed ?? 0).first else { return .afresh }
        let inputs = SinkInput.all(of: sink, controlState.catalog).filter(hasTables)
        for snapshot in passed == nil ? snapshots(for: sink.id) : [] {
            if let way: Resumption = resumption(ofEquivalent: sink, points, snapshot) { return .resume(way) }
            guard let sequence = snapshot.input(of: sink), let input = inputs.first(where: { $0.sequence == sequence }),
                sequence >= next.input,
                hasRecords(for: input.nodes, behind: snapshot)
            else { continue }
            var way = resumption(
                of: sink, input, points, passed: points.count { $0.epoch <= snapshot.epoch }, snapshot)
            if way.departure == nil || way.departure?.seeds != nil { return .resume(way) }
            // The input can be computed again, but the sink's last batch may not: it is older than all snapshots, or of
            // an input whose tables were dropped.
            let isFormerGone: Bool = !inputs.contains { $0.sequence == next.input }
            guard controlState.cutTable(neededBy: input.nodes, controlState.catalog) == nil,
                isFormerGone
                    || !controlState.cutUpsertTables(among: GraphInputs(of: input.nodes, controlState.catalog).tables)
                        .isEmpty,
                let frontier: Frontier = controlState.frontier(of: snapshot)
            else { continue }
            var stop: SinkStop =
                way.stops.last ?? SinkStop(epoch: snapshot.epoch, frontier: frontier, clock: snapshot.clock, sinks: [])
            stop.sinks = []
            way.departure?.seeds = []
            way.departure?.progress.owed = Resumption.PendingOutput(input: input, stop: stop)
            return .resume(way)
        }
        guard let input = inputs.first(where: { $0.sequence == next.input }) else {
            return .impossible("the input that it had then, or a table of it, is gone")
        }
        if let table = controlState.cutTable(neededBy: input.nodes, controlState.catalog) {
            return .impossible(
                "the first records of \"\(controlState.catalog.name(of: table))\" were deleted, and no snapshot has the rows that were computed from them"
            )
        }
        return .resume(resumption(of: sink, input, points, passed: passed ?? 0, nil))
    }

    /// A sink that gets the same rows as its former version goes on as if it had always had its present input.
    private func resumption(ofEquivalent sink: Relation, _ given: [Point], _ snapshot: SnapshotManifest) -> Resumption?
    {
        guard let successor: Inheritance = sink.inheritance,
            let input: SinkInput = SinkInput.all(of: sink, controlState.catalog).last,
            inherits(sink, input.nodes, from: snapshot), hasRecords(for: input.nodes, behind: snapshot)
        else { return nil }
        var points: [Point] = given
        for place in points.indices where points[place].input == successor.sequence {
            points[place].input = sink.sequence
        }
        let way: Resumption = resumption(
            of: sink, input, points, passed: points.count { $0.epoch <= snapshot.epoch }, snapshot)
        return way.departure == nil ? way : nil
    }

    private struct Point {
        var epoch: Epoch
        var frontier: Frontier
        var clock: Int64?
        var input: Int64
    }

    /// Plans a dataflow that follows one input of a sink, for as long as the points belong to that input and the clock
    /// does not go back.
    private func resumption(
        of sink: Relation, _ input: SinkInput, _ points: [Point], passed: Int, _ snapshot: SnapshotManifest?
    ) -> Resumption {
        var way = Resumption(nodes: input.nodes, snapshot: snapshot)
        let id: RelationID = input.nodes.last?.owner ?? sink.id
        if snapshot != nil { way.cuts[id] = points.prefix(passed).map(\.epoch) }
        var clock = snapshot?.clock
        for next in points.dropFirst(passed) {
            guard next.input == input.sequence, !goesBack(input.nodes, from: clock, to: next.clock) else { break }
            clock = next.clock
            way.stops.append(
                SinkStop(epoch: next.epoch, frontier: next.frontier, clock: clock, sinks: [id]))
        }
        let reached: Int = passed + way.stops.count
        let canCatchUp: Bool =
            reached == points.count && input.sequence == sink.sequence
            && !goesBack(input.nodes, from: clock, to: dataflow.time)
        // If the rows can be retracted directly from views, the sink departs even though it could catch up. That skips
        // whatever the views have gone through since, such as the records that made them too large.
        if !canCatchUp || input.seeds(fromTables: []) != nil {
            way.departure = .init(
                sink: id, seeds: controlState.seeds(of: input),
                progress: .init(pointsPassed: reached, cut: points.prefix(reached).last?.epoch))
        }
        return way
    }

    /// Whether these operators would have to follow the clock backwards. They cannot, because expired rows do not come
    /// back.
    func goesBack(_ nodes: [GraphNode], from: Int64?, to: Int64?) -> Bool {
        guard let from, let to, to < from else { return false }
        return nodes.contains { if case .temporal = $0.kind { true } else { false } }
    }

    private func hasTables(_ input: SinkInput) -> Bool {
        Set(input.nodes.flatMap(\.inputs)).subtracting(input.nodes.map(\.id)).isSubset(of: controlState.nodes.map(\.id))
    }

    func hasRecords(for nodes: [GraphNode], behind snapshot: SnapshotManifest) -> Bool {
        let tables = GraphInputs(of: nodes, controlState.catalog).tables
        guard let frontier = Frontier(token: snapshot.frontier) else { return false }
        return controlState.orderedTopics.allSatisfy { topic in
            !topic.tables.contains { tables.contains($0.schema.id) }
                || topic.trimmed.allSatisfy { frontier[TopicPartition(topic.frontierName, $0.key)] >= $0.value }
        }
    }
}

extension ControlState {
    /// The operators of a view or a sink and all that feed them, without those of tables.
    func feeders(of relation: Relation) -> [GraphNode] { catalog.feeders(of: Set([relation.node].compactMap(\.self))) }

    /// The upsert operators of tables with a key. Their rows can be retracted from a sink.
    package var seedingTables: [GraphNode] {
        nodes.filter { if case .upsert = $0.kind { true } else { false } }
    }

    /// Returns the seeds (rows fed in from views or tables) that retract an input's rows from its sink. A sink of
    /// events retracts the rows of their views only if the events cannot be read again.
    func seeds(of input: SinkInput) -> [StepPlan.Seed]? {
        input.seeds(fromTables: seedingTables, besideEvents: cutTable(neededBy: input.nodes, catalog) != nil)
    }
}

extension SinkInput {
    /// Returns the seeds that retract all rows from the sink. Returns nil unless the rows come from materialized views
    /// or from the operators `tables`, through operators without state.
    package func seeds(fromTables tables: [GraphNode], besideEvents: Bool = false) -> [StepPlan.Seed]? {
        var seeds: [OperatorID: StepPlan.Seed] = [:]
        var open: [GraphNode] = nodes.suffix(1)
        while let node = open.popLast() {
            if besideEvents, let seed: StepPlan.Seed = wayBack(into: node) {
                seeds[seed.output] = seed
                continue
            }
            switch node.kind {
            case .sink, .filter, .project, .unionAll, .exchange(_, nil): break
            default: return nil
            }
            for id in node.inputs {
                guard let input = (nodes + tables).first(where: { $0.id == id }) else { return nil }
                var owner: RelationID = input.owner
                if case .view(let view) = input.kind {
                    owner = view.id
                } else if !tables.contains(input) {
                    open.append(input)
                    continue
                }
                seeds[id, default: StepPlan.Seed(view: owner, output: id, consumers: [], epoch: .max)]
                    .consumers.insert(node.id)
                seeds[id]?.isNegated = true
            }
        }
        return seeds.values.sorted { $0.output < $1.output }
    }

    /// `EventPath` unites a view's events with a second input from the view itself, which a `false` filter keeps
    /// closed. Returns the seed that retracts the view's rows through that input, or nil if `union` is not such a
    /// union.
    private func wayBack(into union: GraphNode) -> StepPlan.Seed? {
        func input(of node: GraphNode) -> GraphNode? { nodes.first { $0.id == node.inputs.last } }
        guard case .unionAll = union.kind, let padded: GraphNode = input(of: union),
            let closed: GraphNode = input(of: padded),
            case .filter(.literal(.boolean(false), _)) = closed.kind, case .view(let view)? = input(of: closed)?.kind,
            case .sink(let sink)? = nodes.last?.kind, sink.isOrdered == true
        else { return nil }
        var seed = StepPlan.Seed(view: view.id, output: closed.id, consumers: [padded.id], epoch: .max)
        seed.isNegated = true
        return seed
    }
}
