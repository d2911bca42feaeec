internal import Actors
internal import CZlib
internal import CZstd
internal import Dataflow
internal import Log

/// Reads the events of a binary log.
final class BinlogEvents {
    private let session: MySQLSession
    private(set) var position: StreamPosition = StreamPosition(server: "", offset: 0)
    private(set) var isInTransaction: Bool = false
    /// Of the last event, in microseconds.
    private(set) var time: Int64 = 0
    private var checksumBytes: Int = 0
    /// Whether the transaction is one statement, without `BEGIN`.
    private var isAlone: Bool = false
    /// By the number that the log gives a table. The bytes are those of its last map.
    private var maps: [UInt64: (bytes: [UInt8], routes: [BinlogValues])] = [:]
    private var version: Int = -1
    /// The rows of XA transactions that wait for their decision, and the name of the open one.
    private var prepared: [String: [CapturedTables.Part]] = [:]
    private var branch: String = ""
    /// Of the last GTID.
    private var origin: (id: (UInt64, UInt64), name: String) = ((0, 0), "")
    /// Whether the server ignores the case of tables' names.
    var foldsNames: Bool = false
    private var charsets: [String: CharacterMap] = [:]
    /// nil until a logged statement needs them, and after one that may have changed them.
    private var programs: [(name: String, body: LoggedStatement)]?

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

    init(_ session: MySQLSession) { self.session = session }

    private var broken: ConnectorError {
        session.access.failure(
            "an event after \(position.offset & 0xFFFF_FFFF) in binary log \(position.offset >> 32) cannot be read")
    }

    /// Returns false if the file is another one than that of the position, as after `RESET MASTER`.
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

    /// Returns whether it is only a sign of life.
    ///
    /// - Parameter outer: where the compressed transaction ends that has the event.
    func read(_ start: WireCursor, into tables: CapturedTables, outer: UInt64? = nil) throws(ConnectorError) -> Bool {
        var header: WireCursor = start
        let (seconds, kind): (UInt64, Kind?) = (header.little(4), Kind(rawValue: header.byte()))
        let server: UInt64 = header.little(4)
        header.skip(4)
        let (place, isMadeUp): (UInt64, Bool) = (header.little(4), header.little(2) & 0x20 != 0)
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
        case .anonymousGTID, .taggedGTID: (isInTransaction, isAlone, position.gtids) = (true, true, nil)
        case .gtid:
            body.skip(1)
            note(origin: (body.big(8), body.big(8)), body.little(8))
            (isInTransaction, isAlone) = (true, true)
        case .mariaGTID:
            let number: UInt64 = body.little(8)
            note(origin: (body.little(4), server), number)
            (isInTransaction, isAlone) = (true, body.byte() & 1 != 0)
        case .query, .load, .packedQuery: try readStatement(&body, kind, end: end, tables)
        case .commit: try commit(end, tables)
        case .prepare:
            if body.byte() == 0 { prepared[branch] = tables.withdraw() }
            try commit(end, tables)
        case .tableMap: try readMap(&body, tables)
        case .incident:
            for table in tables.all { tables.copyAgain(table, because: "the server says that its log lacks changes") }
        case .payload: try readPayload(&body, end: end, tables)
        case .loadBegin, .heartbeat, .newHeartbeat, nil: break
        case .some(let kind): try readRows(&body, kind, tables)
        }
        guard !body.isBroken, !header.isBroken else { throw broken }
        if !isInTransaction { position.offset = end }
        return false
    }

    private func note(origin id: (UInt64, UInt64), _ number: UInt64) {
        if origin.id != id || origin.name.isEmpty {
            var digits: [Character] = [id.0, id.1].flatMap { half in
                stride(from: 60, through: 0, by: -4).flatMap { String(half >> $0 & 15, radix: 16) }
            }
            for place in [20, 16, 12, 8] { digits.insert("-", at: place) }
            origin = (id, session.isMariaDB ? "\(id.0)-\(id.1)" : String(digits))
        }
        position.gtids?[origin.name] = number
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
            tables.copyAgain(table, because: "its columns have changed while the source was behind")
        }
        // A map that does not fit is looked at each time, because each of its changes is left out.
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
        let unpacked: [UInt8] = kind.rawValue > Kind.packedQuery.rawValue ? try inflate(&body) : []
        let rest: UnsafeBufferPointer<UInt8> = body.rest()
        for values in routes where try tables.touch(values.table, at: position.offset) {
            guard present == count * (changes ? 2 : 1), count == values.count, kind != .partialUpdate else {
                tables.copyAgain(
                    values.table,
                    because:
                        "a session has logged only parts of rows; see binlog_row_image and binlog_row_value_options")
                continue
            }
            let isRead: Bool = unpacked.withUnsafeBufferPointer {
                values.add(WireCursor($0.isEmpty ? rest : $0), changes: changes, deletes: deletes)
            }
            guard isRead else { throw broken }
        }
    }

    /// MariaDB's compression of one event.
    private func inflate(_ body: inout WireCursor) throws(ConnectorError) -> [UInt8] {
        var size: uLongf = uLongf(min(body.big(Int(body.byte() & 7)), 1 << 30))
        let packed: UnsafeBufferPointer<UInt8> = body.rest()
        var bytes: [UInt8] = Array(repeating: 0, count: Int(size))
        guard uncompress(&bytes, &size, packed.baseAddress, uLong(packed.count)) == Z_OK else { throw broken }
        return bytes
    }

    /// MySQL's compression of a whole transaction.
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

    /// Returns how many bytes its whole events have.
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
        _ body: inout WireCursor, _ kind: Kind?, end: UInt64, _ tables: CapturedTables
    ) throws(ConnectorError) {
        body.skip(8)
        let nameBytes: Int = Int(body.byte())
        body.skip(2)
        body.skip(body.length(2) + (kind == .load ? 13 : 0))
        let database: UnsafeBufferPointer<UInt8> = body.bytes(nameBytes)
        body.skip(1)
        let text: String =
            kind == .packedQuery ? String(decoding: try inflate(&body), as: UTF8.self) : body.text(body.remaining)
        if text == "BEGIN" || text.hasPrefix("XA START") {
            (isInTransaction, isAlone) = (true, false)
        } else if text == "COMMIT" || text == "ROLLBACK" {
            // A rollback is logged only for tables that cannot undo it.
            try commit(end, tables)
        } else if text.hasPrefix("XA ") {
            try decide(text.split(separator: " ", maxSplits: 2), end: end, tables)
        } else {
            let statement: LoggedStatement = LoggedStatement(
                text, database: String(decoding: database, as: UTF8.self), foldsNames: foldsNames)
            if statement.begins(with: "ROLLBACK") {
                for (table, _, _) in tables.withdraw() {
                    tables.copyAgain(table, because: "a transaction was undone in part")
                }
            }
            if !statement.writes { programs = nil } else if programs == nil { programs = try session.programs() }
            for table in tables.all { try follow(statement, with: table, tables) }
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
                tables.copyAgain(table, because: "an XA transaction was prepared before the source began to read")
            }
        }
        try commit(end, tables)
    }

    private func follow(_ statement: LoggedStatement, with table: CapturedTable, _ tables: CapturedTables)
        throws(ConnectorError)
    {
        guard let state: CaptureState = table.state, position.offset >= state.since else { return }
        guard statement.names(state.binding.table) else {
            guard statement.writes else { return }
            if statement.reaches(state.binding.table, through: programs ?? []) {
                return tables.copyAgainSoon(
                    table, because: "a logged statement may have changed it through a trigger, view or routine")
            }
            return tables.note(
                "a session logs statements instead of rows. What these change through triggers, views or routines that the "
                    + "user may not see is missing: set binlog_format = ROW in all sessions", of: table)
        }
        if statement.begins(with: "TRUNCATE") {
            if try tables.touch(table, at: position.offset) { table.rows.addTruncation() }
            return
        }
        if statement.writes {
            return tables.copyAgainSoon(table, because: "a session has logged a statement instead of its rows")
        }
        let alters: Bool = statement.alters(state.binding.table)
        guard alters || statement.mayChangeRows(of: state.binding.table) else { return }
        try tables.look(at: table, after: alters ? statement.alteration : TableBinding.Alteration())
        if let remote: RemoteTable = table.remote {
            table.state?.binding.newColumns?.learn(statement.added(to: remote))
        }
        tables.noteNewColumns(of: table)
        if statement.mayChangeRows(of: table.remote ?? state.binding.table) {
            tables.copyAgain(table, because: "a statement may have changed rows that are not in the binary log")
        } else if position.offset < state.described, !statement.onlyAdds {
            tables.copyAgain(table, because: "its columns have changed while the source was behind")
        }
    }
}
