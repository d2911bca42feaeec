internal import Actors
package import Dataflow
internal import Log
internal import Logging

// Implements `VERIFY`, which computes a view again from the log and compares the result with the rows that queries get.
// It finds wrong rows while the pipeline keeps running.

extension NodeRuntime {
    /// Computes a materialized view or a table with a key anew, and compares its rows at one epoch. Compares a source
    /// or a sink with its other side.
    ///
    /// - Throws: `timeout` if the task is cancelled.
    package func verify(_ id: RelationID, repairs: Bool = false) async throws(CoordinationError) -> Verification {
        guard let relation: Relation = control.state.catalog[id], relation.kind == .sink || hasRemoteSide(relation)
        else {
            return try await verifications.verify(id)
        }
        let replayed: Verification? = relation.hasShards ? try await verifications.verify(id) : nil
        if let replayed, replayed.result == .differs { return replayed }
        var found: Verification = await compareWithRemote(relation, repairs: repairs, orElse: replayed)
        guard !Task.isCancelled else { throw CoordinationError(.timeout, "nobody waits for the comparison any more") }
        if let replayed, let note: String = replayed.note {
            found.note = (found.note.map { $0 + "; " } ?? "") + note
            found.snapshot = replayed.snapshot
        }
        if replayed?.result == .unchecked, found.result == .equal { found.result = .unchecked }
        verifications.keep(found, of: id)
        return found
    }

    /// The relations that `VERIFY` checks if it names none.
    package func verifiable() -> [Relation] {
        control.state.catalog.ordered.filter { $0.hasShards || isComparedByDefault($0) }
    }

    /// The last or the running verification of each relation on this node.
    package func lastVerifications() -> [RelationID: Verification] { verifications.lines }
}

/// Checks on a running cluster that a view's rows equal the rows that a fresh computation from the log gives. A
/// difference means a fault in Dataprism or an impure plug-in function.
///
/// `VERIFY` calls ``verify(_:)``, and with `--verify-interval` a ``Round`` checks all views in the background. Both
/// sides are taken at the same epoch, so the pipeline need not pause. One replay runs at a time, and a view that is too
/// large for memory is compared in ranges of vnodes. Results are kept only in this node's memory.
@NodeActor final class Verifications {
    private let context: NodeContext
    private let control: ControlLog
    private let served: Served
    private let replays: Replays
    private var finished: [RelationID: Verification] = [:]
    private var running: [RelationID: Verification] = [:]
    /// The results of comparing sources and sinks with their remote sides.
    private var compared: [RelationID: Verification] = [:]
    /// Lets one replay run at a time, because a replay takes memory and CPUs.
    private nonisolated let line: WaitingLine = WaitingLine()

    /// How many vnodes one step of the background job compares.
    private static var vnodesPerRound: Int { VNode.count / 16 }
    /// How often a comparison begins again because the cluster or its snapshots have changed.
    private static let triesMax: Int = 4

    nonisolated init(_ context: NodeContext, control: ControlLog, served: Served, replays: Replays) {
        self.context = context
        self.control = control
        self.served = served
        self.replays = replays
        control.accepted.listen(self) { part, accepted in
            guard case .change(let change) = accepted.record else { return }
            // The stored differences may contain the personal data that was erased.
            for case .dismiss(_, let amendment) in change.operations where amendment.kind == .erase {
                for id in part.finished.keys { part.finished[id]?.differences = [] }
                for id in part.compared.keys { part.compared[id]?.differences = [] }
            }
        }
    }

    private var state: ControlState { control.state }

    var lines: [RelationID: Verification] {
        finished = finished.filter { state.catalog[$0.key] != nil }
        compared = compared.filter { state.catalog[$0.key] != nil }
        // A difference stays in sight while the view is compared again.
        return [compared, running].reduce(finished) { all, more in all.merging(more) { $0.result == .differs ? $0 : $1 }
        }
    }

    /// Stores the result of a comparison with a remote side.
    func keep(_ found: Verification, of id: RelationID) {
        if found.result != .unchecked || compared[id]?.result != .differs { compared[id] = found }
        guard found.result == .differs else { return }
        context.logger.error(
            "a source or a sink has other rows than the system that it reads or writes; dataprism.verifications has the keys",
            metadata: ["name": "\(found.view)", "rows": "\(found.differingRows)"])
    }

    /// Returns the rows that a relation serves now in a range of vnodes, with only the columns that users see.
    func servedRows(of relation: Relation, in part: VNodeRows) async throws(CoordinationError) -> (
        rows: [Delta], epoch: Epoch
    ) {
        guard let serving: Serving = served.serving else { throw served.catchingUp }
        guard let types: [DataType] = state.nodes.first(where: { $0.id == relation.node })?.types,
            serving.hasSeen(serving.epoch, of: relation.id)
        else { throw CoordinationError(.notReady, state.suspension(of: relation.id) ?? "it is being built") }
        served.pin(serving.epoch)
        defer { served.release(serving.epoch) }
        let rows: [Delta] = try await Self.rows(of: relation.id, types, part, in: serving.group, asOf: serving.epoch)
        return (
            rows.map { Delta(columns: Array($0.columns.prefix(relation.columns.count)), count: $0.count) },
            serving.epoch
        )
    }

    func verify(_ id: RelationID) async throws(CoordinationError) -> Verification {
        try served.check()
        await served.awaitBuilds(of: [id])
        var found: Verification = Verification(view: state.catalog.name(of: id))
        try await compare(id, 0..<VNode.count, into: &found)
        return finish(id, found)
    }

    /// A job that verifies all views in turn, a few vnodes in each step.
    @NodeActor struct Round: Job {
        let owner: Verifications
        let interval: Duration
        var open: [RelationID] = []
        var found: Verification?

        @NodeActor mutating func step() async throws -> Wake {
            guard owner.served.isReady else { return .after(interval) }
            if open.isEmpty { open = owner.state.catalog.ordered.filter(\.hasShards).map(\.id).reversed() }
            guard let id: RelationID = open.last else { return .after(interval) }
            var next: Verification = found ?? Verification(view: owner.state.catalog.name(of: id))
            try await owner.compare(
                id, next.vnodes..<min(next.vnodes + Verifications.vnodesPerRound, VNode.count), into: &next)
            let isDone: Bool = next.result == .unchecked || next.vnodes >= VNode.count
            if isDone || next.differingRows > found?.differingRows ?? 0 { _ = owner.finish(id, next) }
            found = isDone ? nil : next
            if isDone { open.removeLast() }
            return .after(interval)
        }
    }

    private func finish(_ id: RelationID, _ given: Verification) -> Verification {
        var found: Verification = given
        found.time = WallClock.microseconds
        let (impure, keys): ([String], Set<String>) = (state.impurities(below: id), state.pluginKeys(below: id))
        if !impure.isEmpty {
            (found.result, found.note) = (.differs, impure.joined(separator: "; "))
        } else if found.differingRows > 0, !keys.isEmpty {
            found.note =
                "it calls \(PluginSignature.titles(keys)): such a function is not pure, or has changed without a new version"
        }
        if found.differingRows > 0 {
            found.result = .differs
            // A key may be personal, so the node's log does not get it.
            context.logger.error(
                "a view's rows differ from those that a replay of its input computes; dataprism.verifications has the keys",
                metadata: ["view": "\(found.view)", "rows": "\(found.differingRows)"])
        } else if found.result == .running {
            found.result = .equal
        }
        finished[id] = found
        return found
    }

    // MARK: Comparing

    /// Compares at least these vnodes. If their state does not fit into memory, the range is halved until it does.
    private func compare(_ id: RelationID, _ vnodes: Range<Int>, into found: inout Verification)
        async throws(CoordinationError)
    {
        var (width, tries): (Int, Int) = (vnodes.count, 0)
        while found.vnodes < vnodes.upperBound {
            let (before, part): (Verification, Range<Int>) = (
                found, found.vnodes..<min(found.vnodes + width, vnodes.upperBound)
            )
            do throws(CoordinationError) {
                found = try await line.serve { () async throws(CoordinationError) -> Verification in
                    try await compare(id, part, after: before)
                }
            } catch {
                if Task.isCancelled { throw CoordinationError(.timeout, "nobody waits for the comparison any more") }
                if error.code == .tooLarge, width > 1, cut(of: id, 0..<1) != nil {
                    width /= 2
                } else if [.superseded, .relationUnknown].contains(error.code), tries < Self.triesMax {
                    tries += 1
                    await AsyncSignal().wait(atMost: .milliseconds(250 * tries))
                } else {
                    (found.result, found.note) = (.unchecked, error.message)
                    return
                }
            }
        }
    }

    /// Returns the slice of a view that computes these vnodes, or nil if the view must be computed whole. A replay that
    /// begins with a snapshot computes the whole view, because the snapshot has all vnodes.
    private func cut(of id: RelationID, _ vnodes: Range<Int>) -> VNodeSlice? {
        guard vnodes.count < VNode.count, let node: OperatorID = state.catalog[id]?.node, !state.readsCutTable(id)
        else { return nil }
        return VNodeSlice(state.feeders { $0.id == node }, output: node, vnodes: vnodes)
    }

    private func compare(_ id: RelationID, _ vnodes: Range<Int>, after before: Verification)
        async throws(CoordinationError) -> Verification
    {
        guard let relation: Relation = state.catalog[id],
            let types: [DataType] = state.nodes.first(where: { $0.id == relation.node })?.types
        else { throw CoordinationError(.refused, "it no longer exists") }
        guard let serving: Serving = served.serving else { throw served.catchingUp }
        guard serving.hasSeen(serving.epoch, of: id) else {
            throw CoordinationError(.notReady, state.suspension(of: id) ?? "it is being built")
        }
        let cut: VNodeSlice? = cut(of: id, vnodes)
        running[id] = before
        defer { running[id] = nil }
        let reservation: MemoryBudget.Share = context.configuration.memory.share(.queries)
        defer { reservation.set(0) }
        // The served rows come first, so that no shard has to keep their epoch for long.
        served.pin(serving.epoch)
        let own: [Delta]
        do {
            defer { served.release(serving.epoch) }
            own = try await Self.rows(of: id, types, cut?.rows, in: serving.group, asOf: serving.epoch)
        }
        // Twice the size is reserved, because the comparison needs as much memory again.
        guard reservation.set(2 * own.reduce(0) { $0 + $1.byteCount }) else {
            throw CoordinationError(.tooLarge, reservation.refusal("comparing the rows of \(relation.name)"))
        }
        var found: Verification = before
        PluginPurity.beginCheck()
        defer { PluginPurity.endCheck() }
        let result: ReplayWorkers = try await replay(id, only: cut, until: serving.logPosition, noting: &found)
        let computed: [Delta] = try await Self.rows(of: id, types, cut?.rows, in: result.group(), asOf: result.epoch)
        found = await Self.comparing(own, computed, types, of: relation, found)
        (found.epoch, found.vnodes) = (serving.epoch, cut == nil ? VNode.count : vnodes.upperBound)
        return found
    }

    @concurrent private nonisolated static func rows(
        of id: RelationID, _ types: [DataType], _ part: VNodeRows?, in group: WorkerGroup, asOf epoch: Epoch
    ) async throws(CoordinationError) -> [Delta] {
        switch try await group.rows(.views, of: id, asOf: epoch, through: QueryFragment(part, of: types)) {
        case .success(let rows): return part.map { part in rows.map { $0.kept(part) } } ?? rows
        case .failure(let error):
            throw CoordinationError(error.code == .outOfMemory ? .tooLarge : .refused, error.message)
        }
    }

    @concurrent private nonisolated static func comparing(
        _ own: [Delta], _ computed: [Delta], _ types: [DataType], of relation: Relation, _ before: Verification
    ) async -> Verification {
        var found: Verification = before
        for rows in own { found.rows += (0..<rows.count).reduce(0) { $0 + rows.weight(at: $1) } }
        DecimalScratch.scoped {
            found.add(
                Consolidation.consolidate(own + computed.map { $0.negated() }, types: types), columns: relation.columns,
                key: relation.key)
        }
        return found
    }

    /// Computes a view from the log alone. If records were deleted, the replay begins with the oldest usable snapshot,
    /// so that as little as possible is taken on trust.
    private func replay(
        _ id: RelationID, only cut: VNodeSlice?, until logPosition: LogPosition, noting found: inout Verification
    )
        async throws(CoordinationError) -> ReplayWorkers
    {
        let starts = ReplayStarts(of: [id], state)
        guard !starts.nodes.isEmpty else { throw CoordinationError(.refused, "it no longer exists") }
        var start: Replay.Start = .log
        if let table: RelationID = starts.cutTable {
            guard cut == nil else { throw CoordinationError(.superseded, "records were deleted meanwhile") }
            let reason: String = "the first records of \"\(state.catalog.name(of: table))\" were deleted"
            guard
                let first: SnapshotManifest = starts.snapshots.first(where: { starts.leads(from: $0, to: logPosition) })
            else { throw CoordinationError(.refused, "\(reason), and no snapshot has the view yet") }
            start = .snapshot(first)
            found.snapshot = first.epoch
            found.note = "\(reason), so the snapshot of epoch \(first.epoch) was taken on trust"
        }
        return try await replays.run(
            starts.nodes, from: start, until: logPosition, only: cut.map(Replay.Slice.vnodes) ?? .whole, own: [id],
            for: Replays.Use(reader: "VERIFY", subject: "the earlier rows of \(found.view)")
        ) { running[id]?.progress = $0 }
    }
}
