package import Cluster
package import Log

/// After a node fails, the cluster assigns the work anew, and each such assignment is a numbered generation. Messages
/// from before the change may still be on their way, or come from a node that has not noticed it. This gate keeps them
/// from affecting the newer generation. It also accepts commands only from the driver, the node that commands all
/// workers.
///
/// Each node raises its gate when it reads a new generation back from the control log as accepted, and has the gate
/// judge the messages that carry a generation. Once raised, the gate never again accepts a message of an earlier
/// generation.
package struct GenerationGate: Sendable, Equatable {
    package enum Verdict: Sendable, Equatable {
        case accepted
        /// The message is refused for good. It belongs to an earlier generation, or its sender has no say in this one.
        case refused
        /// The message belongs to a later generation. Read the log, then check again.
        case ahead
    }

    /// The newest generation that was read back, or 0 before the first.
    package private(set) var generation: Generation = 0
    /// The node that commands the generation's workers. nil while this node takes part in none.
    package private(set) var driver: NodeID?
    private var members: [NodeID] = []

    package init() {}

    /// Takes over a generation that was read back. Only a later one counts.
    package mutating func raise(to assignment: Assignment, driver: NodeID?) {
        guard assignment.generation > generation else { return }
        generation = assignment.generation
        members = assignment.nodes
        self.driver = driver
    }

    /// Closes the gate when this node's incarnation ends. Nothing is accepted until the next incarnation has read back
    /// a generation.
    package mutating func close() {
        members = []
        driver = nil
    }

    /// Judges a message between two nodes that take part. ``NodeExchange`` does the same for a stream and each of its
    /// frames.
    package func judge(_ generation: Generation, from sender: NodeID) -> Verdict {
        if generation > self.generation { return .ahead }
        return generation == self.generation && members.contains(sender) ? .accepted : .refused
    }

    /// Judges a command. Only the driver may give commands.
    package func judge(_ generation: Generation, commandOf sender: NodeID) -> Verdict {
        if generation > self.generation { return .ahead }
        return generation == self.generation && sender == driver ? .accepted : .refused
    }
}
