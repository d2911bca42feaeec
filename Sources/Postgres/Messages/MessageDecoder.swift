internal import Dataflow
package import NIOCore
package import Session

/// Splits the bytes from a PostgreSQL client into messages. The decoder holds only bytes that have arrived, and never
/// allocates the size that a message claims.
///
/// After the decoder has thrown, the connection must end.
package struct MessageDecoder {
    package static let startUpBytesMax: Int = 10_000
    /// The most bytes of a message that is held whole, which is Bind.
    package static let messageBytesMax: Int = 64 << 20
    /// The most bytes of a message that is passed on in chunks, or skipped. This is PostgreSQL's bound.
    private static let passingBytesMax: Int = 1 << 30
    private static let smallBytesMax: Int = 1 << 16
    /// A Parse message also has a name and the types of its parameters.
    private static let textBytesMax: Int = SQLSession.textBytesMax + (300 << 10)

    private var buffer: ByteBuffer = ByteBuffer()
    /// How many bytes of a CopyData message, or of a refused one, have yet to come.
    private var passing: Int = 0
    private var isSkipping: Bool = false
    /// The size of the message whose beginning has come.
    package private(set) var wanted: Int = 0
    /// Whether the client has logged in. Until then, only password and Terminate messages are accepted.
    package var isLoggedIn: Bool = false

    package init() {}

    package var heldBytes: Int { buffer.readableBytes }

    /// The type of the message that begins next, if one does.
    var nextType: UInt8? { passing == 0 ? buffer.getInteger(at: buffer.readerIndex) : nil }

    package mutating func append(_ bytes: ByteBuffer) {
        if buffer.readableBytes == 0 {
            buffer = bytes
            return
        }
        buffer.discardReadBytes()
        buffer.writeImmutableBuffer(bytes)
    }

    /// Lets go of the memory of messages that were taken.
    package mutating func tidy() {
        if buffer.readableBytes == 0 { buffer = ByteBuffer() }
    }

    /// Returns the next start-up message, or nil until all of it has arrived.
    package mutating func nextStartUp() throws(SessionError) -> StartUpMessage? {
        guard let length: Int32 = buffer.getInteger(at: buffer.readerIndex) else { return nil }
        guard length >= 8, length <= Self.startUpBytesMax else {
            throw .violation("invalid length of startup packet", hint: "This port speaks PostgreSQL's protocol.")
        }
        guard let whole: ByteBuffer = buffer.readSlice(length: Int(length)) else { return nil }
        var body: MessageBody = MessageBody(whole, skipping: 4)
        let (major, minor): (UInt16, UInt16) = (try body.integer(), try body.integer())
        let message: StartUpMessage
        switch (major, minor) {
        case (1234, 5678): message = .cancel(pid: try body.integer(), secret: try body.integer())
        case (1234, 5679): message = .tlsRequest
        case (1234, 5680): message = .gssRequest
        case (3, _):
            var parameters: [(name: String, value: String)] = []
            while case let name:String = try body.text(), !name.isEmpty { parameters.append((name, try body.text())) }
            message = .start(minorVersion: Int(minor), parameters: parameters)
        default: throw .violation("unsupported frontend protocol \(major).\(minor): server supports 3.0 to 3.0")
        }
        try body.end()
        return message
    }

    /// Returns the next message, or nil until all of it has arrived.
    package mutating func next() throws(SessionError) -> FrontendMessage? {
        while passing > 0 {
            guard buffer.readableBytes > 0, let chunk = buffer.readSlice(length: min(passing, buffer.readableBytes))
            else { return nil }
            passing -= chunk.readableBytes
            if !isSkipping { return .copyData(chunk) }
        }
        guard let type: UInt8 = buffer.getInteger(at: buffer.readerIndex) else { return nil }
        let limit: Int = try limit(of: type)
        guard let claimed: Int32 = buffer.getInteger(at: buffer.readerIndex + 1) else { return nil }
        let length: Int = Int(claimed) - 4
        guard length >= 0, length <= limit else {
            throw .violation("invalid message length \(claimed)", hint: "Such a message has at most \(limit) bytes.")
        }
        let isQuery: Bool = type == UInt8(ascii: "Q")
        isSkipping = (isQuery || type == UInt8(ascii: "P")) && length > Self.textBytesMax
        if isSkipping || type == UInt8(ascii: "d") {
            buffer.moveReaderIndex(forwardBy: 5)
            let chunk: ByteBuffer = buffer.readSlice(length: min(length, buffer.readableBytes)) ?? ByteBuffer()
            passing = length - chunk.readableBytes
            guard isSkipping else { return .copyData(chunk) }
            let reason: String = "the text has \(length) bytes; the limit is \(SQLSession.textBytesMax)"
            return .refused(SessionError(.statement, .programLimitExceeded, reason), isSimple: isQuery)
        }
        wanted = length + 5
        guard let whole: ByteBuffer = buffer.readSlice(length: wanted) else { return nil }
        wanted = 0
        var body: MessageBody = MessageBody(whole, skipping: 5)
        do throws(SessionError) {
            let message: FrontendMessage = try Self.message(type, &body)
            try body.end()
            return message
        } catch {
            // A query with a NUL, or a text in another encoding, is a user's mistake and not the driver's.
            guard isQuery || error.code == .characterNotInRepertoire else { throw error }
            return .refused(error, isSimple: isQuery)
        }
    }

    private func limit(of type: UInt8) throws(SessionError) -> Int {
        switch Unicode.Scalar(type) {
        case "X": return 0
        case "p" where !isLoggedIn: return Self.smallBytesMax
        case _ where !isLoggedIn: throw .violation("expected password response, got message type \(type)")
        case "Q", "P", "d": return Self.passingBytesMax
        case "B": return Self.messageBytesMax
        case "D", "E", "C", "f", "F": return Self.smallBytesMax
        case "S", "H", "c": return 0
        default: throw .violation("invalid frontend message type \(type)")
        }
    }

    private static func message(_ type: UInt8, _ body: inout MessageBody) throws(SessionError) -> FrontendMessage {
        switch Unicode.Scalar(type) {
        case "Q": return .query(try body.text())
        case "P":
            let (name, text): (String, String) = (try body.name(), try body.text())
            var types: [UInt32] = []
            for _ in 0..<(try body.count()) { types.append(try body.integer()) }
            return .parse(name: name, text: text, types: types)
        case "B":
            let (portal, statement): (String, String) = (try body.name(), try body.name())
            let formats: Formats = try body.formats()
            var values: [ByteBuffer?] = []
            for _ in 0..<(try body.count()) { values.append(try body.value()) }
            return .bind(
                FrontendMessage.Bind(
                    portal: portal, statement: statement, formats: formats, values: values,
                    resultFormats: try body.formats()))
        case "D", "C":
            let kind: UInt8 = try body.integer()
            let isPortal: Bool = kind == UInt8(ascii: "P")
            guard isPortal || kind == UInt8(ascii: "S") else { throw .violation("invalid message subtype \(kind)") }
            let name: String = try body.name()
            return type == UInt8(ascii: "D")
                ? .describe(name: name, isPortal: isPortal) : .close(name: name, isPortal: isPortal)
        case "E": return .execute(portal: try body.name(), limit: max(0, Int(try body.integer() as Int32)))
        case "S": return .sync
        case "H": return .flush
        case "X": return .terminate
        case "c": return .copyDone
        case "f": return .copyFail(try body.text())
        case "p": return .password(body.rest())
        default:
            _ = body.rest()
            let error: SessionError = SessionError(
                .statement, .featureNotSupported, "the function call message is not supported",
                hint: "Call the function in a query. In place of large objects, use bytea.")
            return .refused(error, isSimple: true)
        }
    }
}

/// Reads the fields of one message.
struct MessageBody {
    private static let nameBytesMax: Int = 1024

    private var bytes: ByteBuffer

    init(_ bytes: ByteBuffer, skipping count: Int = 0) {
        self.bytes = bytes
        self.bytes.moveReaderIndex(forwardBy: count)
    }

    mutating func integer<Number: FixedWidthInteger>() throws(SessionError) -> Number {
        guard let number: Number = bytes.readInteger() else { throw .violation("insufficient data left in message") }
        return number
    }

    mutating func count() throws(SessionError) -> Int { Int(try integer() as UInt16) }

    mutating func text() throws(SessionError) -> String {
        let found: (length: Int, failure: RowFailure?)? = bytes.withUnsafeReadableBytes { raw in
            raw.firstIndex(of: 0).map { ($0, UTF8Check.failure(in: Bytes(rebasing: ValueBytes.text(raw)[..<$0]))) }
        }
        guard let found, let text: String = bytes.readString(length: found.length) else {
            throw .violation("invalid string in message")
        }
        bytes.moveReaderIndex(forwardBy: 1)
        if let failure: RowFailure = found.failure { throw SessionError(failure) }
        return text
    }

    /// The name of a statement or portal.
    mutating func name() throws(SessionError) -> String {
        let name: String = try text()
        guard name.utf8.count <= Self.nameBytesMax else {
            throw .violation("a name has \(name.utf8.count) bytes; the limit is \(Self.nameBytesMax)")
        }
        return name
    }

    /// Reads a length and then that many bytes. Returns nil for NULL.
    mutating func value() throws(SessionError) -> ByteBuffer? {
        let length: Int32 = try integer()
        if length == -1 { return nil }
        guard length >= 0, let value: ByteBuffer = bytes.readSlice(length: Int(length)) else {
            throw .violation("invalid field length \(length) in message")
        }
        return value
    }

    mutating func formats() throws(SessionError) -> Formats {
        let count: Int = try count()
        if count <= 1 { return .all(isBinary: count == 1 ? try isBinary() : false) }
        var list: [Bool] = []
        for _ in 0..<count { list.append(try isBinary()) }
        return .each(list)
    }

    private mutating func isBinary() throws(SessionError) -> Bool {
        let code: Int16 = try integer()
        guard code == 0 || code == 1 else { throw .violation("unsupported format code: \(code)") }
        return code == 1
    }

    mutating func rest() -> ByteBuffer { bytes.readSlice(length: bytes.readableBytes) ?? ByteBuffer() }

    func end() throws(SessionError) {
        guard bytes.readableBytes == 0 else { throw .violation("invalid message format") }
    }
}

extension SessionError {
    static func violation(_ message: String, hint: String? = nil) -> SessionError {
        SessionError(.statement, .protocolViolation, message, hint: hint)
    }

    init(_ failure: RowFailure) { self.init(.execution, failure.code, failure.message) }
}
