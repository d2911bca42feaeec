internal import Actors
internal import Dataflow
internal import Log
internal import Reading
internal import Synchronization

/// Finds the rows in which an outside system differs from a source's table or a sink's input, for the statement
/// `VERIFY`.
///
/// A database can compute checksums of its rows, but files, Kafka and Redis cannot, so they must be read completely. A
/// connector supplies that scan. This type keeps a hash of each key's last row in memory, in several passes if there
/// are too many keys, and compares Dataprism's rows with these hashes. The extensions below read a sink's output back,
/// and repair differences by writing them through the sink's connector.
struct ScannedSide: RemoteSide {
    /// Where scanned rows are from, which decides a key's last row. A split is one file or partition, whose rows come
    /// in order. Among splits, a higher rank is later.
    struct Location: Sendable {
        var split: Int = 0
        var rank: Int = 0
    }

    /// Takes rows. Those with the weight −1 remove their keys.
    typealias Visit = @Sendable ([Delta], Location) -> Void
    typealias Scan = @Sendable (_ visit: @escaping Visit) async throws(ConnectorError) -> Void

    private let comparison: RowComparison
    private let scan: Scan
    /// If `mayLack` is set, a key that only Dataprism has is no difference, and the text says why. `mayHaveMore` is the
    /// same for a key that only the outside system has.
    var mayLack: String?
    var mayHaveMore: String?
    var columns: [ColumnSchema]?
    var projection: @Sendable ([Delta]) -> [Delta] = { $0 }
    var wait: @Sendable () async throws(ConnectorError) -> Barrier? = { nil }
    /// Writes the differences to the remote side. It is nil for a source.
    var applyRepair: (@Sendable (_ differences: [Delta], _ epoch: Int64) async throws(ConnectorError) -> Void)?

    private struct Entry {
        /// The hash of the row's values, which is always odd, or else `removed` or `unknown`.
        var hash: UInt64
        var place: Location

        static let (removed, unknown): (UInt64, UInt64) = (0, 2)
    }

    private final class Accumulated: Sendable {
        let state: Mutex<(entries: [UInt64: Entry], rows: [UInt64: Delta], count: Int)> = Mutex(([:], [:], 0))
    }

    /// The most keys that one pass compares. That many take about 250 MB.
    private static let keysMax: Int = 4 << 20

    init(key: [Int], scan: @escaping Scan) { (comparison, self.scan) = (RowComparison(key: key), scan) }

    func project(_ own: [Delta]) -> [Delta] { projection(own) }
    func barrier() async throws(ConnectorError) -> Barrier? { try await wait() }
    func repair(_ differences: [Delta], at epoch: Int64) async throws(ConnectorError) {
        try await applyRepair?(differences, epoch)
    }

    func differences(from own: SlicedRows, limit: Int) async throws(ConnectorError) -> Differences {
        var (found, keys, unknown): (Differences, Set<UInt64>, Int) = (Differences(), [], 0)
        var open: [ClosedRange<UInt64>] = [0 ... .max]
        while keys.count < limit, let range: ClosedRange<UInt64> = open.popLast() {
            var (entries, _, count) = try await fold(keepsRows: false) { range.contains($0) }
            guard entries.count < Self.keysMax else {
                let middle: UInt64 = range.lowerBound / 2 + range.upperBound / 2
                open += [range.lowerBound...middle, middle + 1...range.upperBound]
                continue
            }
            (found.readCount, unknown) = (count, unknown + entries.values.count { $0.hash == Entry.unknown })
            try await own.forEach { delta in
                var rows: [Int32] = []
                comparison.forEachHash(of: delta) { row, key, hash in
                    guard range.contains(key) else { return }
                    let theirs: UInt64 =
                        entries.removeValue(forKey: key)?.hash ?? (mayLack == nil ? Entry.removed : Entry.unknown)
                    guard theirs != hash, theirs != Entry.unknown, keys.count < limit else { return }
                    keys.insert(key)
                    rows.append(Int32(row))
                }
                if !rows.isEmpty { found.rows.append(rows.withUnsafeBufferPointer { delta.gather($0) }) }
            }
            for (key, entry) in entries where mayHaveMore == nil && entry.hash & 1 == 1 && keys.count < limit {
                keys.insert(key)
            }
        }
        found.rows += try await rows(withKeys: keys).map { $0.negated() }
        found.rows = comparison.rows(found.rows, among: comparison.digests(of: found.rows))
        (found.isWhole, found.notes) = (keys.count < limit, [mayLack, mayHaveMore].compactMap(\.self))
        if unknown > 0 {
            found.notes.append("\(unknown) keys were left out, because their last row there is not certain")
        }
        return found
    }

    func rows(withKeysOf some: [Delta]) async throws(ConnectorError) -> [Delta] {
        try await rows(withKeys: Set(comparison.digests(of: some).keys))
    }

    private func rows(withKeys keys: Set<UInt64>) async throws(ConnectorError) -> [Delta] {
        keys.isEmpty ? [] : Array(try await fold(keepsRows: true) { keys.contains($0) }.rows.values)
    }

    /// The last row of each key that is wanted, and how many rows were read.
    private func fold(keepsRows: Bool, _ wants: @escaping @Sendable (UInt64) -> Bool) async throws(ConnectorError)
        -> (entries: [UInt64: Entry], rows: [UInt64: Delta], count: Int)
    {
        let fold = Accumulated()
        let visit: Visit = { deltas, place in
            fold.state.withLock { state in
                for delta in deltas where state.entries.count < Self.keysMax {
                    state.count += delta.count
                    if delta.count == 1, UpsertWeight.swept(by: delta.weight(at: 0)) != nil {
                        (state.entries, state.rows) = ([:], [:])
                        continue
                    }
                    comparison.forEachHash(of: delta) { row, key, hash in
                        let weight: Int64 = delta.weight(at: row)
                        let new: Entry = Entry(
                            hash: weight == 1 ? hash : weight < 0 ? Entry.removed : Entry.unknown, place: place)
                        guard wants(key), let entry: Entry = entry(new, after: state.entries[key]) else { return }
                        state.entries[key] = entry
                        guard keepsRows else { return }
                        state.rows[key] =
                            entry.hash & 1 == 0 ? nil : [Int32(row)].withUnsafeBufferPointer { delta.gather($0) }
                    }
                }
            }
        }
        try await DedicatedThread().run { () async throws(ConnectorError) in try await scan(visit) }
        return fold.state.withLock { exchange(&$0, with: ([:], [:], 0)) }
    }

    /// Returns the entry that replaces `old`, or nil if `old` stays.
    private func entry(_ new: Entry, after old: Entry?) -> Entry? {
        guard let old, new.place.rank <= old.place.rank, new.place.split != old.place.split else { return new }
        guard new.place.rank == old.place.rank else { return nil }
        // One batch of a sink may remove a key in one folder, and add it in another.
        if applyRepair != nil { return new.hash == Entry.removed ? nil : new }
        return Entry(hash: new.hash == old.hash ? old.hash : Entry.unknown, place: old.place)
    }
}

extension ScannedSide {
    /// Makes repairs write the differences through a new target of this sink, as a batch that Dataprism's log does not
    /// record. A negative writer number marks the batch as a repair.
    mutating func applyRepair(through sink: SinkDefinition, _ registry: ConnectorRegistry) {
        applyRepair = { differences, epoch async throws(ConnectorError) in
            var sink: SinkDefinition = sink
            sink.isAppendOnly = false
            let target: any SinkTarget = try OptionError.final { () throws(OptionError) in try registry.target(sink) }
            let record: SinkRecord = SinkRecord(
                writer: -WallClock.microseconds, from: nil,
                to: SinkPoint(epoch: Epoch(epoch), frontier: "-", clock: nil))
            var batch: SinkBatch = SinkBatch(record: record, changes: differences)
            _ = try await target.open(nil)
            batch.record.note = try await target.prepare(batch)
            try await target.publish(batch)
        }
    }

    /// Makes the comparison wait for a source that checks its input at this interval.
    mutating func wait(for time: Duration) {
        wait = { () async throws(ConnectorError) in
            try await ConnectorError.sleep(for: time)
            return nil
        }
    }
}

extension SinkRecord {
    static let repairMark: String = "_repair"

    /// For a repair: what follows the epoch in its file's name. It sorts after the sink's own files of that epoch.
    var repairName: String? { writer < 0 ? "\(Self.repairMark)\(writer)" : nil }
}

extension SinkDefinition {
    func format(in registry: ConnectorRegistry) -> any RecordFormat {
        options["format"].flatMap { registry.formats[$0] } ?? JSONRecordFormat()
    }

    private var marksFormulas: Bool { OptionValues(name, options, []).isOn("spreadsheet") }

    /// Converts Dataprism's rows to what ``reader(_:)`` would read back once the sink has written them.
    var projection: @Sendable ([Delta]) -> [Delta] {
        { [marksFormulas] rows in marksFormulas ? GuardedCSV.unmarked(rows) : rows }
    }

    /// A table that reads what the sink has written.
    func reader(_ registry: ConnectorRegistry) -> (table: TableSchema, format: any RecordFormat) {
        let format: any RecordFormat = marksFormulas ? GuardedCSV() : format(in: registry)
        var table: TableSchema = TableSchema(
            name: name, topic: options["topic"] ?? "",
            columns: columns.map { ColumnSchema(name: $0.name, type: $0.type) },
            format: format.description.logForm, connector: connector, options: options, rules: ReadingRules.newest)
        (table.primaryKey, table.hasNullKeys) = (key, true)
        return (table, format)
    }
}

extension SlicedRows {
    func forEach(_ body: (Delta) -> Void) async throws(ConnectorError) {
        for index in 0..<sliceCount {
            for delta in try await slice(index) where delta.count > 0 { body(delta) }
        }
    }
}

extension OptionError {
    /// Runs `body`, and turns an error in an option into a final error, because trying again cannot correct it.
    static func final<Value>(_ body: () throws(OptionError) -> Value) throws(ConnectorError) -> Value {
        do { return try body() } catch { throw ConnectorError(error.description, isFinal: true) }
    }
}

extension ConnectorOption {
    /// The option that turns background comparisons on or off. Connections that have the option are compared by
    /// default.
    static let verify: ConnectorOption = ConnectorOption(
        "verify", .boolean,
        "Whether its sources and sinks are [compared with their tables](databases.md#verify-a-copy) in the background.",
        standard: "true"
    ).inPlace
}
