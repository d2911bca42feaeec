internal import Actors
internal import Synchronization

/// Converts the texts of a PostgreSQL database that does not store them in UTF-8.
///
/// The server could convert them, but it ends a whole stream or copy at the first character that has no equivalent.
/// Here such a character becomes U+FFFD, the replacement character.
final class ServerEncoding: Sendable {
    /// The encoding of a database that stores any bytes. They are read as UTF-8.
    static let unchecked = "SQL_ASCII"

    let name: String
    /// The UTF-8 of each character beyond ASCII, by the number that the character's bytes spell.
    private let characters: [UInt32: [UInt8]]

    /// The conversions are built into PostgreSQL, so one server's answer holds for all.
    private static let known = Mutex<[String: ServerEncoding]>([:])

    private init(name: String, characters: [UInt32: [UInt8]]) {
        self.name = name
        self.characters = characters
    }

    /// The encoding of the session's database. nil for UTF-8.
    static func of(_ session: PostgresSession) throws(ConnectorError) -> ServerEncoding? {
        let name = session.encodingName
        guard !session.storesUTF8 else { return nil }
        if let encoding: ServerEncoding = known.withLock({ $0[name] }) { return encoding }
        let encoding = ServerEncoding(name: name, characters: name == unchecked ? [:] : try characters(of: session))
        known.withLock { $0[name] = encoding }
        return encoding
    }

    /// Asks the server for each character, because libraries convert some of them in other ways.
    private static func characters(of session: PostgresSession) throws(ConnectorError) -> [UInt32: [UInt8]] {
        let pairs = "FROM generate_series(161, 254) a, generate_series(161, 254) b"
        var codes = "SELECT generate_series(128, 255)"
        if session.encodingName.hasPrefix("EUC_") {
            let long =
                session.encodingName == "EUC_TW"
                ? "(142 * 256 + plane) * 65536::bigint + a * 256 + b \(pairs), generate_series(161, 167) plane"
                : "143 * 65536 + a * 256 + b \(pairs)"
            codes =
                "SELECT a * 256 + b \(pairs) UNION ALL SELECT 142 * 256 + generate_series(161, 254) UNION ALL SELECT \(long)"
        }
        let words: [Substring] = try session.row(
            """
            DO $$ DECLARE code bigint; words text[] := '{}'; BEGIN
                FOR code IN \(codes) LOOP
                    BEGIN
                        words := words || (to_hex(code) || ' '
                            || encode(convert(decode(to_hex(code), 'hex'), getdatabaseencoding(), 'UTF8'), 'hex'));
                    EXCEPTION WHEN data_exception THEN NULL;
                    END;
                END LOOP;
                PERFORM set_config('dataprism.characters', array_to_string(words, ' '), true);
            END $$;
            SELECT current_setting('dataprism.characters')
            """, count: 1)[0].split(separator: " ")
        var characters: [UInt32: [UInt8]] = [:]
        for index in stride(from: 1, to: words.count, by: 2) {
            guard let code = UInt32(words[index - 1], radix: 16), let utf8 = UInt64(words[index], radix: 16) else {
                throw session.access.failure("\(words[index]) is no character of \(session.encodingName)")
            }
            characters[code] = bytes(of: utf8)
        }
        return characters
    }

    private static func bytes(of number: UInt64) -> [UInt8] {
        withUnsafeBytes(of: number.bigEndian) { Array($0.drop { $0 == 0 }) }
    }

    /// Appends the UTF-8 of a text.
    ///
    /// - Parameter isKey: each replacement character is followed by the hexadecimal digits of the bytes that it stands
    ///   for, so that different keys stay different.
    func append(_ bytes: UnsafeBufferPointer<UInt8>, isKey: Bool = false, to text: inout [UInt8]) {
        var start = 0
        while start < bytes.count {
            guard bytes[start] >= 0x80 else {
                text.append(bytes[start])
                start += 1
                continue
            }
            start = appendCharacter(of: bytes, at: start, isKey: isKey, to: &text)
        }
    }

    /// Appends one character as UTF-8, and returns the index at which the next character begins.
    private func appendCharacter(
        of bytes: UnsafeBufferPointer<UInt8>, at start: Int, isKey: Bool, to text: inout [UInt8]
    ) -> Int {
        var end = start + 1
        if name == Self.unchecked {
            var parser = UTF8.ForwardParser()
            var rest = bytes[start...].makeIterator()
            switch parser.parseScalar(from: &rest) {
            case .valid(let scalar):
                text += scalar
                return start + scalar.count
            case .error(let length): end = start + length
            case .emptyInput: break
            }
        } else {
            end = min(start + width(ofCharacterWith: bytes[start]), bytes.count)
            if let utf8: [UInt8] = characters[bytes[start..<end].reduce(0) { $0 << 8 | UInt32($1) }] {
                text += utf8
                return end
            }
        }
        text += "\u{FFFD}".utf8
        for byte in bytes[start..<end] where isKey { text += String(byte, radix: 16, uppercase: true).utf8 }
        return end
    }

    private func width(ofCharacterWith first: UInt8) -> Int {
        guard name.hasPrefix("EUC_") else { return 1 }
        return first == 0x8F ? 3 : first == 0x8E && name == "EUC_TW" ? 4 : 2
    }

    func text(_ bytes: UnsafeBufferPointer<UInt8>) -> String {
        var utf8: [UInt8] = []
        append(bytes, to: &utf8)
        return String(decoding: utf8, as: UTF8.self)
    }

    /// A short text in this encoding, for a session whose server converts nothing.
    func encoded(_ text: String) -> [UInt8] {
        text.unicodeScalars.flatMap { (scalar: Unicode.Scalar) -> [UInt8] in
            let utf8 = Array(String(scalar).utf8)
            let code: UInt32? = scalar.isASCII ? nil : characters.filter { $0.value == utf8 }.keys.min()
            return code.map { Self.bytes(of: UInt64($0)) } ?? utf8
        }
    }
}

/// Converts the cells of one row after another to UTF-8. They stay valid until the next row.
final class CellConverter {
    private let encoding: ServerEncoding
    private var text: [UInt8] = []
    private var converted: [(field: Int, range: Range<Int>)] = []
    /// The converted texts. The memory is allocated by hand, because cells cannot safely point into an array.
    private var storage: UnsafeMutableBufferPointer<UInt8> = .allocate(capacity: 1024)
    /// The last row as the server has sent it.
    private(set) var original: [RowEncoder.Cell] = []

    init(_ encoding: ServerEncoding) { self.encoding = encoding }

    deinit { storage.deallocate() }

    func convert(_ cells: UnsafeMutablePointer<RowEncoder.Cell>, of fields: [TableBinding.Field]) {
        text.removeAll(keepingCapacity: true)
        converted.removeAll(keepingCapacity: true)
        original.replaceSubrange(original.indices, with: UnsafeBufferPointer(start: cells, count: fields.count))
        for field in fields.indices where cells[field].bytes.contains(where: { $0 >= 0x80 }) {
            let start = text.count
            encoding.append(cells[field].bytes, isKey: fields[field].isKey, to: &text)
            converted.append((field, start..<text.count))
        }
        if text.count > storage.count {
            storage.deallocate()
            storage = .allocate(capacity: 2 * text.count)
        }
        _ = storage.initialize(fromContentsOf: text)
        for (field, range) in converted {
            cells[field] = RowEncoder.Cell(
                start: UnsafePointer(storage.baseAddress)?.advanced(by: range.lowerBound), count: range.count)
        }
    }
}
