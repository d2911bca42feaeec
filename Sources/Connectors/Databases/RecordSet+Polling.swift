internal import Actors
internal import Log

// Helpers with which `PollingSource` prepares the records of a poll: dropping the rows that it has appended before, and
// cutting a large result into batches.

extension RecordSet {
    /// Returns the polled rows that pass a test. A row that the table will refuse comes after a deletion of its key,
    /// and that deletion is kept or dropped together with the row.
    func filteringRows(_ isIncluded: (UnsafeRawBufferPointer) -> Bool) -> RecordSet {
        var included = RecordSet()
        var deletion: [UInt8]?
        forEachRecord { key, value in
            guard let value else { return deletion = key.map(Array.init) }
            let former: [UInt8]? = deletion.take()
            guard isIncluded(value) else { return }
            if let former { included.append(key: former, value: nil) }
            included.append(key: nil, value: value)
        }
        return included
    }

    /// These records, divided into sets that the log can store as one batch each.
    var chunks: [RecordSet] {
        guard bytes.count > RecordSpool.memoryBytes else { return [self] }
        var chunks: [RecordSet] = [RecordSet()]
        forEachRecord { key, value in
            if chunks[chunks.count - 1].bytes.count > RecordSpool.memoryBytes { chunks.append(RecordSet()) }
            chunks[chunks.count - 1].append(key: key, value: value)
        }
        return chunks
    }
}
