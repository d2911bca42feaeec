package import Dataflow
internal import Synchronization

/// Collects what one run of a query asks of the shards.
///
/// The answer is a function of what these reads give. So it stays the same while no row that they ask for comes or goes.
package final class ProbeLog: Sendable {
    /// The log of the query that the task runs. nil unless somebody wants its probes.
    @TaskLocal package static var current: ProbeLog?

    private let noted: Mutex<[RelationID: [ShardProbe]]> = Mutex([:])

    package init() {}

    /// The probes of the run. A relation that it has not read from shards, such as a table without a key, counts as a whole.
    package func probes(of relations: [RelationID]) -> [ShardProbe] {
        let all: [RelationID: [ShardProbe]] = noted.withLock { $0 }
        return all.values.joined() + relations.filter { all[$0] == nil }.map { ShardProbe($0) }
    }

    /// A read whose conditions are never true has no probes.
    func add(_ probes: [ShardProbe], of relation: RelationID) { noted.withLock { $0[relation, default: []] += probes } }
}
