package import Coordination
package import Dataflow
internal import Log
internal import SQL

// Tells a client that has sent records over HTTP (a push) which of them were refused as *late*, because their event
// time lies too far behind that of earlier records. Lateness depends on the earlier records of a partition, so it is
// known for sure only after the table has read, or *judged*, the new records. This file waits for that, and then looks
// the records up among the table's dead letters, where refused records are kept.

extension SQLSession {
    /// Waits until the records of an append are judged, and adds the late ones to the verdict.
    package func judged(
        _ verdict: AppendValidation, _ receipt: AppendReceipt, topic: String, tables: [TableSchema]
    ) async throws(SessionError) -> AppendValidation {
        // The records of an atomic append are consecutive in each partition.
        var places: [Int: ClosedRange<Int64>] = [:]
        for location in receipt.locations {
            let known = places[location.partition] ?? location.offset...location.offset
            places[location.partition] =
                min(known.lowerBound, location.offset)...max(known.upperBound, location.offset)
        }
        guard !places.isEmpty else { return verdict }
        settings.after = settings.after.merging(receipt.frontier)
        var query = RowQuery(relation: topic + ".dead")
        query.columns = ["_partition", "_offset", "source", "message"]
        query.values = [("reason", "late")]
        query.ranges = places.sorted { $0.key < $1.key }.map { partition, offsets in
            [("_partition", Int64(partition)...Int64(partition)), ("_offset", offsets)]
        }
        let rows = try await execute(query).rows
        guard rows.count > 0 else { return verdict }
        let records = Dictionary(receipt.locations.enumerated().map { ($1, $0) }) { first, _ in first }
        var late: [String: [AppendValidation.Problem]] = [:]
        while let batch = rows.next() {
            for row in 0..<batch.count {
                guard case .integer(let partition) = batch.columns[0].datum(at: row),
                    case .bigint(let offset) = batch.columns[1].datum(at: row),
                    case .text(let source) = batch.columns[2].datum(at: row),
                    case .text(let message) = batch.columns[3].datum(at: row),
                    let record = records[AppendReceipt.Location(partition: Int(partition), offset: offset)]
                else { continue }
                late[source, default: []].append(
                    AppendValidation.Problem(record: record, code: "late", message: message))
            }
        }
        var verdict = verdict
        for (source, problems) in late.sorted(by: { $0.key < $1.key }) {
            verdict.add(late: problems, byFirstTable: source == tables.first?.name)
        }
        return verdict
    }
}
