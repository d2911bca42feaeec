/// A user can erase records from the log for good, for example to delete personal data. But each record has also helped
/// to decide which later records are late. If it simply vanished, reading the log again could accept records that were
/// refused the first time.
///
/// So an erased record is replaced by a placeholder without a value, whose key this type makes. The key holds only
/// control entries (``RecordMarker``), which keep the record's event time and the id of its sender.
package enum ErasedRecord {
    /// The key that takes the place of a record of these tables.
    package static func key(replacing key: [UInt8]?, _ value: [UInt8]?, appendTime: Int64, tables: [TableSchema])
        -> [UInt8]
    {
        var own: [RecordMarker] = []
        if let key, key.withUnsafeBytes(RecordMarker.isErased) { return key }
        key?.withUnsafeBytes { if RecordMarker.isMarked($0) { RecordMarker.forEach(in: $0) { own.append($0) } } }
        var times: [UInt64: Int64] = [:]
        for table in tables {
            guard let rules: [TimeRule] = table.timeRules else {
                if let time: Int64 = eventTime(of: value, appendTime, table) {
                    times[RecordMarker.column(of: table)] = time
                }
                continue
            }
            // Any of the rules may have judged the record. The reader of the mark knows which, and checks that rule's
            // skew.
            for column in Set(rules.compactMap(\.column)) {
                guard let reader: TableSchema = table.detached(column).reader?.first,
                    let time: Int64 = eventTime(of: value, appendTime, reader)
                else { continue }
                times[Origin(name: column.name).id] = time
            }
        }
        let passed: [RecordMarker] = times.sorted { $0.key < $1.key }.map { .passed(column: $0.key, time: $0.value) }
        return RecordMarker.key([.erased(hadMarks: !own.isEmpty)] + own + passed)
    }

    /// nil if the table has none, or refuses the record whatever came before it.
    private static func eventTime(of value: [UInt8]?, _ appendTime: Int64, _ table: TableSchema) -> Int64? {
        guard let value, !value.isEmpty, let column: Int = table.eventTime?.column else { return nil }
        let rows: Delta? = [-1, Int32(value.count)].withUnsafeBytes { lengths in
            value.withUnsafeBytes { bytes in
                guard let base = bytes.baseAddress, let sizes = lengths.baseAddress else { return nil }
                let record = RawRecords(bytes: base, lengths: sizes, count: 1, firstOffset: 0, appendTime: appendTime)
                return SourceDecoder(schema: table.present, partition: 0).decode(record).rows
            }
        }
        guard let rows, rows.count == 1, rows.weight(at: 0) > 0, !rows.columns[column].isNull(0) else { return nil }
        return rows.columns[column].withValues(as: Int64.self) { $0[0] }
    }
}
