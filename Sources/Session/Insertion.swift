internal import Dataflow
internal import Log
internal import Reading
internal import SQL

/// The rows of an INSERT, as the same records that a push would make.
enum Insertion {
    static func records(_ plan: InsertPlan, _ schema: TableSchema) -> RecordSet {
        var records = RecordSet()
        let columns = plan.columns.enumerated().map { position, index -> Column in
            let builder = ColumnBuilder(type: schema.columns[index].type, capacity: plan.rows.count)
            for row in plan.rows { builder.append(row[position]) }
            return builder.finish()
        }
        let write = schema.logForm.recordWriter(of: schema, plan.columns, columns)
        var text: [UInt8] = []
        for row in plan.rows.indices {
            text.removeAll(keepingCapacity: true)
            write(row, &text)
            records.append(value: text)
        }
        return records
    }
}
