/// Computes the columns that a table declares as `GENERATED ALWAYS AS (…)`, which incoming records do not contain.
/// ``SourceDecoder`` calls it for each parsed batch, and refuses the rows whose expression fails or gives a forbidden
/// NULL. A record that deletes a row (a *tombstone*) needs only its key, and may state a generated key directly.
struct GeneratedColumns {
    private let table: TableSchema
    /// The expression of each generated column. It reads the table's columns, and a last column that is true for
    /// tombstones.
    private let values: [(place: Int, value: CompiledExpression)]
    /// The columns that must not be NULL, although the parser lets that pass.
    private let required: [Int]

    /// nil if the table has none.
    init?(_ table: TableSchema) {
        guard table.hasGeneratedColumns else { return nil }
        self.table = table
        values = table.columns.enumerated().compactMap { place, column in
            guard var value: Expression = column.generated else { return nil }
            if table.primaryKey.contains(place) {
                let field: Expression = .column(place, type: column.type)
                let isNamed: Expression = .and([.column(table.columns.count, type: .boolean), .not(.isNull(field))])
                value = .branches([.init(condition: isNamed, value: field)], otherwise: value, type: column.type)
            }
            return (place, SchemaVersionReader.compile(value))
        }
        required = table.inputs(of: table.primaryKey).union(values.map(\.place)).sorted().filter {
            !table.columns[$0].isNullable
        }
    }

    /// Adds what the generated columns read. They are always computed, because computing them may refuse the record.
    func addNeeds(to needs: inout [Need]) {
        for column in table.columns { column.generated?.addNeeds(.whole, to: &needs) }
        for place in required + table.primaryKey { needs[place] = needs[place].union(.kind) }
    }

    /// Returns the rows that do not fit, with the reason. Of a tombstone, only the key counts.
    func fill(_ columns: inout [Column], tombstones: [Bool]) -> [Int: String] {
        var read: [Column] = columns
        if table.hasGeneratedKey {
            read.append(
                Column(type: .boolean, count: tombstones.count) { (out: UnsafeMutableBufferPointer<UInt8>) in
                    for row in tombstones.indices { out[row] = tombstones[row] ? 1 : 0 }
                })
        }
        var failed: [Int: String] = [:]
        func refuse(_ row: Int, _ place: Int, _ reason: String) {
            guard failed[row] == nil, !tombstones[row] || table.primaryKey.contains(place) else { return }
            failed[row] = "column \"\(table.columns[place].name)\": \(reason)"
        }
        for (place, value) in values {
            var errors: [RowError] = []
            columns[place] = value.evaluate(read, count: tombstones.count, errors: &errors)
            for error in errors { refuse(error.row, place, error.message) }
        }
        for place in required where columns[place].validity != nil {
            for row in tombstones.indices where columns[place].isNull(row) { refuse(row, place, "it must not be NULL") }
        }
        return failed
    }
}
