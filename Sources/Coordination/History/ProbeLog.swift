package import Dataflow
internal import Synchronization

/// Collects what one run of a query asks of the shards.
///
/// The answer is a function of what these reads give. So it stays the same while no row that they ask for comes or goes.
package final class ProbeLog: Sendable {
    /// The log of the query that the task runs. nil unless somebody wants its probes.
    @TaskLocal package static var current: ProbeLog?

    private let noted: Mutex<[ShardProbe]> = Mutex([])

    package init() {}

    /// The probes of the run. A relation that it has not read from shards, such as a table without a key, counts as a whole.
    package func probes(of relations: [RelationID]) -> [ShardProbe] {
        let all: [ShardProbe] = noted.withLock { $0 }
        return all + relations.filter { id in !all.contains { $0.relation == id } }.map { ShardProbe($0) }
    }

    func add(_ probes: [ShardProbe]) { noted.withLock { $0 += probes } }
}
