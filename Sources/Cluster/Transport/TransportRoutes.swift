// Maps the paths of calls and streams from other nodes to their handlers, so that the transport need not know what it
// carries. The transport's own paths and header names are here too.

/// The caller of a call, and how long it needs the answer.
package struct CallContext: Sendable {
    package let path: String
    package let peer: PeerIdentity
    package let purpose: ConnectionPurpose
    /// How much of the caller's time was left when the call was read.
    package let timeout: Duration
}

/// What a node serves to its peers. This table of paths is complete before the transport starts.
package struct TransportRoutes: Sendable {
    /// Serves one call in its own task. The task is cancelled if the caller gives up, its deadline passes or its
    /// connection ends.
    package typealias CallHandler = @Sendable (CallContext, [UInt8]) async throws(CallError) -> [UInt8]
    /// Accepts or refuses a stream that a peer opens with some metadata. It runs on the event loop, so it must not
    /// block.
    package typealias StreamAcceptor = @Sendable (ByteStream, [UInt8]) throws(CallError) -> StreamReceiver

    private(set) var calls: [String: CallHandler] = [:]
    private(set) var streams: [String: StreamAcceptor] = [:]

    package init() {}

    /// Serves calls to `path`, which must begin with a slash.
    package mutating func call(_ path: String, _ handler: @escaping CallHandler) {
        precondition(path.hasPrefix("/") && isFree(path), "the path \(path) is taken or does not begin with a slash")
        calls[path] = handler
    }

    /// Accepts streams with this `path`.
    package mutating func stream(_ path: String, _ acceptor: @escaping StreamAcceptor) {
        precondition(path.hasPrefix("/") && isFree(path), "the path \(path) is taken or does not begin with a slash")
        streams[path] = acceptor
    }

    private func isFree(_ path: String) -> Bool {
        calls[path] == nil && streams[path] == nil && !WirePath.reserved.contains(path)
    }
}

/// Paths and header names of the transport itself. They never change.
enum WirePath {
    static let hello = "/dataprism/hello"
    static let proof = "/dataprism/proof"
    /// Answers anybody, even before the handshake, and reveals nothing.
    static let health = "/healthz"
    static let reserved: Set<String> = [hello, proof, health]

    static let status = "dp-status"
    static let message = "dp-message"
    static let timeout = "dp-timeout-ms"
    static let metadata = "dp-metadata"
    static let ticket: String = "dp-ticket"

    /// The HTTP status for other HTTP clients. It corresponds to our own ``status``.
    static func httpStatus(of status: CallStatus) -> String {
        switch status {
        case .unknownMethod: "404"
        case .invalidArgument, .corrupt: "400"
        case .refused: "403"
        case .tooLarge: "413"
        case .overloaded: "429"
        case .stale: "409"
        case .unavailable: "503"
        case .cancelled, .deadlineExceeded, .failed, .internalFailure: "500"
        }
    }

    /// The message in a form that a header allows: no control characters, no white space at its ends, at most 512
    /// bytes.
    static func headerText(_ message: String) -> String {
        var bytes = message.utf8.prefix(512).map { (0x20...0x7e).contains($0) ? $0 : UInt8(ascii: "?") }
        while bytes.last == 0x20 { bytes.removeLast() }
        return String(decoding: bytes.drop { $0 == 0x20 }, as: UTF8.self)
    }
}
