internal import Actors
internal import Dataflow
internal import Log

/// The input on which the rows of some relations depend: their topics, and possibly the clock. Reads of the past use it
/// to avoid computing rows again. If ``part(of:)`` gives the same input for two positions in the log, the relations
/// have the same rows at both, however much other tables have changed in between.
struct Lineage: Sendable {
    let topics: [ControlState.Topic]
    let readsClock: Bool
    private let names: Set<String>

    init(of relations: [RelationID], _ state: ControlState) {
        let read: Set<String> = Set(relations.flatMap { state.tables(under: $0) }.map(\.topic))
        topics = read.sorted().compactMap { state.topics[$0] }
        readsClock = !state.clockReaders.isDisjoint(with: relations)
        names = Set(topics.map(\.frontierName) + (readsClock ? [SystemTopic.clock.topic] : []))
    }

    /// The part of a log position that matters to these relations.
    func part(of logPosition: LogPosition) -> LogPosition {
        LogPosition(
            epoch: logPosition.epoch, frontier: logPosition.frontier.part(of: names),
            clock: readsClock ? logPosition.clock : nil)
    }
}
