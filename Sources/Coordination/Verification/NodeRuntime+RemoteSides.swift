internal import Actors
internal import Dataflow
internal import Log

/// Finds out whether a source or a sink still has the same rows as its remote side: the other system's table that the
/// source copies or the sink writes. `VERIFY` asks for such a comparison, and can have the differences repaired. The
/// job `Comparison` also compares one relation after another in the background.
///
/// Both sides keep changing meanwhile. So the comparison lets the copy catch up with its original several times, and
/// only differences that persist count.
extension NodeRuntime {
    /// A key counts as different if its rows on both sides stay unchanged for this many rounds. The copy catches up in
    /// each round.
    private static let steadyRounds: Int = 5
    private static let roundsMax: Int = 20
    private static let differingRowsMax: Int = 100_000
    /// How often a repair is tried, because it may race with the task's own write.
    private static let repairsMax: Int = 3
    /// How long a copy may take to catch up, and how long it may fail or pause meanwhile.
    private static let (catchUpMax, stallMax): (Duration, Duration) = (.seconds(3_600), .seconds(3))

    /// Roughly how many bytes of Dataprism's rows are in memory at once.
    private static let sliceBytes: Int = 64 << 20
    /// The defaults without `--verify-interval`: the time before the first comparison, and the shortest time for one
    /// round over all relations.
    private static let (firstPause, roundTime): (Duration, Duration) = (.seconds(60), .seconds(3_600))

    func hasRemoteSide(_ relation: Relation) -> Bool {
        if let table: TableSchema = relation.schema {
            return relation.hasShards && connectors.compares(table.connector) && connectors.hasTask(table)
                && table.options["copy"] != "false"
        }
        return SinkDefinition(relation, control.state.catalog).map { connectors.compares($0.connector) } == true
            && keeper(ofRowsOf: relation) != nil
    }

    /// Whether a relation is compared without being named, as its connector's `verify` option says. That is meant for
    /// databases, because people remove files and records on purpose.
    func isComparedByDefault(_ relation: Relation) -> Bool {
        let catalog: CatalogState = control.state.catalog
        guard relation.inactive == nil, hasRemoteSide(relation) else { return false }
        return relation.schema.map { isOn("verify", $0.connector, catalog.connected($0.options)) }
            ?? SinkDefinition(relation, catalog).map { isOn("verify", $0.connector, $0.options) } ?? false
    }

    /// The relation whose shards have the rows of a source or a sink.
    private func keeper(ofRowsOf relation: Relation) -> Relation? {
        guard relation.kind == .sink else { return relation }
        guard !relation.key.isEmpty, relation.exclusions == nil, relation.bindings == nil,
            relation.dependencies.count == 1,
            let input: Relation = relation.dependencies.first.flatMap({ control.state.catalog[$0] }), input.hasShards,
            input.columns.map(\.name) == relation.columns.map(\.name)
        else { return nil }
        return input
    }

    /// Whether another sink may write to the same table. Servers and schemas have many names, so they are not compared.
    private func sharesTarget(_ relation: Relation) -> Bool {
        func target(_ sink: SinkDefinition) -> String? {
            sink.options["table"]?.split(separator: ".").last?.lowercased().filter { $0 != "\"" && $0 != "`" }
                ?? sink.options["index"] ?? sink.options["topic"]
        }
        guard let own: SinkDefinition = SinkDefinition(relation, control.state.catalog) else { return false }
        return control.state.sinks.contains { other in
            guard other.id != own.id, other.connector == own.connector else { return false }
            guard let prefix: String = own.options["prefix"] else {
                return target(own) != nil && target(other) == target(own)
            }
            return zip(prefix, other.options["prefix"] ?? "").allSatisfy(==)
        }
    }

    /// A job on the driver that compares one source or sink after another with its remote side.
    @NodeActor struct Comparison: Job {
        let node: NodeRuntime
        /// Counts the comparisons. It starts at random, so that drivers that change often do not always begin with the
        /// same relation.
        var round: Int = .random(in: 0..<1 << 30)

        private var interval: Duration? { node.context.configuration.verifyInterval }
        var pause: Duration { interval ?? NodeRuntime.firstPause }

        @NodeActor mutating func step() async -> Wake {
            // A table that is polled may be an outbox, whose rows are deleted once Dataprism has read them.
            let all: [Relation] = node.control.state.catalog.ordered.filter {
                node.isComparedByDefault($0) && (interval != nil || $0.schema?.options["cursor"] == nil)
            }
            guard node.served.isReady, !node.sourceTasks.holds.isDrill, !all.isEmpty else { return .after(pause) }
            round += 1
            let relation: Relation = all[round % all.count]
            let began: ContinuousClock.Instant = .now
            guard await node.copyStates(of: [relation.id])[relation.id]?.isComplete != false else {
                return .after(pause)
            }
            let found: Verification = await node.compareWithRemote(relation, repairs: false)
            if !Task.isCancelled { node.verifications.keep(found, of: relation.id) }
            // The pause is long, because the remote side may be a production system.
            return .after(
                max(interval ?? NodeRuntime.roundTime / all.count, (.now - began) * (interval == nil ? 30 : 10)))
        }
    }

    /// Compares a source or a sink with its remote side, and repairs the differences if asked to.
    ///
    /// - Parameter replayed: the result to return for a source that can never be compared.
    func compareWithRemote(_ relation: Relation, repairs: Bool, orElse replayed: Verification? = nil) async
        -> Verification
    {
        var found: Verification = Verification(view: relation.name)
        do {
            guard let keeper: Relation = keeper(ofRowsOf: relation) else {
                throw ConnectorError("its input is no table or materialized view with a key, or leaves rows out")
            }
            let (other, member): (any RemoteSide, SourceGroup.Member?) = try await remoteSide(of: relation)
            var different: Differences = try await compare(relation, keeper, with: other, &found)
            let first: Verification = found
            for _ in 0..<Self.repairsMax where repairs && !different.rows.isEmpty {
                // The source reads everything again if single rows cannot repair it. They cannot be numbered, and while
                // a change of the table is being deployed, they lack the columns of the table's other version.
                let resets: Bool =
                    member.map { table in
                        connectors.copiesTables(table.schema)
                            && (!different.isWhole || table.schema.isNumbered
                                || table.schema.columns.count != relation.columns.count)
                    } == true
                if resets {
                    try await reset(relation)
                } else if let member {
                    try await repair(different.rows, in: member)
                } else {
                    try await other.repair(different.rows, at: found.epoch?.rawValue ?? 0)
                }
                different = try await compare(relation, keeper, with: other, &found)
                if resets { break }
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

    /// Connects to a relation's remote side. Also returns the source's member for the table, or nil for a sink.
    private func remoteSide(of relation: Relation) async throws -> (any RemoteSide, SourceGroup.Member?) {
        if let lack: String = sinks.reasonToPause(relation.id) ?? lastPolicy?.lackOfUsage(by: relation) {
            throw ConnectorError(lack)
        }
        if let sink: SinkDefinition = SinkDefinition(relation, control.state.catalog) {
            return (try await connectors.remoteSide(of: sink), nil)
        }
        guard let group: SourceGroup = sourceGroup(of: relation.id),
            var member: SourceGroup.Member = group.members.first(where: { $0.schema.topic == relation.schema?.topic })
        else { throw ConnectorError("it reads or writes no other system whose rows can be compared") }
        if let own: TableSchema = relation.schema, !connectors.copiesTables(own) {
            // Several tables may read one topic.
            member.schema = control.state.catalog.connected(own)
            let hasNewest: Bool = control.state.nodes.contains {
                if case .upsert(_, _?) = $0.kind { $0.owner == relation.id } else { false }
            }
            let computes: Bool = own.columns.contains {
                if case .literal? = $0.defaultValue { false } else { $0.defaultValue != nil }
            }
            guard !hasNewest, !computes, own.amendments == nil, own.lineage == nil else {
                throw ConnectorError(
                    "its rows also depend on newest_by, computed defaults, amendments or former versions", isFinal: true
                )
            }
        }
        return (
            try await connectors.remoteSide(
                of: member, columns: relation.columns.count, positions: sourceTasks.positions(of: group)), member
        )
    }

    private func compare(
        _ relation: Relation, _ keeper: Relation, with other: any RemoteSide, _ found: inout Verification
    ) async throws -> Differences {
        try await catchUp(relation, with: other)
        let key: [Int] = other.columns == nil ? relation.key : [0]
        let (comparison, seen): (RowComparison, SeenRows) = (RowComparison(key: key), SeenRows())
        let reservation: MemoryBudget.Share = context.configuration.memory.share(.queries)
        defer { reservation.set(0) }
        let own: SlicedRows = try await ownRows(of: keeper, key: relation.key, other, seen, reservation)
        var first: Differences = try await other.differences(from: own, limit: Self.differingRowsMax)
        var (different, steady): ([Delta], Int) = (first.rows, 0)
        if sharesTarget(relation) {
            different = comparison.rows(
                different, among: comparison.digests(of: different.filter { $0.weight(at: 0) > 0 }))
            first.notes.append("another sink writes there too, so only this one's keys count")
        }
        for _ in 0..<Self.roundsMax where !different.isEmpty && steady < Self.steadyRounds {
            try await catchUp(relation, with: other)
            let still: [Delta] = try await Self.unchanged(different, own, other, comparison)
            (different, steady) = (still, SinkBatch.count(still) == SinkBatch.count(different) ? steady + 1 : 0)
        }
        found = Verification(view: relation.name)
        DecimalScratch.scoped { found.add(different, columns: other.columns ?? relation.columns, key: key) }
        (found.epoch, found.vnodes, found.rows) = (seen.epoch, VNode.count, seen.counts.values.reduce(0, +))
        found.differingRows += Int64(first.unfitCount)
        found.result = found.differingRows > 0 ? .differs : first.isWhole ? .equal : .unchecked
        if !first.isWhole {
            first.notes.append("it stopped after \(Self.differingRowsMax) rows that differed or changed")
        }
        if first.unfitCount > 0 { first.notes.insert("\(first.unfitCount) of them do not fit the columns here", at: 0) }
        found.note = (["\(Verification.remoteSideNote), of which \(first.readCount) rows were read"] + first.notes)
            .joined(separator: "; ")
        first.rows = different
        return first
    }

    /// The number of rows in each slice of Dataprism's side when it was last read, and the epoch of the last read.
    @NodeActor private final class SeenRows {
        var counts: [Int: Int64] = [:]
        var epoch: Epoch?
    }

    /// Returns Dataprism's rows in slices that fit into memory. A sample of the rows decides the number of slices.
    private func ownRows(
        of keeper: Relation, key: [Int], _ other: any RemoteSide, _ seen: SeenRows, _ reservation: MemoryBudget.Share
    ) async throws -> SlicedRows {
        let read: @NodeActor @Sendable (Int, Int) async throws -> [Delta] = { [verifications] index, count in
            let part: VNodeRows = VNodeRows(
                columns: key, vnodes: VNode.count * index / count..<VNode.count * (index + 1) / count)
            let (rows, epoch) = try await verifications.servedRows(of: keeper, in: part)
            (seen.counts[index], seen.epoch) = (SinkBatch.count(rows), epoch)
            return rows
        }
        let bytes: Int = try await read(0, 64).reduce(0) { $0 + $1.byteCount } * 64
        let count: Int = min(bytes / Self.sliceBytes + 1, VNode.count)
        guard reservation.set(2 * bytes / count) else {
            throw ConnectorError(reservation.refusal("comparing the rows of \(keeper.name)"))
        }
        return SlicedRows(sliceCount: count) { index async throws(ConnectorError) in
            guard !Task.isCancelled else { throw .cancelled }
            do { return await Self.project(try read(index, count), other) } catch {
                throw ConnectorError((error as? CoordinationError)?.message ?? "\(error)")
            }
        }
    }

    @concurrent private nonisolated static func project(_ rows: [Delta], _ other: any RemoteSide) async -> [Delta] {
        other.project(rows)
    }

    /// Returns the differences whose rows have not changed since, on either side.
    @concurrent private nonisolated static func unchanged(
        _ different: [Delta], _ own: SlicedRows, _ other: any RemoteSide, _ comparison: RowComparison
    ) async throws(ConnectorError) -> [Delta] {
        let before: [UInt64: UInt64] = comparison.digests(of: different)
        var rows: [Delta] = []
        for index in 0..<own.sliceCount { rows += comparison.rows(try await own.slice(index), among: before) }
        let now: [UInt64: UInt64] = comparison.digests(
            of: rows + (try await other.rows(withKeysOf: different)).map { $0.negated() })
        return comparison.rows(different, among: before.filter { now[$0.key] == $0.value })
    }

    /// Waits until the copy has all changes that its original has now.
    private func catchUp(_ relation: Relation, with other: any RemoteSide) async throws {
        let hasPassed: RemoteSide.Barrier? = try await other.barrier()
        let began: ContinuousClock.Instant = .now
        var ran: ContinuousClock.Instant = began
        while .now < began + Self.catchUpMax {
            try await Task.sleep(for: .milliseconds(100))
            let waited: Duration = .now - began
            let task: ConnectorStatus? = await status(isBrief: true).connectors[relation.name]
            guard let task, [.running, .starting, .finished].contains(task.state) else {
                if .now < ran + Self.stallMax { continue }
                throw ConnectorError(task?.state == .paused ? "it is paused" : task?.lastError ?? "it does not run")
            }
            ran = .now
            if let hasPassed, let group: SourceGroup = sourceGroup(of: relation.id) {
                guard try hasPassed(await sourceTasks.positions(of: group)) else { continue }
            } else {
                guard task.state != .starting, let lag: Int64 = task.lag ?? task.behind?.microseconds,
                    .microseconds(lag) < waited
                else { continue }
            }
            return try await awaitRecords(of: [relation.id])
        }
        throw ConnectorError("it has not caught up in \(Self.catchUpMax)")
    }
}

extension Verification {
    /// How the note of a comparison with the other side begins.
    package static let remoteSideNote: String = "compared with its other side"
}
