package import NIOCore
package import Session

// The messages that a PostgreSQL client (the protocol's "frontend") sends, in the form in which `MessageDecoder`
// returns them.

/// What a client sends first.
package enum StartUpMessage: Sendable {
    case tlsRequest
    case gssRequest
    case cancel(pid: Int32, secret: Int32)
    case start(minorVersion: Int, parameters: [(name: String, value: String)])
}

/// A message that a PostgreSQL client sends after its ``StartUpMessage``.
package enum FrontendMessage: Sendable {
    package struct Bind: Sendable {
        package var portal: String
        package var statement: String
        package var formats: Formats
        package var values: [ByteBuffer?]
        package var resultFormats: Formats
    }

    case query(String)
    case parse(name: String, text: String, types: [UInt32])
    case bind(Bind)
    case describe(name: String, isPortal: Bool)
    /// A limit of 0 means all rows.
    case execute(portal: String, limit: Int)
    case close(name: String, isPortal: Bool)
    case sync
    case flush
    case terminate
    /// The whole of a CopyData message, or a chunk of it.
    case copyData(ByteBuffer)
    case copyDone
    case copyFail(String)
    /// A password, or a step of SCRAM.
    case password(ByteBuffer)
    /// A message that is answered with an error, after which the connection goes on. A simple query also gets
    /// ReadyForQuery.
    case refused(SessionError, isSimple: Bool)
}

/// Which values are binary: one answer for all, or one for each.
package enum Formats: Sendable {
    case all(isBinary: Bool)
    case each([Bool])

    package func isBinary(_ index: Int) -> Bool {
        switch self {
        case .all(let isBinary): isBinary
        case .each(let list): index < list.count && list[index]
        }
    }

    /// The number of values that the formats are for, or nil if one format applies to all values.
    package var count: Int? { if case .each(let list) = self { list.count } else { nil } }
}
