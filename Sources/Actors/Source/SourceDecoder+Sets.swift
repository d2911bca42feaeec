package import Dataflow
package import Log
package import Reading

// A `SourceDecoder` turns a table's records into rows. Workers use it on a partition of the log, with real offsets and
// event times. Other code only has a few records in memory, and wants their rows: to find their keys, to validate them
// before an append, or to read rows that a database has returned. These shortcuts are for such callers.

extension SourceDecoder {
    /// Makes a decoder for database rows, given as JSON objects with these fields. They may be as large as a captured
    /// row.
    package convenience init(ofJSON columns: [ColumnSchema]) {
        self.init(
            schema: TableSchema(
                name: "", topic: "", columns: columns, format: .json, connector: "postgres", rules: ReadingRules.newest),
            partition: 0)
    }

    /// Makes a decoder for a table's present input format, which ignores event times.
    package convenience init(timeless table: TableSchema) {
        self.init(schema: table.present.timeless, partition: 0)
    }

    /// Decodes the records, with each record's index as its offset. Returns nil if there are no records.
    package func decode(_ records: RecordSet, values: RecordValues? = nil) -> SourceBatch? {
        decode(RecordBatch(firstOffset: 0, appendTime: 0, records: records), values: values)
    }

    /// Decodes a whole batch. Returns nil if it has no records.
    package func decode(_ batch: RecordBatch, values: RecordValues? = nil) -> SourceBatch? {
        let records: RecordSet = batch.records
        return records.lengths.withUnsafeBytes { lengths in
            records.bytes.withUnsafeBytes { bytes in
                guard records.count > 0, let sizes: UnsafeRawPointer = lengths.baseAddress else { return nil }
                return decode(
                    RawRecords(
                        bytes: bytes.baseAddress ?? sizes, lengths: sizes, count: records.count,
                        firstOffset: batch.firstOffset, appendTime: batch.appendTime), values: values)
            }
        }
    }

    /// Returns the first `columns` columns of the accepted rows, with the weights that an upsert table gets.
    package func rows(of records: RecordSet, columns: Int) -> [Delta] {
        guard let batch: SourceBatch = decode(records) else { return [] }
        return (batch.parts ?? [batch.rows]).filter { $0.count > 0 }.map {
            Delta(columns: Array($0.columns.prefix(columns)), weights: $0.weights, count: $0.count)
        }
    }
}
