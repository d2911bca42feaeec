package import Actors
internal import Cluster
package import Dataflow
internal import Distributed
package import Log

// The commands with which one node, the driver, steers the worker threads of all nodes: install or remove operators,
// open a topic, run one step of the pipeline, write or restore a snapshot, and keep state while work moves between
// nodes. Each command is a type that says how a node carries it out, and how it is sent to another node.
//
// A "member" is one node's workers, and a generation is one assignment of work to the nodes. A dataflow is a set of
// operators that advance together: the main dataflow has the running views, and other dataflows build new views in the
// background.

/// A command of a generation's driver to its members. The driver calls `group.perform(command)`.
///
/// A new command needs three things, all in this file: its type, the distributed method that sends it to another node,
/// and that method's name on the wire.
protocol MemberCommand: Sendable {
    associatedtype Answer: Sendable
    /// Carries out the command on this node's workers.
    func perform(by member: isolated LocalMember) async throws(CoordinationError) -> Answer
    /// Sends the command to another node, by calling the command's method on that node's port.
    func call(_ port: MemberPort, _ generation: Generation) async throws -> Answer
    /// How long another node may take.
    static var limit: Duration { get }
}

extension MemberCommand {
    static var limit: Duration { RemoteMember.callLimit }
}

extension MemberPort {
    /// The commands' names on the wire. They never change. If a command's arguments change, it gets a new name.
    static func addCommands(to table: inout ActorMethodTable) async {
        await table.method("member.openLane", of: Self.self) { try await $0.openDataflow(0, .main) }
        await table.method("member.closeLane", of: Self.self) { try await $0.closeDataflow(0, .main) }
        await table.method("member.openFiles", of: Self.self) {
            let table = TableSchema(name: "", topic: "", columns: [], format: .json, connector: "")
            let opening = TopicOpening(table: table, partitions: [], created: 0, layouts: nil)
            try await $0.openTopic(0, "", opening, marks: [:])
        }
        await table.method("member.closeFiles", of: Self.self) { try await $0.closeTopic(0, "") }
        await table.method("member.install", of: Self.self) {
            try await $0.install(0, DataflowSetup(nodes: [], sources: []), into: .main)
        }
        await table.method("member.stage", of: Self.self) {
            try await $0.stage(0, DataflowSetup(nodes: [], sources: []), for: .main)
        }
        await table.method("member.remove", of: Self.self) { try await $0.remove(0, [], nodes: []) }
        await table.method("member.adopt", of: Self.self) { try await $0.adopt(0, [], tables: [], from: .main) }
        await table.method("member.splice", of: Self.self) {
            _ = try await $0.mergeSlice(0, PartialBackfill(), from: .main)
        }
        await table.method("member.run", of: Self.self) {
            _ = try await $0.run(0, StepPlan(dataflow: .main, step: 0, epoch: 0, bounds: [:]))
        }
        await table.method("member.restore", of: Self.self) {
            try await $0.restore(0, SnapshotSource(epoch: 0, clock: nil, owners: [], files: []))
        }
        await table.method("member.keepState", of: Self.self) {
            let manifest = SnapshotManifest(epoch: 0, frontier: "", clock: nil, controlVersion: 0, files: [])
            try await $0.keepState(
                0, Handover(generation: 0, manifest: manifest, content: SnapshotContent(reports: []), keepers: []))
        }
        await table.method("member.canTakeOver", of: Self.self) { _ = try await $0.canTakeOver(0, [], snapshot: nil) }
        await table.method("member.writeSnapshot", of: Self.self) {
            _ = try await $0.writeSnapshot(0, run: "", epoch: 0)
        }
    }
}

// MARK: Dataflows

/// Opens a new dataflow on each worker, beside the main dataflow.
struct OpenDataflow: MemberCommand {
    let dataflow: DataflowID

    func perform(by member: isolated LocalMember) async { await member.pool.openDataflow(dataflow) }

    func call(_ port: MemberPort, _ generation: Generation) async throws {
        try await port.openDataflow(generation, dataflow)
    }
}

extension MemberPort {
    package distributed func openDataflow(_ generation: Generation, _ dataflow: DataflowID) async throws {
        try await perform(OpenDataflow(dataflow: dataflow), generation)
    }
}

/// Ends a dataflow, and drops its shards and readers.
struct CloseDataflow: MemberCommand {
    let dataflow: DataflowID

    func perform(by member: isolated LocalMember) async {
        await member.pool.closeDataflow(dataflow)
        await member.pool.connectors.close(dataflow: dataflow)
        member.aside[dataflow] = nil
        member.staged[dataflow] = nil
    }

    func call(_ port: MemberPort, _ generation: Generation) async throws {
        try await port.closeDataflow(generation, dataflow)
    }
}

extension MemberPort {
    package distributed func closeDataflow(_ generation: Generation, _ dataflow: DataflowID) async throws {
        try await perform(CloseDataflow(dataflow: dataflow), generation)
    }
}

/// The main dataflow takes over the operators and tables that `dataflow` has built, and `dataflow` ends.
struct AdoptDataflow: MemberCommand {
    let dataflow: DataflowID
    let nodes: Set<OperatorID>
    let tables: Set<RelationID>

    func perform(by member: isolated LocalMember) async {
        await member.pool.adopt(nodes, tables: tables, from: dataflow)
        await member.pool.connectors.close(dataflow: dataflow)
        member.merge(member.aside.removeValue(forKey: dataflow) ?? [])
    }

    func call(_ port: MemberPort, _ generation: Generation) async throws {
        try await port.adopt(generation, nodes, tables: tables, from: dataflow)
    }
}

extension MemberPort {
    package distributed func adopt(
        _ generation: Generation, _ nodes: Set<OperatorID>, tables: Set<RelationID>, from dataflow: DataflowID
    ) async throws {
        try await perform(AdoptDataflow(dataflow: dataflow, nodes: nodes, tables: tables), generation)
    }
}

/// Merges a recomputed slice of some views into the main dataflow. If another dataflow has built the slice, that
/// dataflow ends.
struct MergeSlice: MemberCommand {
    let partialBackfill: PartialBackfill
    let dataflow: DataflowID

    static let limit: Duration = RunStep.limit

    func perform(by member: isolated LocalMember) async throws(CoordinationError) -> [StepReport] {
        let reports: [StepReport]
        do throws(GraphError) {
            reports = try await member.pool.mergeSlice(partialBackfill, from: dataflow)
        } catch {
            throw CoordinationError(
                .superseded, "the rows that were computed again cannot be merged with the view's other rows: \(error)")
        }
        if dataflow != .main { await CloseDataflow(dataflow: dataflow).perform(by: member) }
        return reports
    }

    func call(_ port: MemberPort, _ generation: Generation) async throws -> [StepReport] {
        try await port.mergeSlice(generation, partialBackfill, from: dataflow)
    }
}

extension MemberPort {
    package distributed func mergeSlice(
        _ generation: Generation, _ partialBackfill: PartialBackfill, from dataflow: DataflowID
    ) async throws
        -> [StepReport]
    {
        try await perform(MergeSlice(partialBackfill: partialBackfill, dataflow: dataflow), generation)
    }
}

// MARK: Virtual topics

/// Opens a virtual topic for reading. The records of such a topic are read in place, and are not stored in the log.
struct OpenTopic: MemberCommand {
    let topic: String
    let opening: TopicOpening

    func perform(by member: isolated LocalMember) async throws(CoordinationError) {
        do throws(ConnectorError) {
            try await member.pool.connectors.open(topic, opening)
        } catch {
            throw CoordinationError(.sourceFailed, error.message)
        }
    }

    func call(_ port: MemberPort, _ generation: Generation) async throws {
        try await port.openTopic(generation, topic, opening, marks: [:])
    }
}

extension MemberPort {
    /// - Parameter marks: is always empty. The nodes of release 0.6.0 cannot decode a call without this argument.
    package distributed func openTopic(
        _ generation: Generation, _ topic: String, _ opening: TopicOpening, marks: [Int: Int]
    ) async throws {
        try await perform(OpenTopic(topic: topic, opening: opening), generation)
    }
}

/// Closes a virtual topic that no table reads any more.
struct CloseTopic: MemberCommand {
    let topic: String

    func perform(by member: isolated LocalMember) async {
        await member.pool.service.close(topic)
        await member.pool.connectors.close(topic)
    }

    func call(_ port: MemberPort, _ generation: Generation) async throws {
        try await port.closeTopic(generation, topic)
    }
}

extension MemberPort {
    package distributed func closeTopic(_ generation: Generation, _ topic: String) async throws {
        try await perform(CloseTopic(topic: topic), generation)
    }
}

// MARK: Operators

/// Adds operators (graph nodes) and their sources to a dataflow.
struct InstallNodes: MemberCommand {
    let setup: DataflowSetup
    let dataflow: DataflowID

    func perform(by member: isolated LocalMember) async throws(CoordinationError) {
        var setup: DataflowSetup = self.setup
        if let staged: DataflowSetup = member.staged.removeValue(forKey: dataflow) {
            setup.nodes = staged.nodes
            setup.sources = staged.sources
        }
        let made: [ShardSet]
        // The former sink's shards are removed first, so that a late call for it cannot discard the new sink's changes.
        if let former: RelationID = setup.handover?.former.sink {
            for index in member.shards.indices { member.shards[index].remove([former]) }
        }
        do throws(GraphError) {
            made = try await member.pool.install(setup, into: dataflow)
        } catch {
            throw CoordinationError(.refused, "the graph cannot be installed: \(error)")
        }
        if dataflow == .main { member.merge(made) } else { member.aside[dataflow] = made }
    }

    func call(_ port: MemberPort, _ generation: Generation) async throws {
        do {
            try await port.install(generation, setup, into: dataflow)
        } catch let error as CallError where error.status == .tooLarge {
            try await StageNodes(part: setup, dataflow: dataflow).callInHalves(port, generation)
            var rest: DataflowSetup = setup
            rest.nodes = []
            rest.sources = []
            try await port.install(generation, rest, into: dataflow)
        }
    }
}

/// Sends some nodes and sources ahead of an ``InstallNodes`` that is too large for one call.
struct StageNodes: MemberCommand {
    let part: DataflowSetup
    let dataflow: DataflowID

    func perform(by member: isolated LocalMember) async {
        member.staged[dataflow, default: DataflowSetup(nodes: [], sources: [])].nodes += part.nodes
        member.staged[dataflow]?.sources += part.sources
    }

    func call(_ port: MemberPort, _ generation: Generation) async throws {
        do {
            try await port.stage(generation, part, for: dataflow)
        } catch let error as CallError where error.status == .tooLarge && part.nodes.count + part.sources.count > 1 {
            try await callInHalves(port, generation)
        }
    }

    fileprivate func callInHalves(_ port: MemberPort, _ generation: Generation) async throws {
        // The counts are rounded differently, so that a single operator and a single source go to different halves.
        let (nodes, sources): (Int, Int) = ((part.nodes.count + 1) / 2, part.sources.count / 2)
        let first = DataflowSetup(
            nodes: Array(part.nodes[..<nodes]), sources: Array(part.sources[..<sources]))
        let last = DataflowSetup(
            nodes: Array(part.nodes[nodes...]), sources: Array(part.sources[sources...]))
        for half in [first, last] { try await StageNodes(part: half, dataflow: dataflow).call(port, generation) }
    }
}

extension MemberPort {
    package distributed func stage(_ generation: Generation, _ part: DataflowSetup, for dataflow: DataflowID)
        async throws
    {
        try await perform(StageNodes(part: part, dataflow: dataflow), generation)
    }

    package distributed func install(_ generation: Generation, _ setup: DataflowSetup, into dataflow: DataflowID)
        async throws
    {
        try await perform(InstallNodes(setup: setup, dataflow: dataflow), generation)
    }
}

/// Removes relations and their operators (graph nodes) from the workers.
struct RemoveNodes: MemberCommand {
    /// The relations to remove.
    let names: Set<RelationID>
    let nodes: Set<OperatorID>

    func perform(by member: isolated LocalMember) async {
        await member.pool.remove(names, nodes: nodes)
        for index in member.shards.indices { member.shards[index].remove(names) }
    }

    func call(_ port: MemberPort, _ generation: Generation) async throws {
        try await port.remove(generation, names, nodes: nodes)
    }
}

extension MemberPort {
    package distributed func remove(_ generation: Generation, _ names: Set<RelationID>, nodes: Set<OperatorID>)
        async throws
    {
        try await perform(RemoveNodes(names: names, nodes: nodes), generation)
    }
}

// MARK: Steps

/// Runs one step. Returns the reports of the node's workers.
struct RunStep: MemberCommand {
    let plan: StepPlan

    /// A step of a large replay may take long. Gossip, not this limit, notices that the node is gone.
    static let limit = Duration.seconds(3_600)

    func perform(by member: isolated LocalMember) async throws(CoordinationError) -> [StepReport] {
        member.pace.begin(plan)
        member.hasRun = true
        member.pool.service.begin(plan)
        if let ids: Set<RelationID> = plan.superseded { member.keep(superseded: ids) }
        do throws(StepFailure) {
            let reports: [StepReport] = try await member.pool.run(plan)
            await member.copySender?.awaitDelivery(of: reports)
            return reports
        } catch {
            throw CoordinationError(error.partition == nil ? .superseded : .sourceFailed, "\(error)")
        }
    }

    func call(_ port: MemberPort, _ generation: Generation) async throws -> [StepReport] {
        try await port.run(generation, plan)
    }
}

extension MemberPort {
    package distributed func run(_ generation: Generation, _ plan: StepPlan) async throws -> [StepReport] {
        // A driver of release 0.6.0 leaves this flag out once a member of its generation has left the cluster. Its
        // workers would then wait for other barriers than those that this node sends.
        guard plan.hasStages == true else {
            throw CoordinationError(.superseded, "a member of this generation has left the cluster")
        }
        return try await perform(RunStep(plan: plan), generation)
    }
}

// MARK: Snapshots

/// Restores the state of a dataflow's workers, from a snapshot or from a handover, before their first step.
struct RestoreDataflow: MemberCommand {
    let source: SnapshotSource

    static let limit = RunStep.limit

    /// - Throws: `sourceFailed` if the snapshot is damaged, and `superseded` if this node cannot get at it.
    func perform(by member: isolated LocalMember) async throws(CoordinationError) {
        if source.isInMemory == true {
            do throws(StateError) { return try await member.pool.takeOver(source) } catch {
                throw CoordinationError(.superseded, "the state was not handed over: \(error)")
            }
        }
        let store = member.snapshots
        do throws(SnapshotError) {
            guard let store else { throw SnapshotError("it has no place for snapshots") }
            try await member.pool.restore(source, from: store)
            member.hasRun = true
        } catch {
            // Only a background build needs this snapshot, so only that build fails.
            if source.only != nil || source.dataflow != nil { throw CoordinationError(.sourceFailed, error.message) }
            if !error.isTemporary, await store?.holds(source) == true {
                throw CoordinationError(.sourceFailed, error.message)
            }
            if await store?.hasWorked != true, !Task.isCancelled {
                let remedy = "Give it the same --snapshots as the other nodes, and access to that place"
                member.resign(
                    source.epoch,
                    CoordinationError(.refused, "this node cannot read the cluster's snapshots: \(error). \(remedy)"))
            }
            member.hasFailedToRestore = !Task.isCancelled
            throw await CoordinationError.postponed(error)
        }
    }

    func call(_ port: MemberPort, _ generation: Generation) async throws {
        try await port.restore(generation, source.packed)
    }
}

extension MemberPort {
    package distributed func restore(_ generation: Generation, _ source: SnapshotSource) async throws {
        try await perform(RestoreDataflow(source: source.unpacked), generation)
    }
}

/// Writes the state that the workers have captured for a snapshot, while they go on with later steps. `run` is the
/// prefix of the files' names.
struct WriteSnapshot: MemberCommand {
    let run: String
    let epoch: Epoch

    /// The limit is long, because the snapshot may hold all of the node's state.
    static let limit = RunStep.limit

    func perform(by member: isolated LocalMember) async throws(CoordinationError) -> [SnapshotPart] {
        guard let store = member.snapshots else {
            member.pool.dropSnapshot()
            throw CoordinationError(.refused, "a node has no folder for snapshots; start it with --snapshots")
        }
        do throws(SnapshotError) {
            return try await member.pool.writeSnapshot(to: store, run: run, epoch: epoch)
        } catch {
            throw CoordinationError(.log, error.message)
        }
    }

    func call(_ port: MemberPort, _ generation: Generation) async throws -> [SnapshotPart] {
        try await port.writeSnapshot(generation, run: run, epoch: epoch)
    }
}

extension MemberPort {
    package distributed func writeSnapshot(
        _ generation: Generation, run: String, epoch: Epoch
    ) async throws -> [SnapshotPart] {
        try await perform(WriteSnapshot(run: run, epoch: epoch), generation)
    }
}

// MARK: Handovers

/// Tells a node whose workers have paused to keep their state for the next generation.
struct KeepState: MemberCommand {
    let handover: Handover

    func perform(by member: isolated LocalMember) async { member.handover = handover }

    func call(_ port: MemberPort, _ generation: Generation) async throws {
        try await port.keepState(generation, handover)
    }
}

/// Asks whether a node can continue from a handover. A node in `keepers` must still have its state, and every other
/// node must see the file `snapshot`.
struct CanTakeOver: MemberCommand {
    let keepers: Set<String>
    let snapshot: String?

    func perform(by member: isolated LocalMember) async -> Bool {
        let placement: Placement = member.pool.placement
        if keepers.contains(placement.members[placement.member(ofWorker: member.pool.local.lowerBound)].name) {
            return member.inherited != nil
        }
        guard let snapshot else { return true }
        // If the answer is no, the generation begins from the snapshot, and the node then reports what is wrong.
        do { return try await member.snapshots?.names().contains(snapshot) == true } catch { return false }
    }

    func call(_ port: MemberPort, _ generation: Generation) async throws -> Bool {
        try await port.canTakeOver(generation, keepers, snapshot: snapshot)
    }
}

extension MemberPort {
    package distributed func keepState(_ generation: Generation, _ handover: Handover) async throws {
        try await perform(KeepState(handover: handover), generation)
    }

    package distributed func canTakeOver(_ generation: Generation, _ keepers: Set<String>, snapshot: String?)
        async throws -> Bool
    {
        try await perform(CanTakeOver(keepers: keepers, snapshot: snapshot), generation)
    }
}
