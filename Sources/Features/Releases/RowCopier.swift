internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import Reading
internal import SQL
internal import Session
internal import Synchronization

/// Copies a table's present rows to the end of its topic (the table's part of the log) when the table gets another
/// primary key. Reading the old records again under the new key could bring deleted or replaced rows back, so the
/// table's next version reads these copies instead. Refused records that nobody has dealt with yet (open dead letters)
/// are copied too. The result is an `Amendment`, which tells the next version to read the copies and to ignore all
/// earlier records.
///
/// The copies have the columns of the version that serves, so the next version converts them like its other records.
/// They stand for all records up to the offsets at which the rows were read. Clients wait meanwhile, but a producer
/// that writes straight to the log in Kafka does not. Its records then lie between the copies, and must win over them.
struct RowCopier {
    /// How many bytes of copies are appended at once.
    private static let appendBytes: Int = 4 << 20

    /// A record's position in the table's topic.
    private struct Location: Hashable {
        let partition: Int
        let offset: Int64
    }

    private final class Count: Sendable {
        let rows = Atomic<Int>(0)
    }

    private let change: TableChange
    private let topic: ControlState.Topic
    private let backend: SessionBackend
    private var amendment: Amendment
    /// By partition, the copies that are not appended yet.
    private var waiting: [Int: [[UInt8]]] = [:]
    private var waitingBytes: Int = 0
    /// By partition, the record that each copy of a row stands for, in the order of the copies.
    private var originals: [Int: [Location]] = [:]

    private var services: ReleaseServices { backend.sessions.services }
    private var table: TableSchema { change.servingSchema }
    private var partitions: Range<Int> { 0..<topic.partitionCount }

    init(_ change: TableChange, topic: ControlState.Topic, user: String, _ backend: SessionBackend) {
        self.change = change
        self.topic = topic
        self.backend = backend
        amendment = Amendment(.rekey, time: WallClock.microseconds, user: user)
        amendment.keyChange = KeyChange(after: change.servingSchema)
    }

    /// Returns the amendment that makes the copies the table's only records.
    ///
    /// - Parameter starts: the offsets from which views count a record as later. The rows are copied in the order of
    ///   these points, so that each point has a counterpart among the copies.
    mutating func run(keeping starts: Set<[Int64]>) async throws(SessionError) -> Amendment {
        let columns: [String] = ["_partition", "_offset"] + table.columns.map { SQLText.typed($0.name) }
        let (batches, frontier) = try await read(columns, from: SQLText.typed(change.serving))
        let ends: [Int64] = topic.partitions.map { frontier[$0] }
        amendment.void = OffsetSet(Dictionary(uniqueKeysWithValues: partitions.map { ($0, [0..<ends[$0]]) }))

        let copied = Count()
        let total: Int = batches.reduce(0) { $0 + $1.count }
        let watch: Task<Void, Never>? = backend.connection?.tellProgress { [name = change.name] in
            "\"\(name)\" is being copied for its new key: \(copied.rows.load(ordering: .relaxed)) of \(total) rows"
        }
        defer { watch?.cancel() }
        var former: [Int64] = partitions.map { _ in 0 }
        for start in starts.sorted(by: { $0.lexicographicallyPrecedes($1) }) {
            try await add(batches, from: former, below: start, counting: copied)
            let present: [Int64] = partitions.map { amendment.admitted.ranges[$0]?.last?.upperBound ?? ends[$0] }
            amendment.keyChange?.movedStarts.append(KeyChange.MovedStart(former: start, present: present))
            former = start
        }
        try await add(batches, from: former, below: ends, counting: copied)
        let copiesOfRows: OffsetSet = amendment.admitted
        try await addDeadLetters(below: ends)
        try await giveWayToLaterRecords(copiesOfRows, behind: ends)
        return amendment
    }

    /// Copies the rows whose records lie between two points.
    private mutating func add(_ batches: [Delta], from first: [Int64], below end: [Int64], counting copied: Count)
        async throws(SessionError)
    {
        let placement: KeyPlacement? = change.placementOfCopies(partitionCount: topic.partitionCount)
        let time: Int? = change.timeColumnOfCopies
        for batch in batches {
            let all: [(partition: Int, offset: Int64)] = batch.places(at: 0)
            let isBetween: [Bool] = all.map { $0.offset >= first[$0.partition] && $0.offset < end[$0.partition] }
            guard isBetween.contains(true) else { continue }
            let part: Delta = isBetween.contains(false) ? batch.kept { isBetween[$0] } : batch
            let places: [(partition: Int, offset: Int64)] = part.places(at: 0)
            let rows = Delta(columns: Array(part.columns.dropFirst(2)), count: part.count)
            if let time {
                let least: Int64? = rows.columns[time].withValues(as: Int64.self) { $0.prefix(rows.count).min() }
                amendment.earliest = [amendment.earliest, least].compactMap { $0 }.min()
            }
            let records: RecordSet = RecordEncoder.records(
                rows, of: table, written: Array(table.columns.indices), deletes: false)
            let targets: [Int] = placement?.partitions(of: records) ?? places.map(\.partition)
            for (row, record) in records.records.enumerated() {
                waiting[targets[row], default: []].append(record.value ?? [])
                originals[targets[row], default: []].append(
                    Location(partition: places[row].partition, offset: places[row].offset))
            }
            waitingBytes += records.bytes.count
            if waitingBytes >= Self.appendBytes { try await appendWaiting() }
            copied.rows.add(rows.count, ordering: .relaxed)
        }
        try await appendWaiting()
    }

    private mutating func addDeadLetters(below ends: [Int64]) async throws(SessionError) {
        let columns: [String] = ["_partition", "_offset", "message", "coalesce(record, '')"]
        for letters in try await read(columns, from: change.serving.deadRows).batches {
            for (row, place) in letters.places(at: 0).enumerated() where place.offset < ends[place.partition] {
                var record: [UInt8] = []
                let message: String = TextFormat.string(letters.columns[2].datum(at: row))
                letters.columns[3].withRaw(row) { RefusedRecord.append($0, because: message, to: &record) }
                waiting[place.partition, default: []].append(record)
                waitingBytes += record.count
            }
            if waitingBytes >= Self.appendBytes { try await appendWaiting() }
        }
        try await appendWaiting()
    }

    private mutating func appendWaiting() async throws(SessionError) {
        do throws(CoordinationError) {
            let offsets: OffsetSet = try await services.append(replacements: waiting, to: table)
            amendment.admitted = OffsetSet(joining: [amendment.admitted, offsets])
        } catch { throw SessionError(error) }
        waiting = [:]
        waitingBytes = 0
    }

    /// Takes back the copies of the rows that another producer has replaced or deleted since they were read.
    private mutating func giveWayToLaterRecords(_ copies: OffsetSet, behind ends: [Int64]) async throws(SessionError) {
        guard try await services.recordCount(of: table, behind: ends) > amendment.admitted.count else { return }
        try await services.catchUp(beforeAmending: table)
        var present: Set<Location> = []
        for batch in try await read(["_partition", "_offset"], from: SQLText.typed(change.serving)).batches {
            for place in batch.places(at: 0) {
                present.insert(Location(partition: place.partition, offset: place.offset))
            }
        }
        if let start: [Int64] = amendment.keyChange?.movedStarts.last?.present,
            present.contains(where: { $0.offset >= ends[$0.partition] && $0.offset < start[$0.partition] })
        {
            throw SessionError.refusal(
                "the primary key of \"\(change.name)\" cannot change while a producer writes to its topic, because a view that has changed from now on would take these records for earlier ones",
                hint: "Stop that producer, and try again.")
        }
        var outdated: [Int: [Int64]] = [:]
        for (partition, ranges) in copies.ranges {
            for (offset, original) in zip(ranges.joined(), originals[partition] ?? []) where !present.contains(original)
            {
                outdated[partition, default: []].append(offset)
            }
        }
        guard !outdated.isEmpty else { return }
        let gone = OffsetSet(offsets: outdated)
        var kept: [Int: [Int64]] = [:]
        for (partition, ranges) in amendment.admitted.ranges {
            kept[partition] = ranges.joined().filter { !gone.contains($0, in: partition) }
        }
        amendment.admitted = OffsetSet(offsets: kept)
    }

    /// Reads the columns with the node's rights, so that no policy hides a row. An answer is sorted by its columns,
    /// which is quickest if they begin with the positions of the records.
    private func read(_ columns: [String], from relation: String) async throws(SessionError)
        -> (batches: [Delta], frontier: Frontier)
    {
        let query: String = "SELECT \(columns.joined(separator: ", ")) FROM \(relation)"
        let result: StatementResult? = try await backend.sessions.open(.withoutTimeouts).execute(query).first
        var batches: [Delta] = []
        while let rows: Delta = try await result?.rows?.pull() { if rows.count > 0 { batches.append(rows) } }
        guard let frontier: Frontier = result?.frontier else {
            throw SessionError(.execution, .internalError, "the rows of \"\(change.name)\" came without a frontier")
        }
        return (batches, frontier)
    }
}

extension RowService {
    /// How many offsets a table's topic has behind these, which are by partition.
    func recordCount(of table: TableSchema, behind offsets: [Int64]) async throws(SessionError) -> Int64 {
        do throws(CoordinationError) {
            return try await end(of: table).offsets.values.reduce(0, +) - offsets.reduce(0, +)
        } catch { throw SessionError(error) }
    }
}

extension TableChange {
    /// The column of the version that serves which has the next version's event time. nil if there is none.
    fileprivate var timeColumnOfCopies: Int? {
        guard let time: Int = nextSchema.eventTime?.column else { return nil }
        let name: String? = next.columnNames(in: serving)[next.columns[time].name]
        return serving.columns.firstIndex { $0.name == name && $0.type == next.columns[time].type }
    }

    /// Finds the partitions that later records of the same keys will get. nil if the next version has no key.
    fileprivate func placementOfCopies(partitionCount: Int) -> KeyPlacement? {
        guard let key: [Int] = nextKeyColumns, !key.isEmpty,
            !key.contains(where: { serving.columns[$0].generated != nil })
        else { return nil }
        var table: TableSchema = servingSchema.present
        table.primaryKey = key
        table.hasNullKeys = nextSchema.hasNullKeys
        table.lineage?.keyTypes = nil
        return KeyPlacement(table, partitionCount: partitionCount)
    }
}
