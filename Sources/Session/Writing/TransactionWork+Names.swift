internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import Reading
internal import SQL

// A transaction may insert rows, and then rename or drop a column of the same table before it commits. The inserted
// rows are already encoded as records that name their fields, and they reach the log only after the table has changed.
// A field with an outdated name would then be lost, or be read into the wrong column. So this file rewrites the fields
// of the uncommitted records to match the table's new columns.

extension TransactionWork {
    /// - Parameter before: the catalog without the operations.
    mutating func rewriteFields(for operations: [CatalogOperation], _ before: Catalog) throws(SessionError) {
        for case let next? in operations.deployments.map(\.relation.schema) {
            guard var rows: Rows = topics[next.topic],
                let former: TableSchema = next.lineage.flatMap({ before[$0.predecessor] })?.schema,
                let rewriting = FieldRewriting(from: former, to: next)
            else { continue }
            var records = TopicRecords()
            records.partition = rows.records.partition
            do throws(CoordinationError) {
                try rows.records.forEachPart { part in
                    var rewritten = RecordSet()
                    part.forEachRecord { key, value in
                        // Only a record that deletes a row (a tombstone, which has no value) has fields in its key.
                        rewritten.append(
                            key: key.map { value == nil ? rewriting.rewritten($0) : Array($0) },
                            value: value.map(rewriting.rewritten))
                    }
                    records.append(rewritten)
                }
            } catch { throw SessionError(error) }
            rows.records = records
            rows.isOfNewVersion = true
            topics[next.topic] = rows
        }
    }
}
