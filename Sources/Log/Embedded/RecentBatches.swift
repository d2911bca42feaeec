import Synchronization

/// Large batches that this process has just committed, until a reader takes them. That spares it reading, checking and
/// decompressing what was in memory a moment ago.
///
/// The database still says which batches there are. Only an erasure changes a committed batch, and it empties this.
final class RecentBatches: Sendable {
    /// Smaller batches are cheap to read.
    static let batchBytesMin: Int = 16 << 10
    static let bytesMax: Int = 64 << 20
    /// After this many microseconds, the next append drops a batch. Its reader is probably in another process.
    static let ageMax: Int64 = 2_000_000

    private let state: Mutex<(batches: [BatchCodec.Place: RecordSet], bytes: Int)> = Mutex(([:], 0))

    /// If the readers are behind, new batches are passed over: the older ones are needed first.
    func add(_ records: RecordSet, at place: BatchCodec.Place) {
        let size: Int = Self.size(of: records)
        state.withLock { state in
            for old in state.batches.keys.filter({ place.appendTime - $0.appendTime > Self.ageMax }) {
                state.bytes -= state.batches.removeValue(forKey: old).map(Self.size) ?? 0
            }
            guard records.bytes.count >= Self.batchBytesMin, state.bytes + size <= Self.bytesMax else { return }
            state.batches[place] = records
            state.bytes += size
        }
    }

    /// The bytes of a batch's content, as the log counts them. nil if it is not here.
    func contentBytes(at place: BatchCodec.Place) -> Int? {
        state.withLock { $0.batches[place].map { $0.bytes.count + 8 * $0.count } }
    }

    func peek(at place: BatchCodec.Place) -> RecordSet? { state.withLock { $0.batches[place] } }

    func take(at place: BatchCodec.Place) -> RecordSet? {
        state.withLock { state in
            guard let records: RecordSet = state.batches.removeValue(forKey: place) else { return nil }
            state.bytes -= Self.size(of: records)
            return records
        }
    }

    func removeAll() { state.withLock { $0 = ([:], 0) } }

    private static func size(of records: RecordSet) -> Int { records.bytes.count + 12 * records.count }
}
