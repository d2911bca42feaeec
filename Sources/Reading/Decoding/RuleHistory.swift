/// A user can change a table's time column, or how late a record may be. Each record must still be judged by the rule
/// that applied when it was appended, so the table keeps all its rules (``TableSchema/timeRules``).
///
/// For such a table, ``SourceDecoder`` uses this class to find the rule for each batch. If that rule's time column no
/// longer exists, the class also supplies a second decoder that can read the column from the records.
final class RuleHistory {
    let rules: PartitionTimeRules
    /// The rule of the batch that is being judged.
    private(set) var rule = TimeRule()
    /// How the marks of the log name that rule's column.
    private(set) var markedColumn: UInt64 = 0
    /// The decoders for the columns that this version of the table lacks.
    private var readers: [(column: TimeRule.Column, decoder: SourceDecoder)] = []

    init?(of table: TableSchema, partition: Int) {
        guard let rules = PartitionTimeRules(of: table, partition: partition) else { return nil }
        self.rules = rules
    }

    /// The next batch begins at this offset, and lies within one rule.
    func begin(_ origins: inout Origins, at offset: Int64) {
        rules.begin(&origins, at: offset)
        rule = rules.rule(at: offset)
        markedColumn = rule.column.map { Origin(name: $0.name).id } ?? 0
    }

    /// The decoder that reads a column which has a ``TimeRule/Column/reader``, and the column's place in its rows.
    func reader(of column: TimeRule.Column, beside main: SourceDecoder) -> (decoder: SourceDecoder, place: Int)? {
        guard var table: TableSchema = column.reader?.first, let place: Int = table.eventTime?.column else {
            return nil
        }
        if let known = readers.first(where: { $0.column == column }) { return (known.decoder, place) }
        table.amendments = main.schema.amendments
        let decoder = SourceDecoder(schema: table, partition: main.partition, isAmended: true)
        decoder.needs = table.sourceColumns.map { _ in .nothing }
        readers.append((column, decoder))
        return (decoder, place)
    }
}
