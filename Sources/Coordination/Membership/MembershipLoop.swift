internal import Actors
internal import Cluster
internal import Log

/// The task that keeps a node in its cluster. Nodes join, leave and assign work by appending records to a shared
/// control log, and act only on records that they have read back. In each round, this loop makes the writes that
/// ``NodeMembership`` has queued, in order, and then reads the control log and the coordinator's heartbeats.
@NodeActor struct MembershipLoop {
    let control: ControlLog
    let membership: NodeMembership
    let served: Served
    let move: MovePreparation

    /// The log is read at least this often. A read renews the node's lease (its right to answer queries, which requires
    /// a recent read), and shows when the coordinator is silent.
    private static let readInterval: Duration = .milliseconds(1_000)

    /// Runs until the node has left or the task is cancelled.
    func run() async {
        defer { move.cancel() }
        do throws(CoordinationError) {
            while !Task.isCancelled, !membership.hasLeft {
                for write in membership.takeWrites() {
                    if case .record(.assign(let assign)) = write, !move.allows(assign.assignment) { continue }
                    try await membership.write(write)
                }
                let began = try await membership.read()
                membership.feed(.read(began: began, committed: served.serving?.epoch ?? 0))
                if !membership.hasWrites { await control.signal.wait(atMost: Self.readInterval) }
            }
            membership.close(nil)
        } catch {
            membership.close(error)
        }
    }
}
