package import Dataflow
internal import Synchronization

/// Keeps the views of a node within its memory limit, so that one large view cannot end the process.
///
/// All workers share one instance. Each reports its sizes with `note`, and gets back a ``Verdict`` that says what to
/// free. A view that is *given up* is no longer kept up to date, but queries may still read its *last rows*. Above the
/// limit, such last rows go first. Then views are given up one by one until the rest fit: a view that is being built,
/// else a recently added one, else the largest. A verdict holds until the view is admitted again, so every worker with
/// a part of that view learns of it.
///
/// If the node has a disk for state, this class also says how much must move there. State on disk counts only against
/// the limits of the view and of the role that owns it.
package final class ViewMemory: Sendable {
    /// Identifies a worker's share.
    package struct Slot: Hashable, Sendable {
        var worker: Int
        var dataflow: DataflowID

        package init(worker: Int, dataflow: DataflowID) {
            self.worker = worker
            self.dataflow = dataflow
        }
    }

    /// What a worker must release.
    package struct Verdict: Equatable {
        /// Views to give up, and the bytes that they used on this node.
        package var overgrown: [RelationID: Int] = [:]
        /// Views whose last rows must make room.
        package var lastRows: Set<RelationID> = []
        /// Why, for the views that have exceeded the share of a role.
        package var reasons: [RelationID: String] = [:]

        package init(overgrown: [RelationID: Int] = [:], lastRows: Set<RelationID> = []) {
            self.overgrown = overgrown
            self.lastRows = lastRows
        }
    }

    private struct State {
        var used: [Slot: [RelationID: Int]] = [:]
        var lastRows: [Slot: [RelationID: Int]] = [:]
        var all: [Slot: Int] = [:]
        var onDisk: [Slot: [RelationID: Int]] = [:]
        /// The views that were given up, and the bytes that each used.
        var overgrown: [RelationID: Int] = [:]
        var reasons: [RelationID: String] = [:]
        /// The views whose last rows were released.
        var released: Set<RelationID> = []
        /// The most recently added groups of views, the newest last.
        var arrivals: [Arrival] = []
    }

    /// Views that were added together, and how many bytes each other view used at that time.
    private struct Arrival {
        var views: Set<RelationID>
        var others: [RelationID: Int]
    }

    /// How many arrivals are remembered. Views that were added earlier no longer count as new.
    private static let arrivalsMax = 32

    package let limit: Int
    private let state = Mutex(State())

    /// Where state goes before it exceeds the limit. nil if it stays in memory.
    let disk: ColdDisk?

    package init(limit: Int, disk: ColdDisk? = nil) { (self.limit, self.disk) = (limit, disk) }

    /// The bytes of state that may stay in memory. The rest of the limit is for what an epoch adds.
    var hotBytesMax: Int { disk.map { min($0.memoryMax, limit / 5 * 4) } ?? limit }

    /// The bytes that may wait in the overflow file while state moves to disk. It is 0 unless the file is in use.
    private var overflowBytesMax: Int { ProcessMemory.overflowBytes > 0 ? ProcessMemory.overflowBytesMax / 4 : 0 }

    /// State takes a moment to leave memory. No view is given up meanwhile, unless the node itself is in danger.
    private var waitsForDisk: Bool {
        disk.map { $0.counters.problem == nil } == true
            && ProcessMemory.ownBytes + ProcessMemory.overflowBytes < limit / 4 * 5 + overflowBytesMax
    }

    /// Records all that a worker keeps in memory, tables too. Returns how much of it must go to disk.
    ///
    /// The move itself needs memory. So once the process is large, state goes sooner.
    func surplus(of bytes: Int, at place: Slot) -> Int {
        let total: Int = state.withLock { state in
            state.all[place] = bytes
            return state.all.values.reduce(0, +)
        }
        let most: Int = hotBytesMax
        guard total > most || total > most / 2 && ProcessMemory.residentBytes > most / 4 * 3 else { return 0 }
        return Int(Double(bytes) * (1 - Double(most / 2) / Double(total)))
    }

    /// Records how many bytes of each view a worker keeps, and how many of the last rows of views that were set aside.
    /// `limits` has the bytes that single views may use on a node.
    package func note(
        _ used: [RelationID: Int], lastRows: [RelationID: Int] = [:], onDisk: [RelationID: Int] = [:],
        limits: [RelationID: Int] = [:], shares: [RoleShare] = [], at place: Slot
    ) -> Verdict {
        state.withLock { state in
            state.used[place] = used
            state.lastRows[place] = lastRows
            var views = Self.sums(state.used, without: state.overgrown.keys)
            state.onDisk[place] = onDisk
            let cold: [RelationID: Int] = Self.sums(state.onDisk, without: state.overgrown.keys)
            // Another dataflow may know newer limits for its own views.
            for (name, limit) in limits
            where used[name] != nil && views[name, default: 0] + cold[name, default: 0] > limit {
                state.overgrown[name] = (views.removeValue(forKey: name) ?? 0) + cold[name, default: 0]
            }
            for share in shares {
                for (option, most, sizes) in [("view_memory", share.memory, views), ("view_disk", share.disk, cold)] {
                    let own: [RelationID: Int] = sizes.filter { share.views.contains($0.key) && views[$0.key] != nil }
                    guard let most, case let excess = own.values.reduce(0, +) - most, excess > 0,
                        let view: RelationID = Self.firstToGo(of: own, toFree: excess, state)
                    else { continue }
                    state.overgrown[view] = views.removeValue(forKey: view)
                    state.reasons[view] =
                        "the views of role \"\(share.role)\" need more on a node than its \(option) of \(most) bytes; ALTER ROLE \(share.role) SET (\(option) = '…') raises it"
                }
            }
            var rows = Self.sums(state.lastRows, without: state.released)
            var total = views.values.reduce(0, +) + rows.values.reduce(0, +) - StateDisk.shared.bytes
            while total > limit, let largest = Self.largest(rows) {
                state.released.insert(largest)
                total -= rows.removeValue(forKey: largest) ?? 0
            }
            while total > limit, !waitsForDisk, let view = Self.firstToGo(of: views, toFree: total - limit, state),
                let bytes = views.removeValue(forKey: view)
            {
                state.overgrown[view] = bytes
                total -= bytes
            }
            var verdict = Verdict(
                overgrown: state.overgrown.filter { used[$0.key] != nil },
                lastRows: state.released.filter { lastRows[$0] != nil })
            verdict.reasons = state.reasons
            return verdict
        }
    }

    /// Chooses the view to give up. A view that is still being built goes first. Next is the newest view that frees
    /// enough and uses more than any other view has gained since it was added, so that a runaway view takes no later
    /// views with it. Otherwise the largest view goes.
    private static func firstToGo(of views: [RelationID: Int], toFree excess: Int, _ state: State) -> RelationID? {
        let building = Set(state.used.filter { $0.key.dataflow != .main }.values.flatMap(\.keys))
        if let view = largest(views.filter { building.contains($0.key) }) { return view }
        for arrival in state.arrivals.reversed() {
            let gains = views.merging(arrival.others.filter { views[$0.key] != nil }, uniquingKeysWith: -)
            if let view = largest(gains), arrival.views.contains(view), views[view, default: 0] >= excess {
                return view
            }
        }
        return largest(views)
    }

    private static func sums(
        _ parts: [Slot: [RelationID: Int]], without names: some Sequence<RelationID>
    ) -> [RelationID: Int] {
        var sums: [RelationID: Int] = [:]
        for part in parts.values { sums.merge(part, uniquingKeysWith: +) }
        for name in names { sums[name] = nil }
        return sums
    }

    private static func largest(_ bytes: [RelationID: Int]) -> RelationID? {
        bytes.max { ($0.value, $1.key) < ($1.value, $0.key) }?.key
    }

    /// Forgets the sizes of a dataflow that a worker has closed.
    package func forget(_ place: Slot) {
        state.withLock { state in
            (state.used[place], state.all[place], state.onDisk[place]) = (nil, nil, nil)
            state.lastRows[place] = nil
        }
    }

    /// Clears earlier verdicts on views that are new or are being rebuilt. Every worker calls this for the same views.
    package func admit(_ views: Set<RelationID>) {
        guard !views.isEmpty else { return }
        state.withLock { state in
            for name in views {
                state.overgrown[name] = nil
                state.reasons[name] = nil
            }
            state.released.subtract(views)
            if state.arrivals.last?.views == views { state.arrivals.removeLast() }
            state.arrivals.append(Arrival(views: views, others: Self.sums(state.used, without: views)))
            state.arrivals = state.arrivals.suffix(Self.arrivalsMax)
        }
    }
}
