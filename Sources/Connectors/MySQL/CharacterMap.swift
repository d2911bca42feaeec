internal import Actors

/// Converts text of a MySQL character set to UTF-8, with a table that the server itself provides. Libraries differ from
/// the server in some characters, and a key must be spelled in the same way by a query and by the binary log.
struct CharacterMap {
    /// The Unicode scalar for each character of one or two bytes, or −1 if there is none. Characters of three bytes
    /// begin with 0x8F, and are in the table's second half, under their other two bytes.
    private var scalars: [Int32] = Array(repeating: -1, count: 2 << 16)

    /// Asks the server for the table of a character set whose characters have at most three bytes.
    init(_ charset: String, _ session: MySQLSession) throws(ConnectorError) {
        let width: String = try session.row(
            "SELECT maxlen FROM information_schema.character_sets WHERE character_set_name = \(session.literal(charset))",
            count: 1)[0]
        let bytes: String = (0...255).map { "SELECT \($0) AS n" }.joined(separator: " UNION ALL ")
        let codes: [String] = [
            "SELECT n FROM bytes", "SELECT a.n << 8 | b.n FROM bytes a, bytes b WHERE a.n > 127",
            "SELECT 143 << 16 | a.n << 8 | b.n FROM bytes a, bytes b WHERE a.n > 160 AND b.n > 160",
        ]
        let letter: String = "char(n USING \(session.quoted(charset)))"
        for row in try session.query(
            """
            WITH bytes AS (\(bytes)) SELECT n, convert(\(letter) USING utf8mb4)
            FROM (\(codes.prefix(Int(width) ?? 1).joined(separator: " UNION ALL "))) codes
            WHERE char_length(\(letter)) = 1 AND hex(\(letter)) = hex(char(n))
            """)
        {
            guard let code: Int = Int(row[0] ?? ""), let scalar: Unicode.Scalar = row[1]?.unicodeScalars.first else {
                continue
            }
            scalars[code & 0x1_FFFF] = Int32(scalar.value)
        }
    }

    /// Appends `bytes` as UTF-8. As in a query, a byte without a meaning becomes a question mark.
    func append(_ bytes: UnsafeBufferPointer<UInt8>, to text: inout [UInt8]) {
        var index: Int = 0
        while index < bytes.count {
            let (first, left): (Int, Int) = (Int(bytes[index]), bytes.count - index)
            var (scalar, width): (Int32, Int) = (-1, 1)
            if first == 0x8F, left > 2 {
                (scalar, width) = (scalars[1 << 16 | Int(bytes[index + 1]) << 8 | Int(bytes[index + 2])], 3)
            }
            if scalar < 0, first >= 0x80, left > 1 {
                (scalar, width) = (scalars[first << 8 | Int(bytes[index + 1])], 2)
            }
            if scalar < 0 { (scalar, width) = (scalars[first], 1) }
            UTF8.encode(Unicode.Scalar(UInt32(bitPattern: scalar)) ?? "?") { text.append($0) }
            index += width
        }
    }
}
