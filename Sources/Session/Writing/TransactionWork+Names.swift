internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import Reading
internal import SQL

// Rewrites a transaction's waiting records when the same transaction changes their table's columns. The records name
// their fields, and reach the log only after all the transaction's changes of the catalog. So they must follow a change
// that drops a column, or that gives a name to another column.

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
                        // Only a tombstone has fields in its key.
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
