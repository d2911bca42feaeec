internal import Actors
internal import Dataflow
internal import Log
internal import Reading

/// Decodes records to find their event times before the records are in the log. Loading a source's history (older
/// records from files) needs the times to sort the records and to skip duplicates. The reader judges no record as late
/// or early.
final class EventTimeReader {
    private let table: TableSchema
    private let decoder: SourceDecoder

    /// - Parameter buildsAllColumns: false if only the event time is needed.
    init(_ table: TableSchema, buildsAllColumns: Bool = false) {
        self.table = table
        decoder = SourceDecoder(timeless: table)
        guard !buildsAllColumns else { return }
        decoder.needs = table.sourceColumns.indices.map { column in
            column == table.eventTime?.column || column >= table.columns.count ? .whole : .nothing
        }
    }

    /// The rows and the dead letters of records. The offset of each is the number of its record. nil for no records.
    ///
    /// - Parameter appendTime: what `now()` is in the default of a column.
    func decode(_ records: RecordSet, appendTime: Int64) -> SourceBatch? {
        records.lengths.withUnsafeBytes { lengths in
            records.bytes.withUnsafeBytes { bytes in
                guard records.count > 0, let sizes = lengths.baseAddress else { return nil }
                return decoder.decode(
                    RawRecords(
                        bytes: bytes.baseAddress ?? sizes, lengths: sizes, count: records.count, firstOffset: 0,
                        appendTime: appendTime))
            }
        }
    }

    /// For each row of ``decode(_:appendTime:)``, the number of its record.
    func recordNumbers(of rows: Delta) -> [Int] {
        guard rows.count > 0 else { return [] }
        return rows.columns[table.columns.count + 1].withValues(as: Int64.self) {
            $0.prefix(rows.count).map { Int($0) }
        }
    }

    /// The event time of each record. nil for a record that has none, such as a deletion or one that cannot be read.
    func times(of records: RecordSet, appendTime: Int64) -> [Int64?] {
        var times = [Int64?](repeating: nil, count: records.count)
        guard let eventTime = table.eventTime, let rows = decode(records, appendTime: appendTime)?.rows, rows.count > 0
        else { return times }
        let column = rows.columns[eventTime.column]
        let numbers = recordNumbers(of: rows)
        column.withValues(as: Int64.self) { values in
            for (row, number) in numbers.enumerated() where rows.weight(at: row) >= 0 && !column.isNull(row) {
                times[number] = values[row]
            }
        }
        return times
    }
}
