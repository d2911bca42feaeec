internal import Dataflow
internal import SQL

/// Encodes the rows of a result as PostgreSQL's DataRow messages, and holds each column's part of the RowDescription
/// message. A prepared statement computes its layout only once.
struct RowLayout {
    struct Field {
        let type: WireType
        /// The column's part of the RowDescription message, without the format.
        var description: [UInt8] = []
    }

    let columns: [ColumnSchema]
    let fields: [Field]

    init(_ columns: [ColumnSchema]) {
        self.columns = columns
        fields = columns.map { column in
            var field: Field = Field(type: WireType(column))
            let oid: UInt32 = column.oid
            field.description.put(text: column.name)
            field.description.put(column.origin?.relation ?? 0)
            field.description.put(column.origin?.number ?? 0)
            field.description.put(oid)
            field.description.put(PostgresType[oid: oid]?.length ?? -1)
            field.description.put(column.typmod)
            return field
        }
    }

    /// Appends rows as DataRow messages until `out` is full, and takes them from `rows`. The rows of a binary COPY have
    /// the same form, in another `message`.
    func append(
        _ batch: Delta, _ rows: inout Range<Int>, _ formats: Formats, as message: Unicode.Scalar = "D",
        to out: inout Output
    ) {
        while !out.isFull, let row: Int = rows.popFirst() {
            out.message(message) { body in
                body.put(Int16(truncatingIfNeeded: fields.count))
                for index in fields.indices {
                    let column: Column = batch.columns[index]
                    guard !column.isNull(row) else {
                        body.put(Int32(-1))
                        continue
                    }
                    let start: Int = body.reserveLength()
                    column.withRaw(row) { raw in
                        if formats.isBinary(index) {
                            BinaryFormat.append(fields[index].type, raw, to: &body)
                        } else {
                            let first: Int = body.count
                            TextFormat.append(column.type, raw, to: &body)
                            if fields[index].type.isVector { VectorBytes.bracket(&body, from: first) }
                        }
                    }
                    body.setLength(at: start, includesItself: false)
                }
            }
        }
    }
}
