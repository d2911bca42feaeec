internal import Actors

/// Remembers the hashes of the newest message ids from one queue, session or subject (a *split*). A broker may deliver
/// a message again, as after a crash, and the source then recognises the id here and leaves the message out.
///
/// The hashes must survive a restart. So they are stored in chunks among the source's *positions*, the named values
/// that the log stores atomically with the records. The oldest chunk is dropped when there are too many.
struct RecentIDs {
    private let prefix: String
    private let chunksMax: Int
    private var known: Set<UInt64> = []
    /// The chunks, by their numbers. The last chunk is being filled.
    private var chunks: [Int: [UInt64]] = [:]
    private var (first, last): (Int, Int) = (0, 0)
    private var filling: [UInt64] = []
    /// The first chunk that has changed since ``store(in:)``.
    private var changed: Int?

    /// The number of ids in a chunk. It is small, because each append writes the last chunk again.
    private static let chunkSize: Int = 128

    init(of split: String, count: Int, in positions: [String: [UInt8]]) {
        (prefix, chunksMax) = ("ids \(split) ", (count + Self.chunkSize - 1) / Self.chunkSize)
        for (name, bytes) in positions where name.hasPrefix(prefix) {
            guard let number: Int = Int(name.dropFirst(prefix.count)) else { continue }
            chunks[number] = bytes.withUnsafeBytes { bytes in
                (0..<bytes.count / 8).map { bytes.loadUnaligned(fromByteOffset: 8 * $0, as: UInt64.self) }
            }
        }
        known = Set(chunks.values.joined())
        (first, last) = (chunks.keys.min() ?? 0, chunks.keys.max() ?? 0)
        filling = chunks.removeValue(forKey: last) ?? []
    }

    /// Adds an id. Returns false if the id is already known.
    mutating func insert(_ id: UInt64) -> Bool {
        guard known.insert(id).inserted else { return false }
        if filling.count >= Self.chunkSize {
            chunks[last] = exchange(&filling, with: [])
            last += 1
        }
        filling.append(id)
        changed = changed ?? last
        return true
    }

    /// Adds the chunks that have changed to `batch`, and removes the oldest chunks beyond the limit.
    mutating func store(in batch: inout TaskBatch) {
        guard let start: Int = exchange(&changed, with: nil) else { return }
        for number in start...last {
            batch.set(prefix + "\(number)", to: (chunks[number] ?? filling).withUnsafeBytes { Array($0) })
        }
        while last - first > chunksMax {
            known.subtract(chunks.removeValue(forKey: first) ?? [])
            batch.set(prefix + "\(first)", to: nil)
            first += 1
        }
    }
}
