// The error of calls and streams between nodes. Its status tells the caller whether the call may have run, and whether
// a retry can help.

/// How a call or a stream between nodes failed.
///
/// The raw values are part of the wire format. They are never reused or renumbered. Unknown values are read as
/// ``internalFailure``.
package enum CallStatus: Int, Sendable, CaseIterable {
    /// The caller gave up.
    case cancelled = 1
    case deadlineExceeded = 2
    /// The peer has no method of that name.
    case unknownMethod = 3
    case invalidArgument = 4
    /// The handshake failed, because the cluster, version, secret or identity differs.
    case refused = 5
    /// There is no connection, or it ended before the answer came. The call may or may not have run.
    case unavailable = 6
    /// A message is larger than the limit.
    case tooLarge = 7
    /// There are too many waiting calls, streams or connections. Nothing ran.
    case overloaded = 8
    /// The message names an old generation, incarnation or version.
    case stale = 9
    /// The method threw an error. The payload holds it, encoded.
    case failed = 10
    /// The peer has a defect, or its answer cannot be read.
    case internalFailure = 11
    /// Bytes break the protocol or fail their checksum.
    case corrupt = 12
}

/// The typed error of calls and streams.
package struct CallError: Error, Equatable, CustomStringConvertible {
    package var status: CallStatus
    /// What was attempted and, where a limit was exceeded, the value and the limit.
    package var message: String
    /// With ``CallStatus/failed``: the method's own error, encoded by the node that served the call.
    package var payload: [UInt8]
    /// Whether a failure to connect may be temporary, because the peer may still be there. The flag is not sent to
    /// other nodes.
    package var mayPass: Bool = false
    /// Whether the peer's host has said that no process listens at its port. It is not sent.
    package var isPortClosed: Bool = false

    package init(_ status: CallStatus, _ message: String, payload: [UInt8] = []) {
        self.status = status
        self.message = message
        self.payload = payload
    }

    package var description: String { "\(message) [\(status)]" }
}
