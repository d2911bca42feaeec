/// Reads records that were written before the table's columns were changed. It parses them with the columns that
/// applied at the time (a ``Lineage/SchemaVersion``), and converts the rows to the table's present columns.
final class SchemaVersionReader {
    let parser: any RecordParser
    /// The parser that judges the records. nil for comma-separated values by the first rules.
    let textParser: TextRecordParser?
    /// The offset at which the schema version ends in this partition.
    let end: Int64
    private let schemaVersion: Lineage.SchemaVersion
    private let table: TableSchema
    /// nil for a value that is a column as it is, or that depends on the append time.
    private let compiled: [CompiledExpression?]

    init(_ schemaVersion: Lineage.SchemaVersion, of table: TableSchema, end: Int64) {
        self.schemaVersion = schemaVersion
        self.table = table
        self.end = end
        let reading: TableSchema = table.reading(schemaVersion)
        let extended: AddedColumnsParser? = AddedColumnsParser(reading)
        parser = extended ?? table.logForm.parser(for: reading)
        textParser = (extended?.judge ?? parser) as? TextRecordParser
        compiled = schemaVersion.values.map { value in
            if case .column = value { nil } else { value.readsClock ? nil : Self.compile(value) }
        }
    }

    static func compile(_ value: Expression) -> CompiledExpression {
        do throws(GraphError) { return try CompiledExpression(value) } catch {
            preconditionFailure("a conversion that no plan can hold: \(error.message)")
        }
    }

    /// Tells the parser which columns to build. A converted column is always built, because its conversion may refuse
    /// the record.
    func build(_ needs: [Need]) {
        var own: [Need] = schemaVersion.columns.map { _ in .nothing }
        for (value, need) in zip(schemaVersion.values, needs) { value.addNeeds(need, to: &own) }
        parser.build(own)
    }

    /// Returns the rows that do not fit, with the reason. Of a tombstone, only the key counts.
    func convert(_ columns: inout [Column], tombstones: [Bool], appendTime: Int64) -> [Int: String] {
        let (read, count): ([Column], Int) = (columns, tombstones.count)
        var failed: [Int: String] = [:]
        columns = schemaVersion.values.enumerated().map { index, value in
            if case .column(let column, _) = value { return read[column] }
            if table.columns[index].generated != nil { return Column(nulls: count, of: value.type) }
            var errors: [RowError] = []
            let made: Column = (compiled[index] ?? Self.compile(value.at(clock: .timestamptz(appendTime))))
                .evaluate(read, count: count, errors: &errors)
            let (own, isKey): (ColumnSchema, Bool) = (table.columns[index], table.primaryKey.contains(index))
            for error in errors where failed[error.row] == nil && (isKey || !tombstones[error.row]) {
                failed[error.row] = "column \"\(own.name)\": \(error.message)"
            }
            // In a table with a key, later records may have filled the column.
            guard !own.isNullable, isKey || table.primaryKey.isEmpty else { return made }
            for row in 0..<count where made.isNull(row) && failed[row] == nil {
                failed[row] = "column \"\(own.name)\": it must not be NULL"
            }
            return made
        }
        return failed
    }
}
