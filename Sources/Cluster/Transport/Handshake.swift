internal import CCrypto

// The handshake that opens every connection between nodes. It keeps out other clusters and peers without the shared
// secret, and chooses a wire version that both sides know. It also tells each side the other's name and incarnation, a
// number that changes when a node restarts. `ServerHandshake` has a diagram.

/// A cluster's shared secret. It is never sent. Both sides prove that they have it.
package struct ClusterSecret: Sendable, Equatable {
    /// A shorter secret could be guessed from one recorded handshake.
    package static let bytesMin = 16

    private let key: [UInt8]
    /// The previous key, while some nodes may still use it.
    private var previous: [UInt8]?

    /// - Throws: `invalidArgument` when it is too short.
    package init(_ bytes: [UInt8]) throws(CallError) {
        guard bytes.count >= Self.bytesMin else {
            throw CallError(
                .invalidArgument, "the cluster secret has \(bytes.count) bytes; it needs at least \(Self.bytesMin)")
        }
        key = bytes
    }

    /// Returns this secret, extended so that peers that have only the `other` secret are accepted too.
    package func accepting(_ other: ClusterSecret) -> ClusterSecret {
        var secret = self
        secret.previous = other.key
        return secret
    }

    /// A proof for each key, because it is not known yet which key the peer has.
    fileprivate func proofs(_ role: String, _ transcript: [UInt8]) -> [[UInt8]] {
        ([key] + (previous.map { [$0] } ?? [])).map { Self.proof($0, role, transcript) }
    }

    private static func proof(_ key: [UInt8], _ role: String, _ transcript: [UInt8]) -> [UInt8] {
        SHA256.code(of: Array(role.utf8) + transcript, key: key)
    }

    /// The index in ``proofs(_:_:)`` of the key that a proof was made with. A wrong proof takes as long to check as a
    /// right one.
    fileprivate func key(of proof: [UInt8], _ role: String, _ transcript: [UInt8]) -> Int? {
        proofs(role, transcript).firstIndex { expected in
            proof.count == expected.count && CRYPTO_memcmp(proof, expected, expected.count) == 0
        }
    }
}

/// This node's identity, wire versions and secret, as a handshake needs them.
package struct HandshakeLocal: Sendable {
    /// The cluster's identifier, which was created with the cluster's event log. Nodes of different clusters never
    /// connect.
    package var clusterID: String
    package var node: NodeID
    package var wireVersions: WireVersions
    package var secret: ClusterSecret?

    package init(
        clusterID: String, node: NodeID, wireVersions: WireVersions = .used, secret: ClusterSecret? = nil
    ) {
        self.clusterID = clusterID
        self.node = node
        self.wireVersions = wireVersions
        self.secret = secret
    }
}

/// The handshake, which begins every connection. It shows who opens the connection and who answers.
///
/// ```
/// client                                              server
///   Hello{cluster, node, incarnation, versions,
///         purpose, nonce}                        ──►  another cluster, no common version: refused
///   proof wrong: hang up                         ◄──  Welcome{cluster, node, incarnation, version, nonce}, HMAC₁
///   HMAC₂                                        ──►  wrong: refused
///                                                ◄──  ok: the connection is open
/// ```
/// HMAC₁ and HMAC₂ cover both messages (the transcript) with the secret and a label for each side. So neither can be
/// replayed or reflected. Without a secret, on TLS or loopback, there are no proofs and no second exchange. If only one
/// side has a secret, the handshake fails. While a secret is being replaced, a server that knows both sends an HMAC₁
/// for each, and the client answers with the one that it knows. This authenticates only the handshake. Only TLS
/// protects against somebody who can write into the connection.
package struct ServerHandshake: Sendable {
    private enum Phase: Sendable {
        case waiting
        case proving(HandshakeHello, transcript: [UInt8], version: Int)
        case done
    }

    package enum Answer: Sendable, Equatable {
        /// Send this. The peer must still prove its identity.
        case prove([UInt8])
        /// Send this. The connection is then open.
        case open([UInt8], PeerIdentity, ConnectionPurpose)
    }

    private let local: HandshakeLocal
    private let nonce: [UInt8]
    private var phase = Phase.waiting

    /// - Parameter nonce: 32 random bytes. Use them only once.
    package init(local: HandshakeLocal, nonce: [UInt8]) {
        self.local = local
        self.nonce = nonce
    }

    /// The name that the peer gave, for log lines. It is not trusted before the handshake ends.
    package private(set) var claimedName: NodeName?

    /// The reason for the refusal as the peer should read it. The thrown error is for this side's log.
    package private(set) var toldReason: String?

    /// The likely reason if the peer hangs up now. A peer with another secret hangs up without an explanation.
    package var hangUpReason: String? {
        guard case .proving(let hello, _, _) = phase else { return nil }
        return "node \(hello.node.name) hung up instead of proving itself: it probably has another cluster secret"
    }

    private mutating func refuse(_ reason: String, told: String) -> CallError {
        toldReason = told
        return CallError(.refused, reason)
    }

    /// - Throws: `refused` with the reason, or `corrupt`.
    package mutating func receiveHello(_ bytes: [UInt8]) throws(CallError) -> Answer {
        guard case .waiting = phase else { throw CallError(.refused, "a second hello on one connection") }
        let hello = try HandshakeHello(decoding: bytes)
        claimedName = hello.node.name
        let (peerName, ownName) = (hello.node.name, local.node.name)
        guard hello.clusterID == local.clusterID else {
            throw refuse(
                "node \(peerName) belongs to another cluster", told: "node \(ownName) belongs to another cluster")
        }
        guard peerName != ownName else {
            throw refuse(
                "the peer has this node's own name, \(peerName)",
                told: "the node there is also named \(peerName); give this node another --name")
        }
        guard let version = local.wireVersions.negotiated(with: hello.wireVersions) else {
            let advice: String = "; upgrade one release at a time, or stop all nodes of the older one first"
            throw refuse(
                "node \(peerName) speaks wire versions \(hello.wireVersions), this node \(local.wireVersions)\(advice)",
                told:
                    "node \(ownName) speaks wire versions \(local.wireVersions), this node \(hello.wireVersions)\(advice)"
            )
        }
        guard hello.hasSecret == (local.secret != nil) else {
            throw hello.hasSecret
                ? refuse(
                    "node \(peerName) requires a cluster secret, but this node has none",
                    told: "node \(ownName) has no cluster secret, but this node requires one")
                : refuse(
                    "node \(peerName) has no cluster secret, but this node requires one",
                    told:
                        "this node has no cluster secret, but node \(ownName) requires one; add --cluster-secret-file"
                )
        }
        let welcome = HandshakeWelcome(
            clusterID: local.clusterID, node: local.node, wireVersion: version, nonce: nonce)
        let peer = PeerIdentity(node: hello.node, wireVersion: version)
        guard let secret = local.secret else {
            phase = .done
            return .open(welcome.encoded(), peer, hello.purpose)
        }
        let transcript = HandshakeTranscript.of(hello: bytes, welcome: welcome.encoded())
        phase = .proving(hello, transcript: transcript, version: version)
        return .prove(welcome.encoded(proofs: secret.proofs(HandshakeTranscript.server, transcript)))
    }

    /// - Throws: `refused` with the reason.
    package mutating func receiveProof(_ bytes: [UInt8]) throws(CallError) -> Answer {
        guard case .proving(let hello, let transcript, let version) = phase, let secret = local.secret else {
            throw CallError(.refused, "an unexpected proof")
        }
        phase = .done
        guard secret.key(of: bytes, HandshakeTranscript.client, transcript) != nil else {
            throw refuse(
                "node \(hello.node.name) has another cluster secret",
                told: "node \(local.node.name) has another cluster secret")
        }
        return .open(
            [], PeerIdentity(node: hello.node, wireVersion: version), hello.purpose)
    }
}

/// The other side of ``ServerHandshake``.
package struct ClientHandshake: Sendable {
    package enum Answer: Sendable, Equatable {
        /// Send this proof. The connection is open once the server accepts it.
        case prove([UInt8], PeerIdentity)
        case open(PeerIdentity)
    }

    private let local: HandshakeLocal
    /// The first message to send.
    package let hello: [UInt8]

    /// - Parameter nonce: 32 random bytes. Use them only once.
    package init(local: HandshakeLocal, purpose: ConnectionPurpose, nonce: [UInt8]) {
        self.local = local
        hello =
            HandshakeHello(
                clusterID: local.clusterID, node: local.node, wireVersions: local.wireVersions, purpose: purpose,
                hasSecret: local.secret != nil, nonce: nonce
            ).encoded
    }

    /// - Throws: `refused` with the reason, or `corrupt`.
    package func receiveWelcome(_ bytes: [UInt8]) throws(CallError) -> Answer {
        let (welcome, proofs) = try HandshakeWelcome.decode(bytes)
        guard welcome.clusterID == local.clusterID else {
            throw CallError(.refused, "node \(welcome.node.name) belongs to another cluster")
        }
        guard (local.wireVersions.lowest...local.wireVersions.highest).contains(welcome.wireVersion) else {
            throw CallError(
                .refused,
                "node \(welcome.node.name) chose wire version \(welcome.wireVersion), this node speaks \(local.wireVersions)"
            )
        }
        let peer = PeerIdentity(node: welcome.node, wireVersion: welcome.wireVersion)
        guard let secret = local.secret else { return .open(peer) }
        let transcript = HandshakeTranscript.of(hello: hello, welcome: welcome.encoded())
        for proof in proofs {
            guard let key = secret.key(of: proof, HandshakeTranscript.server, transcript) else { continue }
            return .prove(secret.proofs(HandshakeTranscript.client, transcript)[key], peer)
        }
        throw CallError(.refused, "node \(welcome.node.name) has another cluster secret")
    }
}

/// The text that the proofs sign: the label of the signing side, followed by the hello and the welcome.
enum HandshakeTranscript {
    static let server = "dataprism server v1"
    static let client = "dataprism client v1"

    static func of(hello: [UInt8], welcome: [UInt8]) -> [UInt8] {
        var writer = WireWriter()
        writer.bytes(hello)
        writer.bytes(welcome)
        return writer.output
    }
}
