internal import Dataflow
internal import SQL
internal import Session

/// Encodes the server's messages of PostgreSQL's protocol, and buffers them until they are sent to the client.
struct Output {
    enum Severity: String {
        case fatal = "FATAL"
        case error = "ERROR"
        case warning = "WARNING"
        case notice = "NOTICE"
    }

    /// Messages without a body.
    enum Signal: UInt8 {
        case parseComplete = 0x31
        case bindComplete = 0x32
        case closeComplete = 0x33
        case emptyQuery = 0x49
        case copyDone = 0x63
        case noData = 0x6E
        case portalSuspended = 0x73
    }

    enum Authentication: Int32 {
        case done = 0
        case cleartext = 3
        case sasl = 10
        case saslContinue = 11
        case saslFinal = 12
    }

    /// The buffer is sent once it has this many bytes, even if the answer goes on.
    static let fullBytes: Int = 64 << 10

    var bytes: [UInt8] = []

    var isFull: Bool { bytes.count >= Self.fullBytes }

    @inline(__always)
    mutating func message(_ type: Unicode.Scalar, _ body: (inout [UInt8]) -> Void) {
        bytes.append(UInt8(truncatingIfNeeded: type.value))
        let start: Int = bytes.reserveLength()
        body(&bytes)
        bytes.setLength(at: start, includesItself: true)
    }

    mutating func signal(_ signal: Signal) {
        bytes.append(signal.rawValue)
        bytes.put(Int32(4))
    }

    mutating func authentication(_ step: Authentication, _ data: String = "") {
        message("R") {
            $0.put(step.rawValue)
            $0.append(contentsOf: data.utf8)
        }
    }

    mutating func negotiateVersion(unknown options: [String]) {
        message("v") { body in
            body.put(Int32(3 << 16))
            body.put(Int32(options.count))
            for option in options { body.put(text: option) }
        }
    }

    mutating func backendKey(pid: Int32, secret: Int32) {
        message("K") {
            $0.put(pid)
            $0.put(secret)
        }
    }

    mutating func parameterStatus(_ name: String, _ value: String) {
        message("S") {
            $0.put(text: name)
            $0.put(text: value)
        }
    }

    mutating func ready(_ status: TransactionStatus) {
        message("Z") { $0.append(UInt8(ascii: status == .idle ? "I" : status == .open ? "T" : "E")) }
    }

    mutating func complete(_ tag: String, rows: Int? = nil) {
        message("C") { body in
            body.append(contentsOf: tag.utf8)
            if let rows {
                body.append(UInt8(ascii: " "))
                IntegerText.append(Int64(rows), to: &body)
            }
            body.append(0)
        }
    }

    mutating func parameterDescription(_ oids: [UInt32]) {
        message("t") { body in
            body.put(UInt16(truncatingIfNeeded: oids.count))
            for oid in oids { body.put(oid) }
        }
    }

    mutating func rowDescription(_ layout: RowLayout, _ formats: Formats) {
        message("T") { body in
            body.put(Int16(layout.fields.count))
            for (index, field) in layout.fields.enumerated() {
                body.append(contentsOf: field.description)
                body.put(Int16(formats.isBinary(index) ? 1 : 0))
            }
        }
    }

    mutating func copyResponse(isIn: Bool, isBinary: Bool, columns: Int) {
        message(isIn ? "G" : "H") { body in
            body.append(isBinary ? 1 : 0)
            body.put(Int16(columns))
            for _ in 0..<columns { body.put(Int16(isBinary ? 1 : 0)) }
        }
    }

    mutating func report(_ error: SessionError, as severity: Severity) {
        let fields: [(Unicode.Scalar, String?)] = [
            ("S", severity.rawValue), ("V", severity.rawValue), ("C", error.code.text), ("M", error.message),
            ("D", error.detail), ("H", error.hint), ("P", error.position.map { String($0) }), ("W", error.context),
            ("s", error.schema), ("t", error.table), ("c", error.column), ("n", error.constraint),
            ("d", error.dataType), ("R", error.routine),
        ]
        message(severity == .error || severity == .fatal ? "E" : "N") { body in
            for case (let code, let text?) in fields {
                body.append(UInt8(ascii: code))
                body.put(text: text)
            }
            body.append(0)
        }
    }
}

extension [UInt8] {
    /// Appends a text and a terminating NUL. A NUL inside the text is left out, because it would end the text early.
    mutating func put(text: String) {
        append(contentsOf: text.utf8.lazy.filter { $0 != 0 })
        append(0)
    }
}
