internal import Dataflow
internal import Synchronization

/// How much memory the views of this node may use together, and how much each uses.
///
/// If they exceed the limit, the last rows of views that are no longer kept up to date go first. Then the largest view
/// is given up, and all others go on. Every worker with a share of that view learns its name, so that each can release
/// its share. State on disk does not count.
package final class ViewMemory: Sendable {
    /// Identifies a worker's share.
    package struct Place: Hashable, Sendable {
        var worker: Int
        var lane: LaneID

        package init(worker: Int, lane: LaneID) {
            self.worker = worker
            self.lane = lane
        }
    }

    /// What a worker must release.
    package struct Verdict: Equatable {
        /// Views to give up, and the bytes that they used on this node.
        package var overgrown: [String: Int] = [:]
        /// Views whose last rows must make room.
        package var lastRows: Set<String> = []

        package init(overgrown: [String: Int] = [:], lastRows: Set<String> = []) {
            self.overgrown = overgrown
            self.lastRows = lastRows
        }
    }

    private struct State {
        var used: [Place: [String: Int]] = [:]
        var lastRows: [Place: [String: Int]] = [:]
        /// The views that were given up, and the bytes that each used.
        var overgrown: [String: Int] = [:]
        /// The views whose last rows were released.
        var released: Set<String> = []
    }

    package let limit: Int
    private let state = Mutex(State())

    package init(limit: Int) { self.limit = limit }

    /// Records how many bytes of each view a worker keeps, and how many of the last rows of views that were set aside.
    package func note(_ used: [String: Int], lastRows: [String: Int] = [:], at place: Place) -> Verdict {
        state.withLock { state in
            state.used[place] = used
            state.lastRows[place] = lastRows
            var views = Self.sums(state.used, without: state.overgrown.keys)
            var rows = Self.sums(state.lastRows, without: state.released)
            var total = views.values.reduce(0, +) + rows.values.reduce(0, +) - StateDisk.shared.bytes
            while total > limit, let largest = Self.largest(rows) {
                state.released.insert(largest)
                total -= rows.removeValue(forKey: largest) ?? 0
            }
            while total > limit, let largest = Self.largest(views), let bytes = views.removeValue(forKey: largest) {
                state.overgrown[largest] = bytes
                total -= bytes
            }
            return Verdict(
                overgrown: state.overgrown.filter { used[$0.key] != nil },
                lastRows: state.released.filter { lastRows[$0] != nil })
        }
    }

    private static func sums(
        _ parts: [Place: [String: Int]], without names: some Sequence<String>
    ) -> [String: Int] {
        var sums: [String: Int] = [:]
        for part in parts.values { sums.merge(part, uniquingKeysWith: +) }
        for name in names { sums[name] = nil }
        return sums
    }

    private static func largest(_ bytes: [String: Int]) -> String? {
        bytes.max { ($0.value, $1.key) < ($1.value, $0.key) }?.key
    }

    /// The worker's share there was released.
    package func forget(_ place: Place) {
        state.withLock { state in
            state.used[place] = nil
            state.lastRows[place] = nil
        }
    }

    /// The views are built again.
    package func readmit(_ names: some Sequence<String>) {
        state.withLock { state in
            for name in names {
                state.overgrown[name] = nil
                state.released.remove(name)
            }
        }
    }
}
