internal import Actors
internal import CCrypto
internal import Dataflow
internal import Log
internal import Reading

// Lets `VERIFY` compare a PostgreSQL or MySQL table with the source that copies it, or with the sink that writes it.
// The database computes checksums over buckets of rows, so that only the buckets that differ have to be read.

extension DatabaseConnector: ComparingConnector {
    /// The longest polling interval that a comparison waits for. A source that polls less often cannot be compared.
    private static let pollIntervalMax: Duration = .seconds(10)

    func remoteSide(of table: FedTable, columns: Int, positions: [String: [UInt8]]) async throws(ConnectorError)
        -> any RemoteSide
    {
        let (schema, options): (TableSchema, OptionValues) = (table.schema, table.context.options)
        let interval: Duration? = options.text("cursor").map { _ in
            .microseconds(options.text("interval").flatMap { OptionType.microseconds($0) } ?? 0)
        }
        guard interval ?? .zero <= Self.pollIntervalMax else {
            throw ConnectorError(
                "it polls less often than every \(Self.pollIntervalMax), so changes would look like differences",
                isFinal: true)
        }
        let state: CaptureState? = try StoredJSON.value(positions[CapturedTable.positionName(table)])
        let link: DatabaseLink = DatabaseLink(try access(options))
        return try await link.run { session throws(ConnectorError) -> any RemoteSide in
            guard var remote: RemoteTable = try session.describe(schema.remoteName) else {
                throw ConnectorError("the database has no table \(schema.remoteName), or the user may not see it")
            }
            if interval != nil { remote.excludesChildren = false }
            var binding: TableBinding = state?.binding ?? TableBinding(remote, to: schema)
            let dropped: [String] = binding.unfed(of: schema)
            _ = binding.follow(remote, for: schema)
            for change in binding.changes(of: schema) where change.kind == .replaced || change.kind == .retyped {
                throw ConnectorError("\(remote.fullName) \(change.text), and the source has yet to accept that")
            }
            // The column may have been renamed, and a repair would then empty it.
            for name in binding.unfed(of: schema) where !dropped.contains(name) {
                throw ConnectorError(
                    "the source has not yet seen the change to \"\(name)\" in \(remote.fullName): try again")
            }
            if let obstacle: String = binding.obstacle(for: schema, captures: interval == nil) {
                throw ConnectorError(obstacle)
            }
            if binding.isNumbered(schema) { return Self.numbered(schema, binding, columns: columns, link) }
            return ComparedTable(
                Array(schema.columns.prefix(columns)), binding.fields(of: schema).filter { $0.place < columns },
                in: remote,
                .source(schema, pollsEvery: interval), link)
        }
    }

    /// Reads all rows of a table without a key, because the server cannot compute the key that ``RowNumbers`` gives
    /// them.
    private static func numbered(_ schema: TableSchema, _ binding: TableBinding, columns: Int, _ link: DatabaseLink)
        -> ScannedSide
    {
        var side: ScannedSide = ScannedSide(key: schema.primaryKey) { visit async throws(ConnectorError) in
            try await link.run { session throws(ConnectorError) in
                let (numbers, decoder): (RowNumbers, SourceDecoder) = (
                    RowNumbers(), SourceDecoder(ofJSON: schema.columns)
                )
                let rows: RowEncoder = RowEncoder(binding.fields(of: schema), isMySQL: session.isMySQL)
                rows.recordBytesMax = schema.recordBytesMax
                func pass(_ rows: RowEncoder) -> Bool {
                    visit(decoder.rows(of: numbers.number(rows.take(), rows.fields), columns: columns), .init())
                    return true
                }
                rows.makeRoom = pass
                _ = try session.read(
                    session.select(rows.fields, from: binding.table, where: []), into: rows, bytesMax: 1 << 20)
                _ = pass(rows)
            }
        }
        side.wait = { () async throws(ConnectorError) in try await link.barrier(for: schema) }
        return side
    }

    func remoteSide(of sink: SinkDefinition, _ options: OptionValues, _ registry: ConnectorRegistry)
        async throws(ConnectorError) -> any RemoteSide
    {
        let link: DatabaseLink = DatabaseLink(try access(options))
        return try await link.run { session throws(ConnectorError) -> ComparedTable in
            let target: SinkTable = try SinkTable(sink, named: options.text("table") ?? "", session)
            for column in sink.columns where target.table[column.name] == nil {
                throw ConnectorError("\(target.table.fullName) has no column for \"\(column.name)\"")
            }
            let fields: [TableBinding.Field] = sink.columns.enumerated().compactMap { place, own in
                guard var remote: RemoteColumn = target.table[own.name] else { return nil }
                var own: ColumnSchema = own
                // The sink has written these types as JSON, whatever the type of the database's column.
                if own.type == .json || own.type == .jsonb || session.isMySQL && own.type.element != nil {
                    (own.type, remote.type) = (.json, .json)
                }
                return TableBinding.Field(own: own, place: place, remote: remote, isKey: sink.key.contains(place))
            }
            return ComparedTable(sink.columns, fields, in: target.table, .sink(target), link)
        }
    }
}

/// The database's side when a table is compared with its counterpart in Dataprism ("our" rows and columns). For a sink,
/// it can also repair the rows that differ.
///
/// Both sides sort their rows into buckets by key, and sum up hashes of the rows' texts. Only the buckets whose sums
/// differ are read. The typed values then decide whether rows differ, so a value that the database spells differently
/// only costs time.
private struct ComparedTable: RemoteSide {
    enum Role: Sendable {
        case source(TableSchema, pollsEvery: Duration?)
        case sink(SinkTable)
    }

    private let schema: TableSchema
    private let fields: [TableBinding.Field]
    private let key: [Int]
    private let table: RemoteTable
    private let role: Role
    private let link: DatabaseLink

    /// About how many rows a bucket has, and the most buckets and bytes that one query reads.
    private static let (bucketRows, bucketsMax, bytesMax): (Int, Int, Int) = (256, 1_000, 512 << 20)

    init(
        _ columns: [ColumnSchema], _ fields: [TableBinding.Field], in table: RemoteTable, _ role: Role,
        _ link: DatabaseLink
    ) {
        // The type modifiers are dropped, so that a value which our column has rounded shows as a difference. A vector
        // keeps its modifier, because it cannot be read without one.
        schema = TableSchema(
            name: table.name, topic: "",
            columns: columns.map { own in
                var plain = ColumnSchema(name: own.name, type: own.type)
                if own.modifier?.isVector == true { plain.modifier = .vector(nil) }
                return plain
            }, format: .json, connector: "",
            rules: ReadingRules.newest)
        (self.fields, key) = (fields, fields.filter(\.isKey).map(\.place))
        (self.table, self.role, self.link) = (table, role, link)
    }

    /// The places of our columns that the database's table no longer has. Their old values do not count.
    private var dropped: [Int] { schema.columns.indices.filter { place in !fields.contains { $0.place == place } } }

    func project(_ own: [Delta]) -> [Delta] {
        own.map { [dropped] delta in
            var rows: Delta = delta
            for place in dropped {
                rows.columns[place] = Column.repeating(.null, type: schema.columns[place].type, count: rows.count)
            }
            return rows
        }
    }

    func differences(from own: SlicedRows, limit: Int) async throws(ConnectorError) -> Differences {
        try await link.run { session async throws(ConnectorError) in
            let source: String = session.source(table)
            let theirs: Int = Int(try session.row("SELECT count(*) FROM \(source)", count: 1)[0]) ?? 0
            let ours: Int = try await own.slice(0).reduce(0) { $0 + $1.count } * own.sliceCount
            let count: Int = max(ours, theirs) / Self.bucketRows + 1
            var sums: [UInt64] = Array(repeating: 0, count: count)
            let digest: String = session.isMySQL ? "SHA256" : "MD5"
            func buckets(of delta: Delta) -> [Int] {
                Self.hashes(key.map { delta.columns[$0] }, digest).map { Int($0 % UInt64(count)) }
            }
            try await own.forEach { delta in
                let hashes: [UInt64] = Self.hashes(fields.map { delta.columns[$0.place] }, digest)
                for (place, hash) in zip(buckets(of: delta), hashes) { sums[place] &+= hash }
            }
            let bucket: String = "\(session.hash(of: fields.filter(\.isKey))) % \(count)"
            for row in try session.query("SELECT \(bucket), sum(\(session.hash(of: fields))) FROM \(source) GROUP BY 1")
            {
                guard let place: Int = Int(row[0] ?? ""), sums.indices.contains(place) else { continue }
                sums[place] &-= UInt64(row[1] ?? "") ?? 1
            }
            var (found, open): (Differences, ArraySlice<Int>) = (
                Differences(), sums.indices.filter { sums[$0] != 0 }[...]
            )
            let comparison: RowComparison = RowComparison(key: key)
            while !open.isEmpty, found.rows.reduce(0, { $0 + $1.count }) < limit {
                let some: Set<Int> = Set(open.prefix(Self.bucketsMax))
                open = open.dropFirst(some.count)
                let list: String = some.map { "\($0)" }.joined(separator: ",")
                var rows: [Delta] = try read(where: "\(bucket) IN (\(list))", session, &found).map { $0.negated() }
                try await own.forEach { delta in
                    let places: [Int] = buckets(of: delta)
                    if case let kept = delta.kept({ some.contains(places[$0]) }), kept.count > 0 { rows.append(kept) }
                }
                rows += found.rows
                found.rows = comparison.rows(rows, among: comparison.digests(of: rows))
            }
            found.isWhole = open.isEmpty
            found.notes = dropped.filter(schema.isField).map {
                "\(table.fullName) has no column for \"\(schema.columns[$0].name)\", so that column is not compared"
            }
            return found
        }
    }

    /// For each row, what ``DatabaseSession/hash(of:)`` gives.
    private static func hashes(_ columns: [Column], _ digest: String) -> [UInt64] {
        var text: [UInt8] = []
        var sum: [UInt8] = Array(repeating: 0, count: 32)
        let method: OpaquePointer? = EVP_MD_fetch(nil, digest, nil)
        let context: OpaquePointer? = EVP_MD_CTX_new()
        defer {
            EVP_MD_CTX_free(context)
            EVP_MD_free(method)
        }
        return (0..<columns[0].count).map { row in
            text.removeAll(keepingCapacity: true)
            for column in columns {
                if column.isNull(row) { text.append(2) } else { TextFormat.append(column, row: row, to: &text) }
                text.append(1)
            }
            // Where MD5 is forbidden, all buckets are read.
            guard EVP_DigestInit_ex(context, method, nil) == 1, EVP_DigestUpdate(context, text, text.count - 1) == 1,
                EVP_DigestFinal_ex(context, &sum, nil) == 1
            else { return 1 }
            return sum.prefix(6).reduce(0) { $0 << 8 | UInt64($1) }
        }
    }

    private func read(where condition: String, _ session: any DatabaseSession, _ found: inout Differences)
        throws(ConnectorError) -> [Delta]
    {
        let rows: RowEncoder = RowEncoder(fields, isMySQL: session.isMySQL)
        if case .source(let own, _) = role { rows.recordBytesMax = own.recordBytesMax }
        guard
            try session.read(
                session.select(fields, from: table, where: [condition]), into: rows, bytesMax: Self.bytesMax)
        else {
            throw ConnectorError("more than \(Self.bytesMax >> 20) MiB of rows may differ")
        }
        let records: RecordSet = rows.take()
        let decoded: [Delta] = SourceDecoder(ofJSON: schema.columns).rows(
            of: records, columns: schema.columns.count)
        found.readCount += records.count
        found.unfitCount += decoded.reduce(records.count) { $0 - $1.count }
        return decoded
    }

    func rows(withKeysOf some: [Delta]) async throws(ConnectorError) -> [Delta] {
        try await link.run { session throws(ConnectorError) in
            var format: SQLRowFormat = SQLRowFormat(spelling: type(of: session).spelling)
            for field in fields {
                let name: String = session.quoted(field.remote.name)
                format.comparisons[field.own.name] = SQLRowFormat.Comparison(
                    isNull: "\(name) IS NULL", parts: ["\(name)=", ""])
            }
            let writer: (any RowWriter)? = format.writer(
                FormatOutput(columns: schema.columns, key: key, hasRemovals: false, isMessages: true))
            var conditions: Set<String> = []
            for delta in some {
                for row in 0..<delta.count {
                    var text: [UInt8] = []
                    writer?.appendKey(
                        key.map { schema.columns[$0].name }, key.map { delta.columns[$0] }, row: row, to: &text)
                    conditions.insert(String(decoding: text, as: UTF8.self))
                }
            }
            var (open, rows, found): (ArraySlice<String>, [Delta], Differences) = (
                conditions.sorted()[...], [], Differences()
            )
            while !open.isEmpty {
                rows += try read(
                    where: open.prefix(TableWrite.conditionsMax).joined(separator: " OR "), session, &found)
                open = open.dropFirst(TableWrite.conditionsMax)
            }
            return rows
        }
    }

    func barrier() async throws(ConnectorError) -> Barrier? {
        guard case .source(let own, let interval) = role else { return nil }
        if let interval {
            // A poll without changes stores no position to wait for, so this waits for one polling interval instead.
            try await ConnectorError.sleep(for: interval + .milliseconds(500))
            return { positions throws(ConnectorError) in try PollingSource.copyState(of: own, in: positions).isComplete
            }
        }
        return try await link.barrier(for: own)
    }

    func repair(_ differences: [Delta], at epoch: Int64) async throws(ConnectorError) {
        guard case .sink(let target) = role else { return }
        try await link.run { session throws(ConnectorError) in
            let record: SinkRecord = SinkRecord(
                writer: 0, from: nil, to: SinkPoint(epoch: 0, frontier: "-", clock: nil))
            let text: SinkText = SinkText(
                SinkBatch(record: record, changes: differences), of: target.sink, target.format, slices: 1,
                isMessages: true)
            try session.query("BEGIN")
            if let refusal: String = try TableWrite(
                text.ordered(text.rows(ofSlice: 0), by: target.links), in: nil, to: target, session
            ).run() {
                throw ConnectorError("a row is refused: \(refusal)")
            }
            try session.query("COMMIT")
        }
    }
}

extension DatabaseLink {
    /// Returns a condition that holds once the capture has appended all changes that the database has committed by now.
    fileprivate func barrier(for own: TableSchema) async throws(ConnectorError) -> RemoteSide.Barrier {
        let end: UInt64 = try await run { session throws(ConnectorError) in
            try session.query("BEGIN")
            return try session.endSnapshot()
        }
        return { positions throws(ConnectorError) in
            let position: StreamPosition? = try StoredJSON.value(positions[CaptureSource.streamName])
            return try CaptureSource.copyState(of: own, in: positions).isComplete && position?.offset ?? 0 >= end
        }
    }
}
