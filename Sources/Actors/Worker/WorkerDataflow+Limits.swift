internal import Dataflow

// Keeps one view from starving the others on a worker thread. It charges CPU time to the roles (database users) that
// own the views, and makes the build of a new view (a *backfill*) pause when its role has used up its share. It also
// suspends a view that would endanger the node: one with too many failed rows (*dead letters*), or one that fills the
// *overflow* file, which takes what a step needs beyond the node's memory.

/// The memory and CPU limits of a dataflow's views, taken from the plan of its latest step.
struct DataflowLimits {
    /// The bytes that single views may keep on a node.
    var memory: [RelationID: Int] = [:]
    var shares: [RoleShare] = []
    /// The roles that are charged for a backfill's CPU time. The backfill waits until `restsUntil` to stay in their
    /// share.
    var payers: [RoleShare] = []
    var restsUntil: Int64 = 0
    /// The thread's CPU time when the work began that is not charged yet. nil while none is under way, or nobody pays.
    var workBegan: Int64?
    /// The bytes that other workers had not processed when this worker last gave up waiting for them in this step.
    var stuckBytes: Int = 0

    mutating func beginWork() { workBegan = payers.isEmpty ? nil : ThreadClock.nanoseconds }

    /// Charges the payers for the work since ``beginWork()``. Returns whether there was any.
    @discardableResult
    mutating func chargeWork() -> Bool {
        guard let began: Int64 = workBegan.take() else { return false }
        restsUntil = payers.charge(ThreadClock.nanoseconds - began)
        return true
    }

    var countsBytes: Bool { !memory.isEmpty || shares.contains { $0.memory != nil || $0.disk != nil } }

    /// The CPU share of a view, in percent. Without a view, the smallest share of any role.
    func cpu(of view: RelationID? = nil) -> Int64 {
        Int64(shares.filter { view.map($0.views.contains) ?? true }.compactMap(\.cpu).min() ?? 100)
    }

    /// Scales each view's time to what it would have taken with only its share of the CPU.
    func stretched(_ times: [RelationID: Int64]) -> [RelationID: Int64] {
        Dictionary(uniqueKeysWithValues: times.map { ($0, $1 * 100 / cpu(of: $0)) })
    }
}

extension WorkerDataflow {
    /// When active views exceed their role's share, that role's queries and backfills pause instead, but for at most
    /// this many nanoseconds, so that they never stop entirely.
    private static let restForViewsMax: Int64 = 100_000_000

    func takeLimits(of plan: StepPlan) {
        limits = DataflowLimits(memory: plan.memoryLimits ?? [:], shares: plan.shares ?? [])
        guard isBesideMain, !limits.shares.isEmpty else { return }
        let own: Set<RelationID> = Set(shards.views.keys).union(shards.sinks.keys)
        limits.payers = limits.shares.filter { $0.cpu != nil && !$0.views.isDisjoint(with: own) }
        limits.beginWork()
    }

    /// Charges the views' CPU time to their roles at the end of a step. The main dataflow itself never waits for a
    /// share.
    func chargeViews() {
        guard id == .main, limits.cpu() < 100 else { return }
        let times: [RelationID: Int64] = worker.timeByRelation
        for share in limits.shares {
            _ = [share].charge(share.views.reduce(0) { $0 + times[$1, default: 0] }, restMax: Self.restForViewsMax)
        }
    }

    /// Suspends the views that have too many dead letters. Dead letters may lie on disk, but each new one is looked up
    /// among them. Once they exceeded the machine's memory, the worker would only wait for pages.
    func limitDeadLetters(workers: Int) {
        let most: Int = ProcessMemory.machineBytes / 192
        for (view, shard) in shards.errors where isRunning && shards.views[view] != nil {
            guard shard.assumeIsolated({ $0.distinctSize.rows }) > most / workers else { continue }
            suspend(
                [view],
                "more of its rows have failed than a node can keep, which is \(most / workers) for each worker; run its query to see why"
            )
        }
    }

    /// Gives up the view that fills the overflow file, before that is full.
    func limitOverflow() {
        let most: Int = ProcessMemory.overflowBytesMax / 2
        guard ProcessMemory.overflowBytes > most, isRunning else { return }
        let sizes: [RelationID: Int] = worker.overflowByRelation.filter { shards.views[$0.key] != nil || copies != nil }
        guard let (view, bytes) = sizes.max(by: { $0.value < $1.value }), bytes > most else { return }
        suspend([view], "one step needed \(bytes >> 20) MB beyond a node's --memory")
    }
}
