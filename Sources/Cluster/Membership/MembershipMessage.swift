/// A message of the membership protocol. All messages are one-way, and an answer is a message of its own.
package struct MembershipMessage: Hashable, Sendable {
    package enum Kind: Hashable, Sendable {
        /// Are you there, in this incarnation?
        case ping(sequence: UInt32, target: NodeID)
        /// Yes. Or: the node that you asked about has answered me.
        case ack(sequence: UInt32)
        /// I am there, but the node that you asked about has not answered me in time.
        case nack(sequence: UInt32)
        /// Ping that node for me.
        case pingRequest(sequence: UInt32, target: NodeID)
        /// Everything that I know. If `isRequest`, send me everything that you know.
        case exchange(isRequest: Bool)
        /// Only claims.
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
