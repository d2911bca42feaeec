// The headers, events and error codes that `HTTP2Session` and `HTTP2Handler` exchange. The session parses HTTP/2, and
// the handler turns these events into calls and streams between nodes.

/// A header field of HTTP/2: a lower-case name and a value.
package struct HTTP2Header: Sendable, Equatable {
    package var name: String
    package var value: String

    package init(_ name: String, _ value: String) {
        self.name = name
        self.value = value
    }
}

/// The number of a stream on its connection. The client's streams have odd numbers.
package typealias HTTP2StreamID = Int32

/// What a session found in the bytes that it was given, in order.
package enum HTTP2Event {
    /// A complete header block: a request, the header of an answer, or trailers.
    case headers(HTTP2StreamID, [HTTP2Header], endOfStream: Bool)
    /// Bytes of a body. They lie in the input and are valid only as long as it is. Return their credit through
    /// ``HTTP2Session/consume(_:of:)``, so that the peer can send as many again.
    case body(HTTP2StreamID, UnsafeRawBufferPointer)
    /// The peer has ended its side.
    case end(HTTP2StreamID)
    /// The stream has ended, and nothing more comes for it. `code` is an HTTP/2 error code, or 0 after a proper end.
    case closed(HTTP2StreamID, code: UInt32)
    /// The peer accepts no new streams above `lastStream`.
    case goAway(lastStream: HTTP2StreamID, code: UInt32, reason: String)
    /// The answer to the ping with this number.
    case pong(UInt64)
    /// The peer's settings have arrived.
    case settings
}

/// Error codes on the wire: those of HTTP/2, and our own from 0x1000 on.
package enum HTTP2ErrorCode {
    package static let none: UInt32 = 0
    package static let protocolError: UInt32 = 1
    package static let internalError: UInt32 = 2
    package static let refusedStream: UInt32 = 7
    package static let cancel: UInt32 = 8
    package static let enhanceYourCalm: UInt32 = 11
    /// Our own codes give a ``CallStatus`` as the reason of a reset.
    package static let statusBase: UInt32 = 0x1000

    /// The code for a status.
    package static func of(_ status: CallStatus) -> UInt32 {
        switch status {
        case .cancelled, .deadlineExceeded: cancel
        case .overloaded: refusedStream
        default: statusBase + UInt32(status.rawValue)
        }
    }

    /// The status for a stream that was reset with `code`.
    package static func status(of code: UInt32) -> CallStatus {
        switch code {
        case cancel: .cancelled
        case refusedStream, enhanceYourCalm: .overloaded
        case protocolError: .corrupt
        case statusBase...: CallStatus(rawValue: Int(code - statusBase)) ?? .internalFailure
        default: .unavailable
        }
    }
}
