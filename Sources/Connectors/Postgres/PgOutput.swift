internal import Actors
internal import Dataflow
internal import Glibc

/// Decodes the messages of PostgreSQL's logical replication plug-in `pgoutput`, version 1, and adds their rows to the
/// *captured* tables: the tables that Dataprism's sources have copied and keep up to date. A ``PostgresStream``
/// receives the messages and passes them on in order.
///
/// The stream may lag behind the catalogue, so the class matches the columns that were sent to the table's present
/// columns, and has the table copied again if that is not certain. It also fetches the large unchanged values that the
/// server leaves out of an update, if Dataprism's table may lack them.
final class PgOutput {
    /// The start of the year 2000, from which the server counts time, in microseconds since 1970.
    static let epoch: Int64 = 946_684_800_000_000

    private let session: PostgresSession
    private(set) var isInTransaction: Bool = false
    /// The commit time of the last transaction. The next properties have its commit offset and its id.
    private(set) var time: Int64 = 0
    private var offset: UInt64 = 0
    private(set) var id: UInt32 = 0
    /// Whether the last transaction may also have changed the catalogue.
    private(set) var mayAlter: Bool = false
    /// Whether queries are known to see the last transaction.
    private var isVisible: Bool = false
    /// The names of the columns that the server sends, by table.
    private var relations: [UInt32: [String]] = [:]
    private var routes: [UInt32: [Route]] = [:]
    private var last: (id: UInt32, routes: [Route]) = (0, [])
    private var version: Int = -1
    /// The id of the table that the last message has described, or 0 if that message was of another kind.
    private var described: UInt32 = 0
    /// The transactions that confirm a ``PartitionFacts/Claim`` when they come, because its partition was named.
    private var awaitedWriters: [(id: UInt32, partition: String, table: CapturedTable)] = []
    /// The encoding of the server's texts, or nil if the server sends UTF-8.
    private var encoding: ServerEncoding?
    private var converters: (new: CellConverter, former: CellConverter)?

    /// The most bytes of a plain commit in the log, with the header of a page. The commit of a transaction that has
    /// changed the catalogue is longer, because it lists the cached entries that other sessions must forget.
    private static let plainCommitBytesMax: UInt64 = 72

    private struct Route {
        let table: CapturedTable
        /// For each column that the server sends, the index of its field, or −1 if it has no field.
        let fields: [Int]
        let takesInsertsOnly: Bool
        /// The fields of columns that were added later, and their values in these rows.
        var later: [(field: Int, text: StableText?)] = []
        /// The transactions before this offset are left to a copy, because the columns of their rows are not known.
        var readableFrom: UInt64 = 0
    }

    /// A text whose bytes never move in memory, so that cells can point to them.
    private final class StableText {
        let cell: RowEncoder.Cell

        init(_ text: String) {
            let start = UnsafeRawPointer(strdup(text))?.assumingMemoryBound(to: UInt8.self)
            cell = RowEncoder.Cell(start: start, count: text.utf8.count)
        }

        deinit { free(UnsafeMutableRawPointer(mutating: cell.start)) }
    }

    init(_ session: PostgresSession) { self.session = session }

    /// Prepares for a new session of the stream. Call it each time the stream connects.
    func begin(encoding: ServerEncoding?) {
        self.encoding = encoding
        converters = encoding.map { (CellConverter($0), CellConverter($0)) }
        relations = [:]
    }

    /// Whether this session has described a table or a partition. It then changes its rows without naming it again.
    func hasNamed(_ relation: String) -> Bool { relations[UInt32(relation) ?? 0] != nil }

    var commit: StreamPosition.Commit { StreamPosition.Commit(offset: offset, time: time) }

    /// Decodes one message. If it ends a transaction, returns the offset after that transaction.
    func read(_ message: inout WireCursor, into tables: CapturedTables) throws(ConnectorError) -> UInt64? {
        let kind: Unicode.Scalar = Unicode.Scalar(message.byte())
        if kind != "R", kind != "Y" { described = 0 }
        switch kind {
        case "B":
            (offset, time) = (message.big(8), Int64(bitPattern: message.big(8)) &+ Self.epoch)
            (id, isInTransaction, isVisible) = (UInt32(message.big(4)), true, false)
        case "C":
            message.skip(9)
            let end: UInt64 = message.big(8)
            try tables.commit(id: id, end: end)
            isInTransaction = false
            mayAlter = end &- offset > Self.plainCommitBytesMax
            if !awaitedWriters.isEmpty { confirmClaims() }
            return end
        case "R": try readRelation(&message, tables)
        case "I", "U", "D":
            for route in routes(of: UInt32(message.big(4)), tables) where offset >= route.readableFrom {
                guard kind == "I" || !route.takesInsertsOnly, try tables.touch(route.table, at: offset) else {
                    continue
                }
                try add(message, kind, route, tables)
            }
        case "T":
            let count: UInt64 = message.big(4)
            message.skip(1)
            for _ in 0..<min(count, UInt64(message.remaining / 4)) {
                for route in routes(of: UInt32(message.big(4)), tables) where try tables.touch(route.table, at: offset)
                {
                    route.table.rows.addTruncation()
                }
            }
        default: break
        }
        guard !message.isBroken else { throw broken }
        return nil
    }

    private var broken: ConnectorError { session.access.failure("a message of the stream cannot be read") }

    private func confirmClaims() {
        for (writer, partition, table) in awaitedWriters where writer == id {
            table.state?.binding.partitions?.claims.removeAll { $0.partition == partition && $0.writer == writer }
        }
        awaitedWriters.removeAll { $0.id == id }
    }

    // MARK: Columns

    private func readName(_ message: inout WireCursor) -> String {
        guard let encoding else { return message.text() }
        var bytes: [UInt8] = []
        while case let byte = message.byte(), byte != 0 { bytes.append(byte) }
        return bytes.withUnsafeBufferPointer(encoding.text)
    }

    private func readRelation(_ message: inout WireCursor, _ tables: CapturedTables) throws(ConnectorError) {
        let relation: UInt32 = UInt32(message.big(4))
        _ = (message.text(), message.text())
        let namesAll: Bool = message.byte() == UInt8(ascii: "f")
        var (names, key): ([String], [String]) = ([], [])
        for _ in 0..<message.big(2) {
            let isKey: Bool = message.byte() & 1 == 1
            let name: String = readName(&message)
            names.append(name)
            if isKey, !namesAll { key.append(name) }
            message.skip(8)
        }
        (relations[relation], version) = (names, -1)
        let own: [CapturedTable] = tables.all.filter { $0.remote?.id == relation }
        // This very transaction may have altered the table.
        if !own.isEmpty { _ = try becomesVisible() }
        for table in try tables.changed(among: own) { try tables.look(at: table) }
        for table in own where table.trouble == nil && table.rows.hasKey && !key.isEmpty {
            guard Set(key) != Set(table.remote?.key ?? []), offset >= table.state?.since ?? 0 else { continue }
            tables.copyAgain(table, because: "its key has changed while the source was behind")
        }
        // A partition is described right after its table.
        let parent: UInt32 = exchange(&described, with: relation)
        let partition = String(relation)
        for table in tables.all where relation != parent {
            guard let remote: RemoteTable = table.remote, remote.id == parent, !remote.excludesChildren else {
                continue
            }
            if let writer: UInt32 = tables.noteChange(ofPartition: partition, of: table, at: offset) {
                awaitedWriters.append((writer, partition, table))
            }
            guard own.isEmpty, table.trouble == nil, remote.files[partition] == nil else { continue }
            tables.copyAgain(table, because: "a partition has gone while the source was behind")
        }
    }

    @inline(__always)
    private func routes(of relation: UInt32, _ tables: CapturedTables) -> [Route] {
        if version != tables.version { (routes, last, version) = ([:], (0, []), tables.version) }
        if last.id == relation { return last.routes }
        let found: [Route] =
            routes[relation]
            ?? tables.all.filter { $0.remote?.id == relation && $0.trouble == nil }.map {
                route(to: $0, names: relations[relation] ?? [], tables)
            }
        (routes[relation], last) = (found, (relation, found))
        return found
    }

    /// Matches the columns that the stream sends to the table's fields. The stream names the columns as they were
    /// called at the time of the change, and the catalogue may be ahead of it.
    private func route(to table: CapturedTable, names: [String], _ tables: CapturedTables) -> Route {
        let (now, before): ([RemoteColumn], [RemoteColumn]) = (
            table.remote?.columns.filter(\.isLogged) ?? [], table.state?.sent ?? []
        )
        // PostgreSQL 18 also sends stored generated columns, which no source reads.
        let generated: [String] = table.remote?.columns.filter { !$0.isLogged }.map(\.name) ?? []
        let isAsBefore: Bool = [names, names.filter { !generated.contains($0) }].contains(before.map(\.name))
        let known: [RemoteColumn] = isAsBefore ? before + now : now + before
        var sent: [RemoteColumn] = names.compactMap { name in
            known.first { $0.name == name && $0.id > 0 && now.map(\.id).contains($0.id) }
        }
        // Columns come in the order of their ids, and none before an older one. Else a name stood for another column.
        let ids: [Int] = sent.map(\.id)
        let new: [NewColumns.Column] = table.state?.binding.newColumns?.columns ?? []
        let isMixed: Bool = ids != ids.sorted() || new.contains { !ids.contains($0.id) && $0.id < ids.max() ?? 0 }
        if isMixed { sent.removeAll { own in new.contains { $0.id == own.id } } }
        let fields: [Int] = names.map { name in
            table.rows.fields.firstIndex { field in sent.contains { $0.name == name && $0.id == field.remote.id } }
                ?? -1
        }
        var route = Route(table: table, fields: fields, takesInsertsOnly: table.fed.schema.takesInsertsOnly)
        let described: [String] = (table.remote?.columns ?? []).map(\.name) + before.map(\.name)
        let hasStranger: Bool = isMixed || !names.allSatisfy(described.contains)
        if hasStranger { table.state?.hasMissedColumn = true }
        var lacks: Bool = isMixed
        for (index, field) in table.rows.fields.enumerated() where !sent.contains(where: { $0.id == field.remote.id }) {
            guard let later: NewColumns.Column = new.first(where: { $0.id == field.remote.id }), later.isKnown,
                !hasStranger
            else {
                lacks = true
                continue
            }
            route.later.append((index, later.value.map(StableText.init)))
        }
        // A column that our table serves may be among the unknown columns. Its rows must not get NULL for that column.
        let losesValues: Bool =
            hasStranger
            && table.rows.fields.contains { field in field.place != .max && !sent.contains { $0.id == field.remote.id }
            }
        if losesValues, table.canCopyAgain, let state: CaptureState = table.state,
            offset >= state.since, offset < state.described
        {
            route.readableFrom = state.described
            tables.copyAgain(table, because: "its columns have changed while the source was behind")
        } else if lacks, let copy: CaptureState.Copy = table.state?.copy, copy.after == nil {
            // These rows may be newer than the chunks that are being read.
            table.copy = nil
        } else if lacks, offset >= table.state?.since ?? 0 {
            tables.copyAgain(table, because: "its columns have changed while the source was behind")
        }
        table.state?.sent = sent
        return route
    }

    // MARK: Rows

    private func add(
        _ start: WireCursor, _ kind: Unicode.Scalar, _ route: Route, _ tables: CapturedTables
    ) throws(ConnectorError) {
        let rows: RowEncoder = route.table.rows
        var message: WireCursor = start
        let hasFormer: Bool = message.byte() != UInt8(ascii: "N")
        if hasFormer {
            _ = Self.readTuple(&message, route.fields, into: rows.former, count: rows.fields.count)
            if kind != "D" { message.skip(1) }
        }
        let keeps: Bool =
            kind != "D" && Self.readTuple(&message, route.fields, into: rows.cells, count: rows.fields.count)
        guard !message.isBroken else { throw broken }
        if let converters {
            if hasFormer { converters.former.convert(rows.former, of: rows.fields) }
            if kind != "D" { converters.new.convert(rows.cells, of: rows.fields) }
        }
        for (field, text) in route.later { rows.cells[field] = text?.cell ?? .null }
        rows.fillDuplicates()
        if kind == "D" { return rows.addDeletion() }
        if rows.isNumbered, kind == "U", !hasFormer {
            return tables.copyAgain(route.table, because: "its replica identity has not always been FULL")
        }
        for index in 0..<(keeps && rows.isNumbered ? rows.fields.count : 0) where rows.cells[index].isKept {
            rows.cells[index] = rows.former[index]
        }
        // A row that moves to another partition is deleted and inserted.
        if keeps, rows.hasKey { return try addIncomplete(to: route.table, hasFormer: hasFormer, tables) }
        if kind == "I" { rows.add() } else { rows.addUpdate(hasFormer: hasFormer) }
    }

    /// Reads the values of one row. Returns whether the server has left out a large value.
    private static func readTuple(
        _ message: inout WireCursor, _ fields: [Int], into cells: UnsafeMutablePointer<RowEncoder.Cell>, count: Int
    ) -> Bool {
        cells.update(repeating: .null, count: count)
        guard message.big(2) == fields.count else {
            message.fail()
            return false
        }
        var keeps: Bool = false
        for field in fields {
            switch Unicode.Scalar(message.byte()) {
            case "t":
                let text: UnsafeBufferPointer<UInt8> = message.bytes(Int(message.big(4)))
                if field >= 0 { cells[field] = RowEncoder.Cell(start: text.baseAddress, count: text.count) }
            case "u" where field >= 0: (cells[field], keeps) = (.kept, true)
            default: break
            }
        }
        return keeps
    }

    /// Adds an update from which the server has left out large unchanged values. Dataprism's table keeps its old values
    /// for them. If it may not have these values, they are queried from the database.
    private func addIncomplete(to table: CapturedTable, hasFormer: Bool, _ tables: CapturedTables)
        throws(ConnectorError)
    {
        let (rows, fields): (RowEncoder, [TableBinding.Field]) = (table.rows, table.rows.fields)
        for index in fields.indices where hasFormer && rows.cells[index].isKept && rows.former[index].count >= 0 {
            rows.cells[index] = rows.former[index]
        }
        let kept: [Int] = fields.indices.filter { rows.cells[$0].isKept }
        let canKeep: Bool =
            table.hasOldRows && table.state?.copy == nil && !(hasFormer && rows.hasKeyChanged) && !rows.mayLackRow()
            && kept.allSatisfy { fields[$0].place != .max && table.fed.schema.mayKeep(fields[$0].place) }
        guard !kept.isEmpty, !canKeep, let remote: RemoteTable = table.remote else {
            return rows.addUpdate(hasFormer: hasFormer)
        }
        let key: [String] = fields.indices.filter { fields[$0].isKey }.map { index in
            // A large key that has not changed comes only with the former row.
            let sent: RowEncoder.Cell? = converters.map {
                $0.new.original[index].isKept && hasFormer ? $0.former.original[index] : $0.new.original[index]
            }
            return session.quoted(fields[index].remote.name) + " = "
                + session.literal(bytes: (sent ?? rows.cells[index]).bytes)
        }
        var values: [String?] = []
        do throws(ConnectorError) {
            guard try becomesVisible() else { throw ConnectorError("its transaction waits for a standby") }
            let select: String = session.select(kept.map { fields[$0] }, from: remote, where: key)
            values = try session.texts(of: select, count: kept.count).first ?? []
        } catch {
            guard session.code != nil || !isVisible, error != .cancelled else { throw error }
            tables.copyAgain(table, because: "a large value could not be read (\(error.message))")
        }
        let copies: [UnsafeMutablePointer<CChar>?] = values.map { $0.flatMap { strdup($0) } }
        defer { for copy in copies { free(copy) } }
        for (index, copy) in zip(kept, copies) {
            rows.cells[index] =
                copy.map {
                    RowEncoder.Cell(start: UnsafeRawPointer($0).assumingMemoryBound(to: UInt8.self), count: strlen($0))
                }
                ?? .null
        }
        rows.addUpdate(hasFormer: hasFormer)
    }

    /// Waits until queries see the current transaction, because the stream may deliver a commit a moment earlier.
    /// Returns false if that takes more than a second.
    private func becomesVisible() throws(ConnectorError) -> Bool {
        let end: ContinuousClock.Instant = .now + .seconds(1)
        while !isVisible, .now < end {
            isVisible = try session.snapshot().sees(id)
            if !isVisible { _ = try session.receive(atMost: .milliseconds(2)) }
        }
        return isVisible
    }
}
