internal import Binary

// The byte formats of the two messages with which nodes open a connection: the client's hello and the server's welcome.
// `Handshake.swift` has the exchange itself.

/// The client's first message. Its format never changes, because it is read before both sides agree on a version.
///
/// ```
/// "DPH1" | cluster | node | incarnation: i64 | lowest: u16 | highest: u16 | purpose: u8 | secret: u8 | nonce | …
/// ```
/// A `u16` length comes before texts and the nonce. Numbers are little-endian. Later versions may append more, which is
/// ignored.
struct HandshakeHello: Sendable, Equatable {
    static let magic: [UInt8] = Array("DPH1".utf8)
    static let nonceBytes = 32

    var clusterID: String
    var node: NodeID
    var wireVersions: WireVersions
    var purpose: ConnectionPurpose
    var hasSecret: Bool
    var nonce: [UInt8]

    init(
        clusterID: String, node: NodeID, wireVersions: WireVersions, purpose: ConnectionPurpose, hasSecret: Bool,
        nonce: [UInt8]
    ) {
        precondition(nonce.count == Self.nonceBytes)
        self.clusterID = clusterID
        self.node = node
        self.wireVersions = wireVersions
        self.purpose = purpose
        self.hasSecret = hasSecret
        self.nonce = nonce
    }

    var encoded: [UInt8] {
        var writer = WireWriter()
        writer.raw(Self.magic)
        writer.text(clusterID)
        writer.text(node.name.text)
        writer.integer(node.incarnation.rawValue)
        writer.integer(UInt16(clamping: wireVersions.lowest))
        writer.integer(UInt16(clamping: wireVersions.highest))
        writer.integer(purpose.rawValue)
        writer.integer(hasSecret ? 1 as UInt8 : 0)
        writer.bytes(nonce)
        return writer.output
    }

    init(decoding bytes: [UInt8]) throws(CallError) {
        var reader = WireReader(bytes)
        guard try reader.array(Self.magic.count) == Self.magic else {
            throw CallError(.refused, "the peer does not speak Dataprism's handshake")
        }
        clusterID = try reader.text()
        node = try reader.node()
        let lowest: UInt16 = try reader.little()
        let highest: UInt16 = try reader.little()
        guard 1 <= lowest, lowest <= highest else {
            throw CallError(.corrupt, "a hello with wire versions \(lowest) to \(highest)")
        }
        wireVersions = WireVersions(lowest: Int(lowest), highest: Int(highest))
        let code: UInt8 = try reader.little()
        guard let purpose = ConnectionPurpose(rawValue: code) else {
            throw CallError(.refused, "node \(node.name) opens a connection of unknown purpose \(code)")
        }
        self.purpose = purpose
        let flag: UInt8 = try reader.little()
        hasSecret = flag != 0
        nonce = try reader.field()
        guard nonce.count == Self.nonceBytes else {
            throw CallError(.corrupt, "a hello with a nonce of \(nonce.count) bytes; it has \(Self.nonceBytes)")
        }
    }
}

/// The server's answer. Its format never changes either.
///
/// ```
/// "DPW1" | cluster | node | incarnation: i64 | version: u16 | nonce | proof | …
/// ```
/// While a secret is being replaced, a proof with the previous one follows.
struct HandshakeWelcome: Sendable, Equatable {
    static let magic: [UInt8] = Array("DPW1".utf8)

    var clusterID: String
    var node: NodeID
    var wireVersion: Int
    var nonce: [UInt8]

    /// Encodes the message.
    /// - Parameter proofs: the server's proofs. Without a secret, and in the transcript, there is one empty proof.
    func encoded(proofs: [[UInt8]] = [[]]) -> [UInt8] {
        var writer = WireWriter()
        writer.raw(Self.magic)
        writer.text(clusterID)
        writer.text(node.name.text)
        writer.integer(node.incarnation.rawValue)
        writer.integer(UInt16(clamping: wireVersion))
        writer.bytes(nonce)
        for proof in proofs { writer.bytes(proof) }
        return writer.output
    }

    static func decode(_ bytes: [UInt8]) throws(CallError) -> (HandshakeWelcome, proofs: [[UInt8]]) {
        var reader = WireReader(bytes)
        guard try reader.array(magic.count) == magic else {
            throw CallError(.refused, "the peer does not speak Dataprism's handshake")
        }
        let clusterID = try reader.text()
        let node = try reader.node()
        let version: UInt16 = try reader.little()
        let welcome = HandshakeWelcome(
            clusterID: clusterID, node: node, wireVersion: Int(version), nonce: try reader.field())
        let proof = try reader.field()
        // Without a secret there is no second proof. More bytes then come from a later version.
        return (welcome, proof.isEmpty || reader.isAtEnd ? [proof] : [proof, try reader.field()])
    }
}
