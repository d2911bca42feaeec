internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Logging

/// To balance the cluster, the coordinator node moves vnodes (fixed shares of all keys) from busy or full nodes to
/// others. This type measures the load on which that decision rests. ``own()`` measures this node's state and work, and
/// ``all()`` collects that from all nodes. When ``NodeMembership`` wants the load, this type feeds it the result.
@NodeActor final class LoadMeter {
    private let context: NodeContext
    private let control: ControlLog
    private let membership: NodeMembership
    private let generation: CurrentGeneration
    /// The last two readings of the counters, the older one first. They are at least ``window`` apart.
    private var counts: [Counts] = []

    private struct Counts {
        let generation: Generation
        let time: Instant
        let busyNanoseconds: Int64
        let rows: [Int]
    }

    /// The shortest time that a rate covers, in microseconds.
    private static let window: Int64 = 5_000_000
    /// How long a measurement waits for the workers to finish their epoch.
    private nonisolated static let limit: Duration = .milliseconds(1_500)

    nonisolated init(
        _ context: NodeContext, control: ControlLog, membership: NodeMembership, generation: CurrentGeneration
    ) {
        self.context = context
        self.control = control
        self.membership = membership
        self.generation = generation
        membership.wantsLoad.listen(self) { meter, _ in
            Task { if let load: ClusterLoad = await meter.all() { meter.membership.feed(.measured(load)) } }
        }
    }

    func own() async -> NodeLoad {
        var load = NodeLoad(
            room: min(context.configuration.memory.views, ColdDisk.shared?.memoryMax ?? .max),
            hasDisk: ColdDisk.shared != nil)
        guard let part: Part = generation.part, generation.isAtWork else { return load }
        load.drives = generation.runsEpochs && (generation.progress.isLive || part.member.inherited != nil)
        load.hasBackfills = await !part.member.aside.isEmpty
        guard await part.member.hasRun, var vnodes: VNodeLoad = await part.member.pool.vnodeLoad(within: Self.limit)
        else { return load }
        let now = Counts(
            generation: part.generation, time: context.now,
            busyNanoseconds: part.member.pool.load.reduce(0) { $0 + $1.busyNanoseconds }, rows: vnodes.rows)
        counts.removeAll { $0.generation != now.generation }
        let before: Counts = counts.last { now.time - $0.time >= Self.window } ?? now
        if counts.last.map({ now.time - $0.time >= Self.window }) != false { counts = counts.suffix(1) + [now] }
        let microseconds = Double(max(now.time - before.time, 1))
        load.busy = Double(now.busyNanoseconds - before.busyNanoseconds) / 1e3 / microseconds
        vnodes.rows = zip(now.rows, before.rows).map { Int(Double($0 - $1) * 60e6 / microseconds) }
        load.vnodes = vnodes
        return load
    }

    /// Returns the load of all nodes that answer, or nil before the first assignment.
    func all() async -> ClusterLoad? {
        guard let assignment: Assignment = control.state.cluster.assignment else { return nil }
        let time = context.now
        let nodes: [NodeID: NodeLoad] = await withTaskGroup(of: (NodeID, NodeLoad?).self) { group in
            for registration in control.state.cluster.registrations where registration.isAdmitted {
                group.addTask { (registration.node, await self.load(of: registration.node)) }
            }
            var found: [NodeID: NodeLoad] = [:]
            for await (node, load) in group { found[node] = load }
            return found
        }
        return ClusterLoad(nodes, in: assignment, at: time)
    }

    private func load(of node: NodeID) async -> NodeLoad? {
        guard node != membership.own else { return await own() }
        do throws(CoordinationError) {
            return try await context.cluster?.actors.callPort(of: node, within: Self.limit + .seconds(1)) {
                try await $0.load()
            }
        } catch {
            context.logger.debug("a node has not told its load", metadata: ["who": "\(node)", "error": "\(error)"])
            return nil
        }
    }
}
