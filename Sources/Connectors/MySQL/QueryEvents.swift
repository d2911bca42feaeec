internal import Binary
internal import Actors

/// Decodes the *query events* of MySQL's binary log, which hold SQL statements as text, into ``LoggedStatement``s. Each
/// statement is read with the character set and the `sql_mode` that its event names, because these change what its
/// bytes mean.
final class QueryEvents {
    private let session: MySQLSession
    /// Whether the server ignores the case of the names of tables and databases.
    var foldsNames = false
    /// The character set of each collation's number, except for the sets that are read as UTF-8.
    private var charsets: [UInt64: String]?
    private var conversions: [Conversion: String] = [:]

    struct Event {
        /// The statement as its client meant it. A server writes some statements itself, in UTF-8, but still names the
        /// client's character set. So a second reading follows, if the bytes allow one.
        let readings: [LoggedStatement]
        /// Whether the statement has ended with an error, after doing a part of its work.
        var hasFailed = false
        /// Whether a name in it may stand for a temporary table, which hides the table of that name.
        var usesTemporaryTable = false

        var statement: LoggedStatement { readings[0] }
        var isCertain: Bool { !hasFailed && !usesTemporaryTable }
    }

    private struct Conversion: Hashable {
        let bytes: [UInt8]
        let charset: String
    }

    private static let conversionsMax = 10_000

    init(_ session: MySQLSession) { self.session = session }

    /// Decodes the statement `bytes` of one event. `variables` are the event's status variables.
    func event(_ bytes: [UInt8], variables: WireCursor, database: String) throws(ConnectorError) -> Event {
        let client: ClientSettings = try settings(in: variables)
        var readings: [[StatementToken]] = [try StatementLexer.tokens(of: bytes, client, convert: convert)]
        if client.charset != nil, bytes.contains(where: { $0 >= 0x80 }), String(validating: bytes, as: UTF8.self) != nil
        {
            readings.append(StatementLexer.tokens(ofUTF8: bytes, client))
        }
        return Event(
            readings: readings.map { LoggedStatement($0, client: client, database: database, foldsNames: foldsNames) })
    }

    /// Each variable is a code and a value. All servers write the five that are known here before any other.
    private func settings(in start: WireCursor) throws(ConnectorError) -> ClientSettings {
        var client = ClientSettings(isMariaDB: session.isMariaDB)
        var variables: WireCursor = start
        while variables.remaining > 0 {
            switch variables.byte() {
            // The session's flags, and the steps of AUTO_INCREMENT.
            case 0, 3: variables.skip(4)
            case 1: client.mode = variables.little(8)
            // The catalogue's name.
            case 6: variables.skip(variables.length(1))
            case 4:
                client.charset = try charset(ofCollation: variables.little(2))
                return client
            default: return client
            }
        }
        return client
    }

    private func charset(ofCollation number: UInt64) throws(ConnectorError) -> String? {
        if let charsets { return charsets[number] }
        var found: [UInt64: String] = [:]
        for row in try session.query(
            """
            SELECT id, character_set_name FROM information_schema.collations
            WHERE character_set_name NOT LIKE 'utf8%' AND character_set_name <> 'binary'
            """)
        {
            if let id = UInt64(row[0] ?? "") { found[id] = row[1] }
        }
        charsets = found
        return found[number]
    }

    /// The server converts the bytes, so that a name is spelled as in its catalogue.
    private func convert(_ bytes: [UInt8], from charset: String) throws(ConnectorError) -> String {
        let conversion = Conversion(bytes: bytes, charset: charset)
        if let known: String = conversions[conversion] { return known }
        let digits: String = Hex.encode(bytes)
        let text: String = try session.row(
            "SELECT convert(convert(x'\(digits)' USING \(session.quoted(charset))) USING utf8mb4)", count: 1)[0]
        if conversions.count >= Self.conversionsMax { conversions = [:] }
        conversions[conversion] = text
        return text
    }
}
