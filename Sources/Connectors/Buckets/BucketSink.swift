internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// The sink that writes the changes of a table or view to an S3 bucket, exactly once. Each batch of changes gives one
/// object for each period of time, such as a day, that its rows fall into.
///
/// After a crash, the last batch may be written a second time. So before a batch is written, Dataprism's log records it
/// with a note (see ``prepare(_:)``) from which the names of its objects follow. The second attempt then overwrites the
/// same objects with the same bytes, and a bucket shows an object whole or not at all. So each row is there once.
struct BucketSink: SinkTarget {
    enum Period: String, CaseIterable, Sendable { case none, month, day, hour }

    private let sink: SinkDefinition
    private let format: any RecordFormat
    private let access: BucketAccess
    private let period: Period
    private let column: Int?
    let knowsArrival: Bool = false

    private static let sliceRowsMax: Int = 65_536
    private static let hour: Int64 = 3_600_000_000

    init(_ sink: SinkDefinition, _ context: SinkContext, _ access: BucketAccess) throws(OptionError) {
        (self.sink, format, self.access) = (sink, context.format, access)
        period = context.options.text("partition_by").flatMap(Period.init) ?? .day
        let name: String? = sink.options["partition_column"]
        column = sink.columns.firstIndex { $0.name == name && [.date, .timestamp, .timestamptz].contains($0.type) }
        guard access.pattern.isEmpty else { throw OptionError(table: sink.name, option: "path", "must have no * or ?") }
        guard let name, column == nil else { return }
        throw OptionError(
            table: sink.name, option: "partition_column", "is \"\(name)\", which is not a date or timestamp column")
    }

    func open(_ last: SinkRecord?) -> Bool { last == nil }

    /// The note is the time of writing, and a number that keeps the objects of two clusters or tasks apart.
    func prepare(_ batch: SinkBatch) -> String? {
        batch.record.note ?? "\(WallClock.microseconds),\(String(UInt64.random(in: 0 ... .max), radix: 36))"
    }

    func publish(_ batch: SinkBatch) async throws(ConnectorError) {
        try await DedicatedThread().run { () async throws(ConnectorError) in try await write(batch) }
    }

    private func write(_ batch: SinkBatch) async throws(ConnectorError) {
        let note: [Substring] = batch.record.note?.split(separator: ",") ?? []
        let epoch: String = "\(batch.record.to.epoch)"
        let name: String =
            "\(sink.plainName)-\(String(repeating: "0", count: max(0, 12 - epoch.count)))\(epoch)"
            + (batch.record.repairName ?? "-\(note.last ?? "0")") + (format.description.output?.ending ?? "")
        let bucket: S3Bucket = try await access.open()
        for (folder, changes) in divide(batch.changes, written: note.first.flatMap { Int64($0) } ?? 0) {
            let text: SinkText = SinkText(
                SinkBatch(record: batch.record, changes: changes), of: sink, format, rowsMax: Self.sliceRowsMax)
            let scratch: ScratchFile = try ScratchFile()
            defer { withExtendedLifetime(scratch) {} }
            var file: SinkFile = text.file()
            for slice in 0..<text.sliceCount { try scratch.write(file.add(text.rows(ofSlice: slice))) }
            try scratch.write(file.finish())
            guard file.count > 0 else { continue }
            do throws(SnapshotError) {
                try await bucket.put(folder + name, from: scratch.path)
            } catch {
                throw access.failure(error)
            }
        }
    }

    /// Groups the changes by the folder that they belong in.
    private func divide(_ changes: [Delta], written: Int64) -> [(key: String, value: [Delta])] {
        guard let column, period != .none else { return [(folder(hour: written / Self.hour), changes)] }
        var folders: [String: [Delta]] = [:]
        for delta in changes {
            let times: Column = delta.columns[column]
            var hours: [Int64?: [Int32]] = [:]
            for row in 0..<delta.count {
                let time: Int64? = times.isNull(row) ? nil : Int64(times.withRaw(row, SinkField.integer))
                let hour: Int64? = time.map {
                    times.type == .date ? $0 * 24 : $0 / Self.hour - ($0 % Self.hour < 0 ? 1 : 0)
                }
                hours[hour, default: []].append(Int32(row))
            }
            for (hour, rows) in hours {
                folders[folder(hour: hour), default: []].append(rows.withUnsafeBufferPointer { delta.gather($0) })
            }
        }
        return folders.sorted { $0.key < $1.key }
    }

    /// - Parameter hour: since 1970. Rows without a time of the years 1 to 9999 go where Hive's readers expect NULL.
    private func folder(hour: Int64?) -> String {
        let text: String? = hour.flatMap {
            (-17_259_888..<70_389_528).contains($0) ? TextFormat.string(.timestamp($0 * Self.hour)) : nil
        }
        func part(_ range: Range<Int>) -> Substring {
            text?.prefix(range.upperBound).dropFirst(range.lowerBound) ?? "__HIVE_DEFAULT_PARTITION__"
        }
        return switch period {
        case .none: ""
        case .month: "month=\(part(0..<7))/"
        case .day: "date=\(part(0..<10))/"
        case .hour: "date=\(part(0..<10))/hour=\(part(11..<13))/"
        }
    }
}
