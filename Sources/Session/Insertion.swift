internal import Dataflow
internal import Log
internal import Reading
internal import SQL

/// The rows of an INSERT, as the same records that a push would make.
enum Insertion {
    static func records(_ plan: InsertPlan, _ schema: TableSchema) -> RecordSet {
        var records = RecordSet()
        let names = plan.columns.map { schema.columns[$0].name }
        let columns = plan.columns.enumerated().map { position, index -> Column in
            let builder = ColumnBuilder(type: schema.columns[index].type, capacity: plan.rows.count)
            for row in plan.rows { builder.append(row[position]) }
            return builder.finish()
        }
        var text: [UInt8] = []
        for row in plan.rows.indices {
            text.removeAll(keepingCapacity: true)
            if schema.format == .csv, schema.rules >= ReadingRules.lenient {
                let fields = schema.columns.indices.map { index in
                    plan.columns.firstIndex(of: index).map { columns[$0] }
                }
                RecordForm.append(fields, row: row, to: &text)
            } else if plan.rows[row].contains(where: \.hasShape) {
                // A JSON array has no first index, and in a `jsonb[]` no further dimension. The array's text has both.
                let fields = zip(plan.rows[row], columns).map { value, column in
                    value.hasShape
                        ? Column.repeating(.text(TextFormat.string(value)), type: .text, count: 1)
                        : Column.repeating(value, type: column.type, count: 1)
                }
                JSONFormat.appendRow(names, fields, row: 0, to: &text)
            } else {
                JSONFormat.appendRow(names, columns, row: row, to: &text)
            }
            records.append(value: text)
        }
        return records
    }
}
