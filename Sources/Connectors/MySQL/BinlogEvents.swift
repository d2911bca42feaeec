internal import Actors
internal import CZlib
internal import CZstd
internal import Dataflow
internal import Log

/// Decodes the events of a MySQL or MariaDB binary log, and adds the rows of their transactions to the *captured*
/// tables: the database's tables that Dataprism's sources follow. Where the log cannot tell a table's changes, the
/// table is copied again.
///
/// A ``BinlogStream`` passes the events on in order. This type tracks the position and the bounds of transactions, and
/// keeps the rows of a prepared XA transaction until it is decided. ``BinlogValues`` decodes the rows, and
/// ``StatementEffects`` decides what a logged statement means for the tables.
final class BinlogEvents {
    private let session: MySQLSession
    private(set) var position: StreamPosition = StreamPosition(server: "", offset: 0)
    private(set) var isInTransaction: Bool = false
    /// The time of the last event, in microseconds.
    private(set) var time: Int64 = 0
    private var checksumBytes: Int = 0
    /// Whether the transaction is one statement, without `BEGIN`.
    private var isAlone: Bool = false
    /// The readers of each table's rows, by the number that the log gives the table, with the bytes of its last table
    /// map event.
    private var maps: [UInt64: (bytes: [UInt8], routes: [BinlogValues])] = [:]
    private var version: Int = -1
    /// The rows of XA transactions that wait for their decision, and the name of the open one.
    private var prepared: [String: [CapturedTables.Part]] = [:]
    private var branch: String = ""
    /// The server that issued the last GTID, with its name as text, which is cached.
    private var origin: (id: (UInt64, UInt64), name: String) = ((0, 0), "")
    /// Whether the transaction only begins or gives up an `ALTER TABLE`, as with MariaDB's `binlog_alter_two_phase`.
    private var isUnfinishedAlteration: Bool = false
    private var charsets: [String: CharacterMap] = [:]
    let queries: QueryEvents
    private let effects: StatementEffects

    private enum Kind: UInt8 {
        case query = 2
        case rotate = 4
        case description = 15
        case commit, loadBegin, load, tableMap
        case oldInsert = 23
        case oldUpdate, oldDelete, incident, heartbeat
        case insert = 30
        case update, delete, gtid, anonymousGTID
        case prepare = 38
        case partialUpdate, payload, newHeartbeat, taggedGTID
        case mariaGTID = 162
        case packedQuery = 165
        case packedOldInsert, packedOldUpdate, packedOldDelete, packedInsert, packedUpdate, packedDelete
    }

    private static let headerBytes: Int = 19
    private static let mapsMax: Int = 10_000

    private static let temporaryTableFlag: UInt64 = 0x04
    private static let madeUpFlag: UInt64 = 0x20

    init(_ session: MySQLSession) {
        self.session = session
        queries = QueryEvents(session)
        effects = StatementEffects(session)
    }

    /// Checks which partitions of the tables are empty. Call it only between two transactions.
    func probePartitions(of tables: CapturedTables) async throws(ConnectorError) {
        // A probe would not see the rows of an XA transaction that waits for its decision.
        if prepared.isEmpty { try await effects.probePartitions(of: tables) }
    }

    private var broken: ConnectorError {
        session.access.failure(
            "an event after \(position.offset & 0xFFFF_FFFF) in binary log \(position.offset >> 32) cannot be read")
    }

    /// Starts at `start`, given the event that describes the log file. Returns false if this is not the file that the
    /// position was taken in, as after `RESET MASTER`.
    func begin(at start: StreamPosition, description: WireCursor) -> Bool {
        position = start
        describeFile(description)
        return start.file == 0 || start.file == position.file
    }

    private func describeFile(_ start: WireCursor) {
        var event: WireCursor = start
        position.file = event.little(4)
        event.skip(event.remaining - 5)
        checksumBytes = event.byte() == 1 ? 4 : 0
    }

    /// Decodes one event. Returns whether it is only a heartbeat.
    ///
    /// - Parameter outer: for an event inside a compressed transaction, the offset at which that transaction ends.
    func read(_ start: WireCursor, into tables: CapturedTables, outer: UInt64? = nil) throws(ConnectorError) -> Bool {
        var header: WireCursor = start
        let (seconds, kind): (UInt64, Kind?) = (header.little(4), Kind(rawValue: header.byte()))
        let server: UInt64 = header.little(4)
        header.skip(4)
        let place: UInt64 = header.little(4)
        let flags: UInt64 = header.little(2)
        let isMadeUp: Bool = flags & Self.madeUpFlag != 0
        guard kind != .heartbeat, kind != .newHeartbeat else { return true }
        var body: WireCursor = WireCursor(header.bytes(header.remaining - (outer == nil ? checksumBytes : 0)))
        let end: UInt64 = outer ?? max(position.offset & ~0xFFFF_FFFF | (isMadeUp ? 0 : place), position.offset)
        if seconds > 0 { time = Int64(seconds) * 1_000_000 }
        switch kind {
        case .rotate:
            // A file's name that the server makes up may have a checksum by another rule.
            let place: UInt64 = body.little(8)
            var whole: WireCursor = start
            whole.skip(Self.headerBytes + 8)
            let name: String = whole.text(whole.remaining - checksumBytes)
            let offset: UInt64 = BinlogStream.offset(file: name, place)
            if offset >> 32 > position.offset >> 32 { (position.offset, position.file) = (offset, 0) }
            // A server that has crashed may have left a transaction open.
            _ = tables.withdraw()
            isInTransaction = false
            return false
        case .description: describeFile(start)
        case .anonymousGTID: (isInTransaction, isAlone, position.gtids) = (true, true, nil)
        case .taggedGTID:
            readTaggedGTID(body)
            isInTransaction = true
            isAlone = true
        case .gtid:
            body.skip(1)
            note(origin: (body.big(8), body.big(8)), body.little(8))
            (isInTransaction, isAlone) = (true, true)
        case .mariaGTID:
            let number: UInt64 = body.little(8)
            note(origin: (body.little(4), server), number)
            isInTransaction = true
            readMariaDBFlags(body)
        case .query, .load, .packedQuery: try readStatement(&body, kind, flags: flags, end: end, tables)
        case .commit: try commit(end, tables)
        case .prepare:
            if body.byte() == 0 { prepared[branch] = tables.withdraw() }
            try commit(end, tables)
        case .tableMap: try readMap(&body, tables)
        case .incident:
            for table in tables.all {
                effects.copyAgain(table, because: "the server says that its log lacks changes", tables)
            }
        case .payload: try readPayload(&body, end: end, tables)
        case .loadBegin, .heartbeat, .newHeartbeat, nil: break
        case .some(let kind): try readRows(&body, kind, tables)
        }
        guard !body.isBroken, !header.isBroken else { throw broken }
        if !isInTransaction { position.offset = end }
        return false
    }

    /// The first byte says whether the transaction is one statement (1), and whether the number of a group commit (2)
    /// or the name of an XA transaction (0xC0) follows. The byte after these has the phases of an `ALTER TABLE`.
    private func readMariaDBFlags(_ start: WireCursor) {
        var body: WireCursor = start
        let flags: UInt8 = body.byte()
        isAlone = flags & 1 != 0
        if flags & 2 != 0 { body.skip(8) }
        let begins: UInt8 = 2
        let givesUp: UInt8 = 8
        isUnfinishedAlteration = flags & 0xC0 == 0 && body.byte() & (begins | givesUp) != 0
    }

    /// MySQL 8.3 has added this event, in a format of numbered fields. Its first ones are flags, a UUID, a number and a
    /// tag.
    private func readTaggedGTID(_ start: WireCursor) {
        var body: WireCursor = start
        /// The count of 1 bits at the low end of the first byte is the count of further bytes.
        func number() -> UInt64 {
            let first: UInt8 = body.byte()
            let count: Int = (~first).trailingZeroBitCount
            return count == 8 ? body.little(8) : body.little(count) << (7 - count) | UInt64(first) >> (count + 1)
        }
        // The format's version, the event's size, and the last field that a reader must know.
        for _ in 0..<3 { _ = number() }
        var fields: [UInt64] = [number()]
        _ = number()
        fields.append(number())
        let id: UInt128 = (0..<16).reduce(0) { bits, _ in bits << 8 | UInt128(number() & 0xFF) }
        fields.append(number())
        // The lowest bit is the sign.
        let sequence: UInt64 = number() >> 1
        fields.append(number())
        let tagBytes = Int(min(number(), 32))
        let tag: String = body.text(tagBytes)
        guard fields == [0, 1, 2, 3], !body.isBroken else { return position.gtids = nil }
        note(origin: (UInt64(id >> 64), UInt64(truncatingIfNeeded: id)), sequence, tag: tag)
    }

    private func note(origin id: (UInt64, UInt64), _ number: UInt64, tag: String = "") {
        if origin.id != id || origin.name.isEmpty {
            var digits: [Character] = Array(Hex.padded(id.0, digits: 16) + Hex.padded(id.1, digits: 16))
            for place in [20, 16, 12, 8] { digits.insert("-", at: place) }
            origin = (id, session.isMariaDB ? "\(id.0)-\(id.1)" : String(digits))
        }
        position.gtids?[tag.isEmpty ? origin.name : "\(origin.name):\(tag)"] = number
    }

    private func commit(_ end: UInt64, _ tables: CapturedTables) throws(ConnectorError) {
        try tables.commit(id: 0, end: end)
        isInTransaction = false
        if maps.count > Self.mapsMax { maps = [:] }
    }

    // MARK: Rows

    private func readMap(_ body: inout WireCursor, _ tables: CapturedTables) throws(ConnectorError) {
        if version != tables.version { (maps, version) = ([:], tables.version) }
        let number: UInt64 = body.little(6)
        let bytes: UnsafeBufferPointer<UInt8> = body.rest()
        guard maps[number]?.bytes.withUnsafeBufferPointer({ $0.elementsEqual(bytes) }) != true else { return }
        var map: WireCursor = WireCursor(bytes)
        map.skip(3)
        let schema: String = map.text()
        map.skip(1)
        let name: String = map.text()
        let types: [UInt8] = Array(map.bytes(map.packed()))
        let details: UnsafeBufferPointer<UInt8> = map.bytes(map.packed())
        map.skip((types.count + 7) / 8)
        guard !map.isBroken else { throw broken }
        var (routes, isKnown): ([BinlogValues], Bool) = ([], true)
        for table in tables.all
        where table.remote?.name == name && table.remote?.schema == schema && table.trouble == nil {
            for charset in table.rows.fields.compactMap(\.remote.charset)
            where charsets[charset] == nil && BinlogValues.encodings[charset] == nil {
                charsets[charset] = try CharacterMap(charset, session)
            }
            if let values: BinlogValues = BinlogValues(
                table, types: types, details: WireCursor(details), extras: map, charsets: charsets)
            {
                routes.append(values)
                continue
            }
            isKnown = false
            guard position.offset >= table.state?.since ?? 0 else { continue }
            try tables.look(at: table)
            effects.copyAgain(table, because: "its columns have changed while the source was behind", tables)
        }
        // A map that does not fit is examined each time, because each of its changes is left out.
        maps[number] = (isKnown ? Array(bytes) : [], routes)
        if !isKnown { version = tables.version }
    }

    private func readRows(_ body: inout WireCursor, _ kind: Kind, _ tables: CapturedTables) throws(ConnectorError) {
        guard let routes: [BinlogValues] = maps[body.little(6)]?.routes, !routes.isEmpty else { return }
        body.skip(2)
        let isOld: Bool = (23...25).contains(kind.rawValue) || (166...168).contains(kind.rawValue)
        if !isOld { body.skip(body.length(2) - 2) }
        let changes: Bool =
            switch kind {
            case .oldUpdate, .update, .partialUpdate, .packedOldUpdate, .packedUpdate: true
            default: false
            }
        let deletes: Bool = kind == .oldDelete || kind == .delete || kind == .packedOldDelete || kind == .packedDelete
        let count: Int = min(body.packed(), 1 << 16)
        var present: Int = 0
        for _ in 0..<(changes ? 2 : 1) {
            for (index, byte) in body.bytes((count + 7) / 8).enumerated() {
                present += (byte & UInt8(truncatingIfNeeded: 1 << min(count - index * 8, 8) - 1)).nonzeroBitCount
            }
        }
        let isPacked: Bool = kind.rawValue > Kind.packedQuery.rawValue
        let unpacked: [UInt8]? = isPacked ? inflate(&body) : []
        let rest: UnsafeBufferPointer<UInt8> = body.rest()
        for values in routes {
            let table: CapturedTable = values.table
            let partitions: EmptyPartitions = effects.emptyPartitions(of: table)
            let notesRows: Bool = partitions.noteChange(in: position.offset)
            if changes || deletes, values.takesInsertsOnly {
                if changes, notesRows { partitions.forget() }
                continue
            }
            guard try tables.touch(table, at: position.offset) else { continue }
            guard present == count * (changes ? 2 : 1), count == values.count, kind != .partialUpdate else {
                effects.copyAgainSoon(
                    table,
                    because:
                        "a session has logged only parts of rows; see binlog_row_image and binlog_row_value_options",
                    tables)
                continue
            }
            let isRead: Bool? = unpacked?.withUnsafeBufferPointer {
                values.add(
                    WireCursor(isPacked ? $0 : rest), changes: changes, deletes: deletes,
                    noting: notesRows ? partitions : nil)
            }
            // The event's end is known, so the other tables can go on.
            if isRead != true {
                effects.copyAgainSoon(table, because: "one of its rows in the binary log cannot be read", tables)
            }
        }
    }

    /// MariaDB's compression of one event. nil if the event is damaged.
    private func inflate(_ body: inout WireCursor) -> [UInt8]? {
        var size: uLongf = uLongf(min(body.big(Int(body.byte() & 7)), 1 << 30))
        let packed: UnsafeBufferPointer<UInt8> = body.rest()
        var bytes: [UInt8] = Array(repeating: 0, count: Int(size))
        return uncompress(&bytes, &size, packed.baseAddress, uLong(packed.count)) == Z_OK ? bytes : nil
    }

    /// Reads the event in which MySQL has compressed a whole transaction.
    private func readPayload(_ body: inout WireCursor, end: UInt64, _ tables: CapturedTables) throws(ConnectorError) {
        var (method, size): (Int, Int) = (0, 0)
        while case let field = body.packed(), field != 0 {
            var value: WireCursor = WireCursor(body.bytes(body.packed()))
            if field == 2 { method = value.packed() } else if field == 3 { size = value.packed() }
        }
        let packed: UnsafeBufferPointer<UInt8> = body.rest()
        guard method == 0 else {
            guard try readEvents(packed, end: end, tables) == packed.count else { throw broken }
            return
        }
        // The whole may be larger than memory.
        let context: OpaquePointer? = ZSTD_createDCtx()
        defer { ZSTD_freeDCtx(context) }
        var input: ZSTD_inBuffer = ZSTD_inBuffer(src: packed.baseAddress, size: packed.count, pos: 0)
        var bytes: [UInt8] = []
        while size > 0 {
            let part: [UInt8] = Array(unsafeUninitializedCapacity: min(size, 1 << 20)) { buffer, count in
                var output: ZSTD_outBuffer = ZSTD_outBuffer(dst: buffer.baseAddress, size: buffer.count, pos: 0)
                count = ZSTD_isError(ZSTD_decompressStream(context, &output, &input)) == 0 ? output.pos : 0
            }
            guard !part.isEmpty else { throw broken }
            bytes += part
            size -= part.count
            bytes.removeFirst(
                try bytes.withUnsafeBufferPointer { all throws(ConnectorError) in try readEvents(all, end: end, tables)
                })
        }
        guard bytes.isEmpty else { throw broken }
    }

    /// Reads the complete events in `bytes`, and returns how many bytes they take.
    private func readEvents(_ bytes: UnsafeBufferPointer<UInt8>, end: UInt64, _ tables: CapturedTables)
        throws(ConnectorError) -> Int
    {
        var all: WireCursor = WireCursor(bytes)
        while true {
            var header: WireCursor = all
            header.skip(9)
            let size: Int = max(header.length(4), Self.headerBytes)
            guard size <= all.remaining else { return bytes.count - all.remaining }
            _ = try read(WireCursor(all.bytes(size)), into: tables, outer: end)
        }
    }

    // MARK: Statements

    private func readStatement(
        _ body: inout WireCursor, _ kind: Kind?, flags: UInt64, end: UInt64, _ tables: CapturedTables
    ) throws(ConnectorError) {
        body.skip(8)
        let nameBytes: Int = Int(body.byte())
        let errorCode: UInt64 = body.little(2)
        let variableBytes: Int = body.length(2)
        if kind == .load { body.skip(13) }
        let variables = WireCursor(body.bytes(variableBytes))
        let database: String = body.text(nameBytes)
        body.skip(1)
        guard let text: [UInt8] = kind == .packedQuery ? inflate(&body) : Array(body.rest()) else { throw broken }
        if text.elementsEqual("BEGIN".utf8) || text.starts(with: "XA START".utf8) {
            (isInTransaction, isAlone) = (true, false)
        } else if text.elementsEqual("COMMIT".utf8) || text.elementsEqual("ROLLBACK".utf8) {
            // A rollback is logged only for tables that cannot undo it.
            try commit(end, tables)
        } else if text.starts(with: "XA ".utf8) {
            try decide(String(decoding: text, as: UTF8.self).split(separator: " ", maxSplits: 2), end: end, tables)
        } else {
            var event: QueryEvents.Event = try queries.event(text, variables: variables, database: database)
            event.hasFailed = errorCode != 0
            event.usesTemporaryTable = flags & Self.temporaryTableFlag != 0
            if event.statement.begins(with: "ROLLBACK") {
                for (table, _, _) in tables.withdraw() {
                    effects.copyAgain(table, because: "a transaction was undone in part", tables)
                }
            }
            if !isUnfinishedAlteration { try effects.follow(event, at: position.offset, tables) }
            if isAlone || !isInTransaction { try commit(end, tables) }
        }
    }

    private func decide(_ words: [Substring], end: UInt64, _ tables: CapturedTables) throws(ConnectorError) {
        guard words.count == 3 else { return }
        branch = String(words[2].prefix { $0 != " " })
        guard words[1] == "COMMIT" || words[1] == "ROLLBACK" else { return }
        let parts: [CapturedTables.Part]? = prepared.removeValue(forKey: branch)
        if words[1] == "COMMIT" {
            for (table, spooled, records) in parts ?? [] where try tables.touch(table, at: position.offset) {
                table.spooled += spooled
                table.rows.add(records)
            }
            for table in tables.all where parts == nil && !words[2].hasSuffix("ONE PHASE") {
                effects.copyAgain(
                    table, because: "an XA transaction was prepared before the source began to read", tables)
            }
        }
        try commit(end, tables)
    }
}
