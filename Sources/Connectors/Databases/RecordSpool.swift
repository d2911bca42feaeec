internal import Actors
internal import Dataflow
internal import Glibc
internal import Log

/// A temporary file for the records of a large database transaction or table copy, which may not fit into memory. The
/// file goes away when none of its records is in use any more.
final class RecordSpool {
    /// More bytes of one transaction than this go to a file, and about so many make one chunk there.
    static let memoryBytes: Int = 16 << 20
    static let chunkBytes: Int = 4 << 20

    private var file: ScratchFile?
    private var size: Int = 0

    /// Writes records to the file, and returns the chunks from which they can be loaded again.
    func keep(_ records: RecordSet) throws(ConnectorError) -> [PackedRecords] {
        let all: RecordBatch = RecordBatch(firstOffset: 0, appendTime: 0, records: records)
        let step: Int = records.count / (records.bytes.count / Self.chunkBytes + 1) + 1
        return try stride(from: 0, to: all.end, by: step).map { start throws(ConnectorError) in
            try PackedRecords(all.slice(start..<start + Int64(step))?.records ?? RecordSet(), keep: write)
        }
    }

    private func write(_ bytes: [UInt8]) throws(ConnectorError) -> PackedRecords.Load {
        let file: ScratchFile = if let file { file } else { try ScratchFile() }
        try file.write(bytes)
        let (start, count): (Int, Int) = (size, bytes.count)
        (self.file, size) = (file, size + count)
        return { () throws(LogError) in
            let bytes: [UInt8] = Array(unsafeUninitializedCapacity: count) { buffer, read in
                read = max(pread(file.descriptor, buffer.baseAddress, count, start), 0)
            }
            guard bytes.count == count else { throw LogError(.storage, "a temporary file of a source cannot be read") }
            return bytes
        }
    }

    /// Adds chunks to a batch. They are sorted into the table's partitions one at a time, and stay on disk.
    func add(
        _ chunks: [PackedRecords], of table: FedTable, to batch: inout TaskBatch,
        through change: (RecordSet) throws(ConnectorError) -> RecordSet
    ) throws(ConnectorError) {
        guard !chunks.isEmpty else { return }
        let placement: KeyPlacement? =
            table.schema.primaryKey.isEmpty ? nil : KeyPlacement(table.schema, partitionCount: table.partitionCount)
        var count: Int = 0
        for chunk in chunks {
            guard !Task.isCancelled else { throw .cancelled }
            let records: RecordSet
            do throws(LogError) { records = try chunk.unpacked() } catch { throw ConnectorError(error.message) }
            let changed: RecordSet = try change(records)
            let placed: PlacedRecords = placement?.place(changed, from: count) ?? PlacedRecords(changed, partition: 0)
            count += records.count
            for (partition, set) in zip(placed.partitions, placed.sets) {
                for part in try keep(set) { batch.add(placed: part, to: table.schema.topic, partition: partition) }
            }
        }
    }
}
