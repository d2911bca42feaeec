internal import Actors
internal import Dataflow
internal import Log

/// A query's answer may lack rows because a source is still loading, is copying a table, or has stopped, and the client
/// must be told so. This type says which tables are incomplete in that sense at an epoch (one committed step of the
/// pipeline). It goes by each source's phase, such as loading, live or stopped.
///
/// ``SourceTasks`` asks for every query, so the answer is cached, and the usual case of no incomplete table needs no
/// search.
struct Completeness {
    /// The phases that this node's tasks have reported but that are not in the control log, by topic.
    var unwritten: [String: SourcePhase] = [:]
    /// The topics of paused sources. nil after a change of the catalog or of a phase.
    private var paused: Set<String>?
    /// The topics that were incomplete at the epoch `checked`.
    private var incomplete: Set<String> = []
    private var checked: Epoch = .min
    /// All other topics are known to be complete from this epoch on.
    private(set) var completeSince: Epoch = .min

    mutating func noteChange() { paused = nil }

    /// Whether every table is complete at this epoch. If not, ``phase(of:at:)`` tells which are.
    mutating func areAllComplete(at epoch: Epoch, newest: Serving, _ state: ControlState) -> Bool {
        if paused == nil {
            let hasPaused: Bool = state.catalog.relations(with: .connector).contains { $0.orders?.isPaused == true }
            let groups: [SourceGroup] = hasPaused ? state.sourceGroups.filter(\.isPaused) : []
            paused = Set(groups.flatMap(\.members).map(\.schema.topic))
            check(state.orderedTopics, at: newest)
        } else if !incomplete.isEmpty, newest.epoch != checked {
            check(incomplete.compactMap { state.topics[$0] }, at: newest)
        }
        return incomplete.isEmpty && unwritten.isEmpty && epoch >= completeSince
    }

    private mutating func check(_ topics: [ControlState.Topic], at newest: Serving) {
        incomplete = Set(topics.filter { !phase(of: $0, at: newest.frontier).isComplete }.map(\.plan.name))
        checked = newest.epoch
        if topics.contains(where: { $0.source != nil && !incomplete.contains($0.plan.name) }) {
            completeSince = newest.epoch
        }
    }

    /// Returns a topic's phase at a frontier. Call ``areAllComplete(at:newest:_:)`` first, which fills the cache.
    func phase(of topic: ControlState.Topic, at frontier: Frontier) -> SourcePhase {
        paused?.contains(topic.plan.name) == true ? .stopped : topic.phase(at: frontier)
    }
}
