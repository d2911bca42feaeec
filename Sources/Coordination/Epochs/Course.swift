internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// How relations are built that must go on from where they were: views with state that only a snapshot has, and sinks
/// that have written something.
///
/// Their lane has copies of all operators between them and the tables. It begins with a snapshot or with the log, and
/// stops where the last batch of a sink began and ended. Then it either catches up with the main lane, which takes the
/// relations over, or the sink *departs*: its changes take back all rows of that input, and the next lane adds those of
/// the next input. What is left is exactly the difference.
struct Course: Sendable {
    /// In topological order, without those of tables.
    var nodes: [GraphNode]
    /// nil to begin with the log.
    var baseline: SnapshotManifest?
    /// Where batches began and ended, as far as that is not after the baseline.
    var cuts: [RelationID: [Epoch]] = [:]
    /// The later ones that the lane has still to reach.
    var stops: [EpochDriver.Stop] = []
    var departure: Departure?

    struct Departure: Sendable {
        var sink: RelationID
        /// The views whose rows are taken back. nil if the sink's shard must remember its rows instead.
        var seeds: [StepPlan.Seed]?
        /// How many ends of the sink's last batch lie behind it then.
        var pointsPassed: Int
        var isDone = false
    }

    /// What a lane has left for the next build of its sink.
    struct Handover: Sendable {
        var lane: LaneID
        var pointsPassed: Int
    }
}

/// Chooses courses.
struct CoursePlanner {
    let fold: ControlState
    /// Those that a lane may begin with, the best first.
    let snapshots: [SnapshotManifest]
    /// The last tick.
    let time: Int64?

    enum Choice {
        /// It is built as if it were new.
        case afresh
        case course(Course)
        case impossible(String)
    }

    /// The snapshot that a relation with these operators goes on from. nil to build it as if it were new.
    ///
    /// Views and upsert tables have their rows at hand. Then that is cheaper, and skips whatever came and went since.
    func baseline(of relation: Relation, _ own: [GraphNode]) -> SnapshotManifest? {
        if case .table = relation.kind { return nil }
        let isComputable: Bool = fold.cutTable(neededBy: own, fold.catalog) == nil
        let readsHistory: Bool = EpochDriver.Inputs(of: own, fold.catalog).tables.contains { id in
            if case .table(let schema) = fold.catalog[id]?.kind { schema.primaryKey.isEmpty } else { false }
        }
        guard !isComputable || readsHistory else { return nil }
        let nodes = fold.catalog.feeders(of: Set(own.map(\.id)))
        let usable = snapshots.filter { fold.begins(relation, with: $0) && hasRecords(for: nodes, behind: $0) }
        return usable.first { !goesBack(nodes, from: $0.clock, to: time) } ?? (isComputable ? nil : usable.first)
    }

    /// The course of relations that go on together from a snapshot. nil if one of their sinks needs one of its own.
    func course(of relations: [Relation], _ written: [RelationID: SinkRecord], from snapshot: SnapshotManifest)
        -> Course?
    {
        let wanted = Set(relations.flatMap { fold.nodes(of: $0.id).map(\.id) })
        var course = Course(nodes: fold.catalog.feeders(of: wanted), baseline: snapshot)
        var clock = snapshot.clock
        for stop in EpochDriver.Stop.all(written) {
            guard stop.epoch > snapshot.epoch else {
                for sink in stop.sinks { course.cuts[sink, default: []].append(stop.epoch) }
                continue
            }
            if goesBack(course.nodes, from: clock, to: stop.clock) || goesBack(course.nodes, from: stop.clock, to: time)
            {
                return nil
            }
            clock = stop.clock
            course.stops.append(stop)
        }
        return hasRecords(for: course.nodes, behind: snapshot) ? course : nil
    }

    /// The next lane of a sink whose last batch is `written`, after those that have passed so many of its ends.
    func choice(for sink: Relation, _ written: SinkRecord, passed: Int?) -> Choice {
        let first: Int64 = sink.history?.id ?? sink.sequence
        let points: [Point] = [written.from, written.to].compactMap { point in
            point.map { Point(point: $0, input: $0.input ?? first) }
        }
        guard let next = points.dropFirst(passed ?? 0).first else { return .afresh }
        let inputs = SinkInput.all(of: sink, fold.catalog).filter(hasTables)
        for snapshot in passed == nil ? snapshots : [] {
            guard let sequence = snapshot.input(of: sink), let input = inputs.first(where: { $0.sequence == sequence }),
                sequence >= next.input,
                hasRecords(for: input.nodes, behind: snapshot)
            else { continue }
            let course = course(
                of: sink, input, points, passed: points.count { $0.point.epoch <= snapshot.epoch }, snapshot)
            if course.departure == nil || course.departure?.seeds != nil { return .course(course) }
        }
        guard let input = inputs.first(where: { $0.sequence == next.input }) else {
            return .impossible("the input that it had then, or a table of it, is gone")
        }
        if let table = fold.cutTable(neededBy: input.nodes, fold.catalog) {
            return .impossible(
                "the first records of \"\(fold.catalog.name(of: table))\" were deleted, and no snapshot has what came of them"
            )
        }
        return .course(course(of: sink, input, points, passed: passed ?? 0, nil))
    }

    private struct Point {
        var point: SinkPoint
        var input: Int64
    }

    /// One input is followed for as long as the points are its own and the clock does not go back.
    private func course(
        of sink: Relation, _ input: SinkInput, _ points: [Point], passed: Int, _ snapshot: SnapshotManifest?
    ) -> Course {
        var course = Course(nodes: input.nodes, baseline: snapshot)
        let id: RelationID = input.nodes.last?.owner ?? sink.id
        if snapshot != nil { course.cuts[id] = points.prefix(passed).map(\.point.epoch) }
        var clock = snapshot?.clock
        for next in points.dropFirst(passed) {
            guard next.input == input.sequence, !goesBack(input.nodes, from: clock, to: next.point.clock) else { break }
            clock = next.point.clock
            let frontier = Frontier(token: next.point.frontier) ?? Frontier()
            course.stops.append(
                EpochDriver.Stop(epoch: next.point.epoch, frontier: frontier, clock: clock, sinks: [id]))
        }
        let reached: Int = passed + course.stops.count
        let canCatchUp: Bool =
            reached == points.count && input.sequence == sink.sequence && !goesBack(input.nodes, from: clock, to: time)
        // With seeds, departing skips whatever the views have gone through since, such as what made them too large.
        if !canCatchUp || input.seeds(fromTables: []) != nil {
            course.departure = .init(
                sink: id, seeds: input.seeds(fromTables: fold.seedingTables), pointsPassed: reached)
        }
        return course
    }

    /// Rows that have expired cannot come back.
    private func goesBack(_ nodes: [GraphNode], from: Int64?, to: Int64?) -> Bool {
        guard let from, let to, to < from else { return false }
        return nodes.contains { if case .temporal = $0.kind { true } else { false } }
    }

    private func hasTables(_ input: SinkInput) -> Bool {
        Set(input.nodes.flatMap(\.inputs)).subtracting(input.nodes.map(\.id)).isSubset(of: fold.nodes.map(\.id))
    }

    private func hasRecords(for nodes: [GraphNode], behind snapshot: SnapshotManifest) -> Bool {
        let tables = EpochDriver.Inputs(of: nodes, fold.catalog).tables
        let frontier = Frontier(token: snapshot.frontier) ?? Frontier()
        return fold.orderedTopics.allSatisfy { topic in
            !topic.tables.contains { tables.contains($0.schema.id) }
                || topic.trimmed.allSatisfy { frontier[TopicPartition(topic.frontierName, $0.key)] >= $0.value }
        }
    }
}

extension ControlState {
    /// The nodes of tables with a key, if all workers can take their rows back from a sink.
    var seedingTables: [GraphNode] {
        guard member(below: WireVersions.releases) == nil else { return [] }
        return nodes.filter { if case .upsert = $0.kind { true } else { false } }
    }
}

extension SinkInput {
    /// What takes all rows back from the sink. nil unless they come from materialized views or these nodes of tables,
    /// through operators without state.
    func seeds(fromTables tables: [GraphNode]) -> [StepPlan.Seed]? {
        var seeds: [OperatorID: StepPlan.Seed] = [:]
        var open: [GraphNode] = nodes.suffix(1)
        while let node = open.popLast() {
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
}
