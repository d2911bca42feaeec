package import Dataflow
internal import Synchronization

/// A live query is one whose subscriber gets each change of its result. Running it again after every change of its
/// views would be wasteful. So this type records the "probes" of one run: which rows the query asked the workers for,
/// such as the rows with one key.
///
/// The query's answer depends only on these reads. So a live query need not run again until a row that matches a probe
/// is added or removed. Set ``current`` around the run, and then call ``probes(of:)``.
package final class ProbeLog: Sendable {
    /// The log of the query that the current task runs, or nil if its probes are not wanted.
    @TaskLocal package static var current: ProbeLog?

    private let noted: Mutex<[RelationID: [ShardProbe]]> = Mutex([:])

    package init() {}

    /// Returns the probes of the run. A relation that was not read from shards, such as a table without a key, gets one
    /// probe for all its rows.
    package func probes(of relations: [RelationID]) -> [ShardProbe] {
        let all: [RelationID: [ShardProbe]] = noted.withLock { $0 }
        return all.values.joined() + relations.filter { all[$0] == nil }.map { ShardProbe($0) }
    }

    /// Records one read. `probes` is empty for a read whose conditions are never true.
    func add(_ probes: [ShardProbe], of relation: RelationID) { noted.withLock { $0[relation, default: []] += probes } }
}
