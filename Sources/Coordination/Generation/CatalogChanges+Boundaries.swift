internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

// When a new version of a table takes over, it may accept other records than the old version did. A later replay must
// decide alike, so the change records a boundary: the offsets up to which the old version validates records, and from
// which the new version does. This file finds that boundary, and keeps the pipeline from reading past it too early.
//
// Dataprism can make its own pushes and statements wait, but not a source or another Kafka producer. So the driver, the
// node that runs the pipeline's steps (epochs), stops reading such topics until the change has taken effect. That pause
// is called a hold. See `InputHolds`.

/// Tells the checks that run while a change is decided which change they belong to.
private enum CurrentChange {
    /// The change that the current task decides.
    @TaskLocal static var change: InputHolds.Change?
}

extension CatalogChanges {
    /// Returns, by partition, the offset below which the serving version has validated a topic's records. No epoch
    /// shows later records in that version, provided that the caller of the change holds back the table's pushes and
    /// statements.
    ///
    /// Call this only while a change is being decided.
    ///
    /// - Parameter alwaysHolding: whether no epoch may read beyond the boundary even if a push is not held back.
    func boundary(of name: String, alwaysHolding: Bool = false) async throws(CoordinationError) -> [Int: Int64] {
        guard let topic: ControlState.Topic = state.topics[name] else { return [:] }
        guard let change: InputHolds.Change = CurrentChange.change else {
            preconditionFailure("no change is being decided")
        }
        var offsets: [TopicPartition: Int64]
        if generation.runsEpochs, alwaysHolding || hasOtherWriters(topic) {
            var limit: Frontier? = generation.inputHolds.limit(of: topic.frontierName, for: change)
            if limit == nil {
                let holder: UInt64 = .random(in: .min ... .max)
                limit = try await beginHold(holder, topics: [name], for: change)
            }
            offsets = limit?.part(of: [topic.frontierName]).offsets ?? [:]
        } else if topic.plan.origin.isStored {
            offsets = try await context.bounds(topic.partitions).mapValues(\.end)
        } else {
            throw served.catchingUp
        }
        for partition in topic.partitions where offsets[partition] == nil { offsets[partition] = 0 }
        return Dictionary(uniqueKeysWithValues: offsets.map { ($0.key.partition, $0.value) })
    }

    /// Whether a topic may get records while the pushes and statements of all nodes wait.
    func hasOtherWriters(_ topic: ControlState.Topic) -> Bool {
        !topic.plan.origin.isStored || !(context.stored is EmbeddedLog)
            || topic.tables.contains { context.connectors.hasTask($0.schema) }
    }

    /// Runs `decide`, and ends the change's holds once the change has taken effect or has failed.
    func keepingInputHolds(of request: ChangeRequest, _ decide: () async throws(CoordinationError) -> Int64)
        async throws(CoordinationError) -> Int64
    {
        let change = InputHolds.Change(request)
        if let holder: UInt64 = request.inputHolder {
            guard generation.inputHolds.isIntact(holder, at: generation.progress.begun.frontier) else {
                throw Self.holdHasEnded
            }
            generation.inputHolds.bind(holder, to: change)
        }
        defer {
            if !generation.inputHolds.isEmpty {
                generation.inputHolds.endAll(of: change)
                generation.signal.notify()
            }
        }
        let result: Result<Int64, CoordinationError> = await CurrentChange.$change.withValue(change) {
            do throws(CoordinationError) { return .success(try await decide()) } catch { return .failure(error) }
        }
        return try result.get()
    }

    func holdInput(_ request: InputHoldRequest) async throws(CoordinationError) {
        switch request.step {
        case .begin:
            guard generation.runsEpochs else { throw served.catchingUp }
            _ = try await beginHold(request.holder, topics: request.topics, for: nil)
        case .renew: generation.inputHolds.renew(request.holder)
        case .end:
            generation.inputHolds.end(request.holder)
            generation.signal.notify()
        }
    }

    /// Returns `topics`, and all other topics that epochs must stop reading while `topics` are held.
    private func topicsThatWait(with topics: [String]) -> Set<String> {
        // A source appends a transaction to all its topics at once, and no epoch may show only a part of one.
        let groups: [[String]] = state.sourceGroups.map { $0.members.map(\.schema.topic) }
        func withGroups(_ given: Set<String>) -> Set<String> {
            given.union(groups.filter { $0.contains(where: given.contains) }.joined())
        }
        var held: Set<String> = withGroups(Set(topics))
        guard state.topics(of: state.nodes.lookedUpTables).contains(where: { held.contains($0.plan.name) }) else {
            return held
        }
        // An event would miss the rows that wait in the table that it looks up, and a lookup is never corrected.
        let events: [TableSchema] = state.nodes.filter(\.kind.isLookup).flatMap { state.tables(under: $0.owner) }
        held = withGroups(held.union(events.map(\.topic)))
        // Only the clients of the given topics wait. A transaction may write to one of the others, and to any further
        // table.
        let written: Set<String> = topicsOfClients
        return written.isDisjoint(with: held.subtracting(topics)) ? held : held.union(written)
    }

    /// The topics to which statements and pushes can write.
    private var topicsOfClients: Set<String> {
        Set(
            state.catalog.ordered.compactMap { relation in
                guard case .table(let table) = relation.kind,
                    context.connectors.description(of: table.connector)?.source?.isPushed == true
                else { return nil }
                return table.topic
            })
    }

    /// Begins a hold on these topics, waits until a committed epoch covers the hold's limit, and returns the limit.
    private func beginHold(_ holder: UInt64, topics: [String], for change: InputHolds.Change?)
        async throws(CoordinationError) -> Frontier
    {
        let names: Set<String> = Set(topicsThatWait(with: topics).compactMap { state.topics[$0]?.frontierName })
        let fixed: AsyncSignal = generation.inputHolds.begin(holder, topics: names)
        if let change { generation.inputHolds.bind(holder, to: change) }
        generation.signal.notify()
        let deadline: ContinuousClock.Instant = .now + context.configuration.changeLimit
        while .now < deadline, !Task.isCancelled {
            guard generation.inputHolds.has(holder) else { throw Self.holdHasEnded }
            generation.inputHolds.renew(holder)
            guard let limit: Frontier = generation.inputHolds.limit(of: holder) else {
                await fixed.wait(atMost: .seconds(1))
                continue
            }
            if await served.gate.wait(for: limit, atMost: .seconds(1)) { return limit }
            try served.check()
        }
        generation.inputHolds.end(holder)
        generation.signal.notify()
        throw CoordinationError(.timeout, "the table's newest records were not read in time; run the statement again")
    }

    private static var holdHasEnded: CoordinationError {
        CoordinationError(.conflict, "the table has received more records since the change was checked")
    }
}
