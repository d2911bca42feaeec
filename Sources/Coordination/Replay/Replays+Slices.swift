package import Actors
package import Dataflow
package import Log
internal import Reading

// To explain how a result came about, a trace follows a few rows through a view's operators. It needs only those
// records of a table that pass a filter, which are called a slice. This file reads such a slice from the log, and keeps
// the table's retention from deleting the records during the read.

extension NodeRuntime {
    /// Reads a slice of a table's records below a frontier. Returns also where each partition now begins, if the table
    /// has lost its first records.
    package nonisolated func slices(of table: RelationID, below end: Frontier, _ request: PartitionSlice.Request)
        async throws -> (slices: [PartitionSlice], trimmed: [Int: Int64])
    {
        let held: HeldRecords = try await replays.records(of: table)
        let starts: [Int: Int64] = held.topic.start(of: held.table)
        let known: [Int: SourceReport] = held.topic.known(of: held.table) ?? [:]
        var source: TableLog = held.log(as: held.table.schema)
        source.parts = held.topic.partitions.map {
            TableLog.Part(
                partition: $0.partition, offsets: min(starts[$0.partition] ?? 0, end[$0])..<end[$0],
                origins: known[$0.partition]?.times ?? Origins())
        }
        let slices: [PartitionSlice]
        do throws(QueryError) {
            // There are more threads than workers, because each thread waits for the log between its batches.
            slices = try await source.slices(request, threadsMax: 2 * context.configuration.workers)
        } catch {
            await held.release()
            throw error
        }
        await held.release()
        return (slices, starts.filter { $0.value > held.table.first[$0.key] ?? 0 })
    }
}
