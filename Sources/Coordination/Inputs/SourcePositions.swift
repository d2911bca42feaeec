internal import Actors
internal import Dataflow
internal import Log

/// Translates between the positions of other systems and frontiers of the log, by asking the tasks of sources.
@NodeActor final class SourcePositions {
    private let context: NodeContext
    private let control: ControlLog
    private let seat: NodeSeat
    private let served: Served
    private let tasks: SourceTasks

    nonisolated init(_ context: NodeContext, control: ControlLog, seat: NodeSeat, served: Served, tasks: SourceTasks) {
        self.context = context
        self.control = control
        self.seat = seat
        self.served = served
        self.tasks = tasks
    }
}
