// A generated column (`GENERATED ALWAYS AS`) is computed when a record is read, so incoming records have no field for
// it. This file tells parsers and writers which of a table's columns records do have, and which columns the generated
// ones depend on. The exception is a generated primary key: a record that deletes a row (a *tombstone*) may name it.

extension TableSchema {
    package var hasGeneratedColumns: Bool { columns.contains { $0.generated != nil } }
    package var hasGeneratedKey: Bool { primaryKey.contains { columns[$0].generated != nil } }

    /// Whether records may have a field for the column.
    package func isField(_ column: Int) -> Bool { columns[column].generated == nil || primaryKey.contains(column) }

    /// The columns that the generated ones among these read.
    package func inputs(of places: some Sequence<Int>) -> Set<Int> {
        places.reduce(into: []) { $0.formUnion(columns[$1].generated?.columns ?? []) }
    }

    /// Whether an update may leave the column out, so that it keeps its value. See ``UpsertWeight``.
    package func mayKeep(_ column: Int) -> Bool {
        columns[column].isNullable && column < UpsertWeight.keptColumnsMax
            && !inputs(of: columns.indices).contains(column)
    }

    /// The table with only the columns that records have.
    package var received: TableSchema {
        guard hasGeneratedColumns else { return self }
        var table: TableSchema = self
        let places: [Int] = columns.indices.filter(isField)
        table.columns = places.map { place in
            var column: ColumnSchema = columns[place]
            if column.generated.take() != nil { column.isNullable = true }
            return column
        }
        table.primaryKey = primaryKey.compactMap(places.firstIndex)
        table.eventTime = eventTime.flatMap { time in
            places.firstIndex(of: time.column).map { EventTime(column: $0, lateness: time.lateness, skew: time.skew) }
        }
        return table
    }

    /// The schema version in which the table reads the records that are appended now. A column without a field is NULL.
    package var presentSchemaVersion: Lineage.SchemaVersion {
        let places: [Int] = columns.indices.filter(isField)
        return Lineage.SchemaVersion(
            columns: received.columns, fields: lineage?.fields ?? Lineage.Fields(),
            values: columns.enumerated().map { place, column in
                places.firstIndex(of: place).map { .column($0, type: column.type) }
                    ?? .literal(.null, type: column.type)
            })
    }
}
