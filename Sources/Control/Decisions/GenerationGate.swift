package import Cluster
package import Log

/// The fence at every receiver: decides what happens to messages that carry a generation.
///
/// A generation counts once this node has read it back from the control log as accepted. From then on, this node never
/// again accepts anything of an earlier one.
package struct GenerationGate: Sendable, Equatable {
    package enum Verdict: Sendable, Equatable {
        case accepted
        /// Refuse it for good. It belongs to an earlier generation, or its sender has no say in this one.
        case refused
        /// It belongs to a later generation. Read the log, then check again.
        case ahead
    }

    /// 0 before the first.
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

    /// The incarnation is over. Nothing is accepted until the next incarnation has read back a generation.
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
