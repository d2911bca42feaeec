internal import Actors
internal import Cluster
internal import Log

/// Keeps a node in its cluster: appends what the seat has decided, and reads the log back.
@NodeActor struct SeatLoop {
    let control: ControlLog
    let seat: NodeSeat
    let served: Served
    let move: MovePreparation

    /// The log is read at least this often. This renews the node's lease, and shows when the coordinator is silent.
    private static let readInterval: Duration = .milliseconds(1_000)

    /// Runs until the node has left or the task is cancelled.
    func run() async {
        defer { move.cancel() }
        do throws(CoordinationError) {
            while !Task.isCancelled, !seat.hasLeft {
                for write in seat.takeWrites() {
                    if case .record(.assign(let assign)) = write, !move.allows(assign.assignment) { continue }
                    try await seat.write(write)
                }
                let began = try await seat.read()
                seat.feed(.read(began: began, committed: served.serving?.epoch ?? 0))
                if !seat.hasWrites { await control.bell.wait(atMost: Self.readInterval) }
            }
            seat.close(nil)
        } catch {
            seat.close(error)
        }
    }
}
