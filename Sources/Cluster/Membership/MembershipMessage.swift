/// A message of the membership protocol (SWIM), with which nodes ping each other to detect failures. Each message also
/// carries gossip: the sender's `vitals`, and `claims` that certain nodes are alive, suspect, dead or have left. All
/// messages are one-way, and an answer is a message of its own.
package struct MembershipMessage: Hashable, Sendable {
    package enum Kind: Hashable, Sendable {
        /// Asks the target whether it is there, in this incarnation.
        case ping(sequence: UInt32, target: NodeID)
        /// Answers a ping, or reports that the target of a `pingRequest` has answered.
        case ack(sequence: UInt32)
        /// Reports that the target of a `pingRequest` has not answered in time. It also shows that the sender is there.
        case nack(sequence: UInt32)
        /// Asks the receiver to ping the target on the sender's behalf.
        case pingRequest(sequence: UInt32, target: NodeID)
        /// Carries all claims that the sender knows. If `isRequest`, the receiver answers with all that it knows.
        case exchange(isRequest: Bool)
        /// Carries only claims.
        case gossip
    }

    package var sender: NodeID
    package var vitals: Vitals
    package var kind: Kind
    package var claims: [Claim]

    package init(sender: NodeID, vitals: Vitals, kind: Kind, claims: [Claim]) {
        self.sender = sender
        self.vitals = vitals
        self.kind = kind
        self.claims = claims
    }
}
