internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Logging

// When a user changes the SQL of a table, view or sink, a new version of it is created. That version may need state or
// records of the old version, which the log alone may no longer give. `CatalogChanges` runs these steps before it
// stores such a change. They make the snapshots from which the new version inherits state, keep the former inputs of a
// sink, and record the offsets at which a table's key or columns change.

extension CatalogChanges {
    /// Makes the snapshots through which new versions of relations inherit state that the log can no longer rebuild.
    /// One snapshot is needed before the new version is built, and one before the old version is dropped.
    func keepHistory(through operations: [CatalogOperation]) async throws(CoordinationError) {
        let dropped: Set<RelationID> = Set(operations.dropped)
        let successors: [Relation] = operations.deployments.map(\.relation).filter { $0.inheritance != nil }
        if successors.contains(where: { $0.inheritance?.limits != nil }) {
            try checkStarts(of: successors)
            if dropped.isEmpty { return }
        }
        let hasTrims: Bool = state.orderedTopics.contains { !$0.trimmed.isEmpty }
        let givers: [RelationID] = successors.filter {
            hasTrims && $0.kind != .sink && $0.schema?.primaryKey.isEmpty != true
        }
        .compactMap(\.inheritance?.from).filter(state.readsCutTable)
        guard !givers.isEmpty || hasTrims && state.successorWithoutSnapshot(of: dropped) != nil else {
            // Other new versions ask for a snapshot later, when they need one. The versions tested here cannot use a
            // snapshot that is made after the change.
            let needsSnapshot: Bool = operations.deployments.contains { new in
                new.relation.inheritance?.limits != nil
                    || new.relation.kind == .sink && new.relation.inheritance != nil
                        && (hasTrims || new.graph.nodes.contains(where: \.kind.keepsState))
            }
            if needsSnapshot { await makeSnapshotForEquivalents() }
            return
        }
        if let giver: RelationID = givers.first(where: dropped.contains) {
            throw CoordinationError(
                .refused, "\"\(state.catalog.name(of: giver))\" must stay until its new version has taken its state")
        }
        _ = try await snapshots.make()
        if let giver: Relation = givers.compactMap({ state.catalog[$0] }).first(where: { giver in
            !state.snapshots.contains { $0.keeps(giver) }
        }) {
            throw CoordinationError(
                .refused, "the first records under \"\(giver.name)\" were deleted, and no snapshot has its state")
        }
        guard let successor: Relation = state.successorWithoutSnapshot(of: dropped) else { return }
        throw CoordinationError(
            .refused,
            "\"\(successor.name)\" needs the state of what would be dropped, because the log no longer has the records; wait until it is built, or drop it too"
        )
    }

    /// Checks that each view which changes from now on has a snapshot at exactly the point of the change. The client
    /// makes that snapshot, and a later snapshot is of no use.
    private func checkStarts(of successors: [Relation]) throws(CoordinationError) {
        for case let successor? in successors.map(\.inheritance)
        where successor.limits != nil && state.readsCutTable(successor.from) {
            guard let giver: Relation = state.catalog[successor.from],
                !state.snapshots.contains(where: { $0.has(giver) && state.lies($0, at: successor.limits) })
            else { continue }
            throw CoordinationError(
                .refused,
                "no snapshot has the state of \"\(giver.name)\" at the point from which the change would hold; run the change again once the view is running"
            )
        }
    }

    /// Tries to make a snapshot, so that new operators which take the state of equivalent ones have few records to
    /// catch up on.
    private func makeSnapshotForEquivalents() async {
        guard context.configuration.snapshots?.interval != nil else { return }
        do throws(CoordinationError) { _ = try await snapshots.make() } catch {
            context.logger.info(
                "no new snapshot was made, so the new versions of views are built from an older snapshot, or from the log",
                metadata: ["reason": "\(error.message)"])
        }
    }

    /// When a sink gets a new input, this keeps the earlier inputs that are needed to recompute what the sink has
    /// written, however many more changes follow.
    func keepFormerInputs(in change: inout ControlRecord.Change) {
        for case (let place, .create(var new)) in change.operations.enumerated() {
            guard var history: SinkHistory = new.relation.history, let last: SinkInput = history.inputs.last,
                let old: Relation = last.nodes.last.flatMap({ state.catalog[$0.owner] })
            else { continue }
            if last.seeds(fromTables: state.seedingTables) == nil {
                history.inputs[history.inputs.count - 1].tables = state.wholeTables(under: last)
            }
            let written: Set<Int64> = generation.progress.inputs(writtenBy: history.id)
            // The inputs of later snapshots are kept too. Otherwise such a snapshot would be mistaken for a snapshot of
            // an input that was written.
            let saved: [Int64] = state.snapshots.compactMap { $0.inputThen(of: old) }
            let kept: Set<Int64> = written.union(saved.filter { $0 > written.min() ?? .max })
            let needed: [SinkInput] = (old.history?.inputs ?? []).filter {
                kept.contains($0.sequence) && $0.sequence < history.inputs[0].sequence
            }
            history.inputs = needed + history.inputs
            new.relation.history = history
            change.operations[place] = .create(new)
        }
    }

    /// Records a topic's end offsets in the change if the topic's tables have different keys, and one of the tables is
    /// created, activated or dropped.
    func noteKeyChanges(in change: inout ControlRecord.Change) async throws(CoordinationError) {
        var ids: [RelationID] = change.operations.dropped
        for case .setInactive(let id, nil) in change.operations { ids.append(id) }
        let relations: [Relation] = ids.compactMap { state.catalog[$0] } + change.operations.deployments.map(\.relation)
        func key(_ table: TableSchema) -> [String] { table.primaryKey.map { table.columns[$0].name } }
        var found: [String: [Int64]] = [:]
        for table in relations.compactMap(\.schema) where generation.progress.stoppedSources[table.topic] == nil {
            guard let topic = state.topics[table.topic], topic.plan.origin.isStored, topic.partitionCount > 1,
                topic.tables.contains(where: { key($0.schema) != key(table) })
            else { continue }
            let bounds = try await context.bounds(topic.partitions)
            found[table.topic] = topic.partitions.map { bounds[$0]?.end ?? 0 }
        }
        guard !found.isEmpty else { return }
        change.keyChanges = found
        change.wire = max(change.wire, WireVersions.topics)
    }

    func endSchemaVersions(of change: inout ControlRecord.Change) async throws(CoordinationError) {
        var bounds: [String: [Int: Range<Int64>]] = [:]
        for table in change.operations.deployments.compactMap(\.relation.schema) {
            guard table.lineage?.schemaVersions.isEmpty == false, bounds[table.topic] == nil else { continue }
            let partitions: [TopicPartition] = (0..<change.partitions[table.topic, default: 0]).map {
                TopicPartition(table.topic, $0)
            }
            for (partition, own) in try await context.bounds(partitions) {
                bounds[table.topic, default: [:]][partition.partition] = own.earliest..<own.end
            }
        }
        if !bounds.isEmpty { change.endSchemaVersions { bounds[$0] ?? [:] } }
    }
}

extension ControlState {
    /// The tables that an input of a sink reads. nil unless the log has all their records.
    fileprivate func wholeTables(under input: SinkInput) -> [SinkInput.Table]? {
        var tables: [SinkInput.Table] = []
        for id in GraphInputs(of: input.nodes, catalog).tables.sorted() {
            guard let relation: Relation = catalog[id],
                let topic: Topic = relation.schema.flatMap({ topics[$0.topic] }),
                topic.trimmed.isEmpty, let own: Topic.Table = topic.tables.first(where: { $0.schema.id == id })
            else { return nil }
            let deployment: Deployment = Deployment(
                relation: relation, graph: Graph(nodes: catalog.nodes(ownedBy: [id])))
            tables.append(SinkInput.Table(deployment, start: own.start))
        }
        return tables
    }
}
