package import Actors
package import Dataflow
internal import Log

/// The interface to one node's worker threads. The rows of a view are spread over the workers of all nodes, so queries,
/// and the node that commands each step of the pipeline (epoch), must address every node. ``LocalMember`` implements
/// the interface for this node and ``RemoteMember`` over the network, so callers need not know where a worker runs. A
/// member lasts for one generation, which is one assignment of work to the nodes.
///
/// Commands change the graph only between steps, and come one at a time. The exceptions are ``RunStep`` for different
/// dataflows, ``WriteSnapshot``, reads and facts. Every method throws `superseded` if the generation is over or the
/// node is gone. Other error codes concern the call itself.
protocol Member: Sendable {
    func perform<Command: MemberCommand>(_ command: Command) async throws(CoordinationError) -> Command.Answer
    /// The rows that the node's shards of a relation hold at an epoch, consolidated per worker.
    func rows(_ kind: ShardSet.Kind, of name: RelationID, asOf epoch: Epoch) async throws(CoordinationError) -> [Delta]
    /// The net change of a sink's input between two epochs, from the node's workers. See
    /// ``ViewShard/take(after:upTo:)``.
    func changes(of sink: RelationID, after epoch: Epoch, upTo end: Epoch) async throws(CoordinationError) -> [Delta]
    /// The net change of a view's rows between two epochs, for each of the node's workers.
    func changes(ofView view: RelationID, after epoch: Epoch, upTo end: Epoch) async throws(CoordinationError)
        -> [Delta]
    /// Runs a query's fragment on these rows, where they are. An error of the query is returned as its answer.
    func rows(
        _ kind: ShardSet.Kind, of name: RelationID, asOf epoch: Epoch, through fragment: QueryFragment
    ) async throws(CoordinationError) -> FragmentRows
    /// The rows of a view that have a key, and maybe others.
    func rows(of view: RelationID, asOf epoch: Epoch, key: RowsRequest.Key) async throws(CoordinationError) -> [Delta]
    func facts() async throws(CoordinationError) -> MemberFacts
}

package typealias FragmentRows = Result<[Delta], QueryError>

/// The sizes and statistics that a member reports for the status. The facts of several members can be merged.
package struct MemberFacts: Sendable, Hashable, Codable {
    /// The rows and bytes of views, by name.
    package var views: [RelationID: ViewShard.Size] = [:]
    package var sinks: [RelationID: SinkTotals] = [:]
    /// Dead letters, and changes that sinks have not written. nil from an earlier build.
    package var backlogs: [RelationID: ViewShard.Size]?
    /// The rows and bytes of tables with a key. nil if there are none.
    package var tables: [RelationID: ViewShard.Size]?
    package var workers: [WorkerLoad] = []
    /// How many members these facts come from.
    package var members = 0
    /// What each operator has done and keeps, by id.
    package var operators: [OperatorID: OperatorStatistics] = [:]

    // The following fields are set only in a sample.
    /// The operators of the dataflows in which relations are built. nil if there are none.
    package var aside: [OperatorID: OperatorStatistics]?
    /// The member's limits for memory and disk. Merging does not add these up.
    package var room: Budget?
    /// The bytes of the member's state on disk. Merging does not add these up.
    package var diskBytes: Int?
    /// True if a worker is in a long batch, so that only its time is up to date. Otherwise nil.
    package var isOld: Bool?

    package init() {}

    mutating func add(tables more: [RelationID: ViewShard.Size]) {
        guard !more.isEmpty else { return }
        var all: [RelationID: ViewShard.Size] = tables ?? [:]
        for (name, size) in more { all[name, default: ViewShard.Size()] += size }
        tables = all
    }

    mutating func add(backlogs more: [RelationID: ViewShard.Size]) {
        for (id, size) in more {
            if backlogs == nil { backlogs = [:] }
            backlogs?[id, default: ViewShard.Size()] += size
        }
    }

    mutating func merge(_ other: MemberFacts) {
        for (name, size) in other.views { views[name, default: ViewShard.Size()] += size }
        add(tables: other.tables ?? [:])
        for (name, totals) in other.sinks { sinks[name, default: SinkTotals()] += totals }
        add(backlogs: other.backlogs ?? [:])
        workers += other.workers
        members += other.members
        add(other.operators.values, aside: (other.aside ?? [:]).values)
    }

    mutating func add(_ main: some Sequence<OperatorStatistics>, aside others: some Sequence<OperatorStatistics>) {
        for part in main {
            if operators[part.id] == nil { operators[part.id] = part } else { operators[part.id]? += part }
        }
        for part in others {
            if aside == nil { aside = [:] }
            if aside?[part.id] == nil { aside?[part.id] = part } else { aside?[part.id]? += part }
        }
    }
}
