internal import Actors
internal import Dataflow
internal import Log

/// Compares sources and sinks with their other sides, while both change (decision 71).
extension Coordinator {
    /// A key differs if both its rows stay as they are for so many rounds. In each, the copy catches up.
    private static let steadyRounds: Int = 5
    private static let roundsMax: Int = 20
    private static let differingRowsMax: Int = 100_000
    /// A repair may cross a sink's own write.
    private static let repairsMax: Int = 3
    /// How long a copy may take to catch up, and how long it may fail or pause meanwhile.
    private static let (catchUpMax, stallMax): (Duration, Duration) = (.seconds(3_600), .seconds(3))

    func hasCounterpart(_ relation: Relation) -> Bool {
        if let table: TableSchema = relation.schema {
            let options: [ConnectorOption] = connectors.description(of: table.connector)?.source?.allOptions ?? []
            return relation.hasShards && connectors.compares(table.connector)
                && OptionValues(table.name, table.options, options).isOn("copy")
        }
        return SinkDefinition(relation, control.state.catalog).map { connectors.compares($0.connector) } == true
            && keeper(ofRowsOf: relation) != nil
    }

    /// The relation whose shards have the rows of a source or a sink.
    private func keeper(ofRowsOf relation: Relation) -> Relation? {
        guard relation.kind == .sink else { return relation }
        guard !relation.key.isEmpty, relation.exclusions == nil, relation.dependencies.count == 1,
            let input: Relation = relation.dependencies.first.flatMap({ control.state.catalog[$0] }), input.hasShards,
            input.columns.map(\.name) == relation.columns.map(\.name)
        else { return nil }
        return input
    }

    /// Whether another sink may write to the same table. Servers and schemas have many names, so they are not compared.
    private func sharesTarget(_ relation: Relation) -> Bool {
        func target(_ sink: SinkDefinition) -> [String?] {
            [
                sink.connector,
                sink.options["table"]?.split(separator: ".").last?.lowercased().filter { $0 != "\"" && $0 != "`" },
            ]
        }
        guard let own: SinkDefinition = SinkDefinition(relation, control.state.catalog) else { return false }
        return control.state.sinks.contains { $0.id != own.id && target($0) == target(own) }
    }

    /// On the driver: compares one source or sink after the other, until the task is cancelled.
    func compareCounterparts() async {
        guard let interval: Duration = context.configuration.verifyInterval else { return }
        var (turn, pause): (Int, Duration) = (0, interval)
        while true {
            do { try await Task.sleep(for: pause) } catch { return }
            let all: [Relation] = control.state.catalog.ordered.filter { hasCounterpart($0) }
            guard served.isReady, generation.leads, !all.isEmpty else { continue }
            let (relation, began): (Relation, ContinuousClock.Instant) = (all[turn % all.count], .now)
            if await copyStates(of: [relation.id])[relation.id]?.isComplete == false {
                turn += 1
                continue
            }
            verifications.keep(await compareWithCounterpart(relation, repairs: false), of: relation.id)
            // The other side is somebody's production.
            (turn, pause) = (turn + 1, max(interval, (.now - began) * 10))
        }
    }

    /// - Parameter replayed: the answer for a source that can never be compared.
    func compareWithCounterpart(_ relation: Relation, repairs: Bool, orElse replayed: Verification? = nil) async
        -> Verification
    {
        var found: Verification = Verification(view: relation.name)
        do {
            guard let keeper: Relation = keeper(ofRowsOf: relation) else {
                throw ConnectorError("its input is no table or materialized view with a key, or leaves rows out")
            }
            let sink: SinkDefinition? = SinkDefinition(relation, control.state.catalog)
            let group: SourceGroup? = sink == nil ? sourceGroup(of: relation.id) : nil
            let log: PositionLog? = group.map {
                PositionLog(topic: PositionLog.topic(of: $0.id, in: context.log), log: context.log)
            }
            let other: any Counterpart
            if let sink {
                other = try await connectors.counterpart(of: sink)
            } else if let log, let member = group?.members.first(where: { $0.schema.topic == relation.schema?.topic }) {
                other = try await connectors.counterpart(
                    of: member, columns: relation.columns.count, positions: log.newest())
            } else {
                throw ConnectorError("it has no other side")
            }
            var different: [Delta] = try await compare(relation, keeper, with: other, log, &found)
            let first: Verification = found
            for _ in 0..<(sink == nil ? 1 : Self.repairsMax) where repairs && !different.isEmpty {
                if sink == nil { try await reset(relation) } else { try await other.repair(different) }
                different = try await compare(relation, keeper, with: other, log, &found)
            }
            if first.result == .differs, found.result == .equal {
                (found.differences, found.note) = (
                    first.differences, "\(first.differingRows) differing rows were repaired"
                )
            }
        } catch {
            if var replayed, (error as? ConnectorError)?.isFinal == true, !repairs {
                replayed.note = "its other side was not read: \(error)"
                return replayed
            }
            if found.result != .differs { found.result = .unchecked }
            found.note = (error as? CoordinationError)?.message ?? "\(error)"
        }
        return found
    }

    /// Returns the rows that differ.
    private func compare(
        _ relation: Relation, _ keeper: Relation, with other: any Counterpart, _ log: PositionLog?,
        _ found: inout Verification
    ) async throws -> [Delta] {
        try await catchUp(relation, with: other, log)
        var own: (rows: [Delta], epoch: Epoch) = try await verifications.servedRows(of: keeper)
        let room: MemoryBudget.Share = context.configuration.memory.share(.queries)
        defer { room.set(0) }
        guard room.set(2 * own.rows.reduce(0) { $0 + $1.byteCount }) else {
            throw ConnectorError(room.refusal("comparing the rows of \(relation.name)"))
        }
        let first: Differences = try await other.differences(from: own.rows, limit: Self.differingRowsMax)
        var (different, steady): ([Delta], Int) = (first.rows, 0)
        let isShared: Bool = sharesTarget(relation)
        if isShared {
            let comparison: RowComparison = RowComparison(key: relation.key)
            different = comparison.rows(
                different, among: comparison.digests(of: different.filter { $0.weight(at: 0) > 0 }))
        }
        for _ in 0..<Self.roundsMax where !different.isEmpty && steady < Self.steadyRounds {
            try await catchUp(relation, with: other, log)
            own = try await verifications.servedRows(of: keeper)
            let theirs: [Delta] = try await other.rows(withKeysOf: different)
            let still: [Delta] = await Self.unchanged(different, own.rows, theirs, RowComparison(key: relation.key))
            (different, steady) = (still, SinkBatch.count(still) == SinkBatch.count(different) ? steady + 1 : 0)
        }
        found = Verification(view: relation.name)
        DecimalScratch.scoped { found.add(different, of: relation) }
        (found.epoch, found.vnodes, found.rows) = (own.epoch, VNode.count, SinkBatch.count(own.rows))
        found.differingRows += Int64(first.unfitCount)
        found.result = found.differingRows > 0 ? .differs : first.isWhole ? .equal : .unchecked
        found.note =
            "\(Verification.counterpartNote), of which \(first.readCount) rows were read"
            + (first.unfitCount > 0 ? "; \(first.unfitCount) of them do not fit the columns here" : "")
            + (first.isWhole ? "" : "; it stopped after \(Self.differingRowsMax) rows that differed or changed")
        if isShared { found.note?.append("; another sink writes there too, so only this one's keys count") }
        return different
    }

    /// The differences whose rows are still the same, on both sides.
    @concurrent private nonisolated static func unchanged(
        _ different: [Delta], _ own: [Delta], _ theirs: [Delta], _ comparison: RowComparison
    ) async -> [Delta] {
        let before: [UInt64: UInt64] = comparison.digests(of: different)
        let now: [UInt64: UInt64] = comparison.digests(
            of: comparison.rows(own, among: before) + theirs.map { $0.negated() })
        return comparison.rows(different, among: before.filter { now[$0.key] == $0.value })
    }

    /// Returns when the copy has all that its original has now.
    ///
    /// - Parameter log: the positions of a source. nil for a sink.
    private func catchUp(_ relation: Relation, with other: any Counterpart, _ log: PositionLog?) async throws {
        let hasPassed = try await other.barrier()
        let began: ContinuousClock.Instant = .now
        var ran: ContinuousClock.Instant = began
        while .now < began + Self.catchUpMax {
            try await Task.sleep(for: .milliseconds(100))
            let waited: Duration = .now - began
            let task: ConnectorStatus? = await status(isBrief: true).connectors[relation.name]
            guard let task, [.running, .starting].contains(task.state) else {
                if .now < ran + Self.stallMax { continue }
                throw ConnectorError(task?.state == .paused ? "it is paused" : task?.lastError ?? "it does not run")
            }
            ran = .now
            if let log {
                if try hasPassed(await log.newest()) { return try await awaitRecords(of: [relation.id]) }
            } else if task.state == .running, let lag: Int64 = task.lag, .microseconds(lag) < waited {
                return
            }
        }
        throw ConnectorError("it has not caught up in \(Self.catchUpMax)")
    }

    /// Only a source's own task can put rows into the order of its changes, so it copies the table again.
    private func reset(_ source: Relation) async throws(CoordinationError) {
        let version: Int64 = control.state.catalogVersion
        var orders: SinkOrders = control.state.catalog[source.id]?.orders ?? SinkOrders()
        orders.resetAt = version
        _ = try await change([.order(source.id, orders)], after: version)
    }
}

extension Verification {
    /// How the note of a comparison with the other side begins.
    package static let counterpartNote: String = "compared with its other side"
}
