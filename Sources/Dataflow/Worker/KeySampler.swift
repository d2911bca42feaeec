// Detects skew. All rows of a key go to one worker, so a very frequent key can overload that worker. `KeySampler`
// samples the rows that an exchange sends to the workers, and reports the most frequent key in the operator's
// statistics.

/// The key that most rows of an exchange have had lately.
package struct HotKey: Sendable, Codable, Hashable {
    /// The key as the text of a row, such as `(42,de)`. A long text is cut.
    package var text: String
    package var vnode: Int
    /// The rows per second with this key. `allRows` is the rate for all keys.
    package var rows: Double
    package var allRows: Double

    package var share: Double { allRows > 0 ? rows / allRows : 0 }

    /// Combines this measurement with that of another worker.
    func merged(with other: HotKey) -> HotKey {
        var most: HotKey = rows >= other.rows ? self : other
        if text == other.text { most.rows = rows + other.rows }
        most.allRows = allRows + other.allRows
        return most
    }
}

/// Finds the most frequent key of an exchange (``HotKey``), by sampling a few rows a few times a second. Times are in
/// nanoseconds.
final class KeySampler {
    private let key: [Int]
    private let encoder: KeyEncoder
    private let encoded = EncodedKeys()
    /// The keys' hashes. A period has a few hundred at most.
    private var seen: [(hash: UInt64, count: Int)] = []
    /// The index in `seen` of the most frequent key. `text` is set once that key has occurred twice.
    private var most: Int = 0
    private var text: [UInt8] = []
    /// Since the period began: how many rows were looked at, and how many have passed.
    private var (samples, rows): (Int, Int) = (0, 0)
    private var (began, looked): (Int64?, Int64) = (nil, 0)
    /// The rows since the last look.
    private var unseen: Int = 0
    private var random: UInt64 = 0x9E37_79B9_7F4A_7C15
    /// The most frequent key of the last complete period.
    private var last: HotKey?

    private static let (pause, period): (Int64, Int64) = (200_000_000, 3_000_000_000)
    /// How many rows one look takes at most, and how many a period needs.
    private static let (rowsMax, samplesMin): (Int, Int) = (32, 32)
    /// The least number of rows between two samplings, because a sampling costs as much as exchanging a few small
    /// batches.
    private static var unseenMin: Int { 16 }
    private static let textBytesMax: Int = 200

    init(key: [Int], types: [DataType]) {
        self.key = key
        encoder = KeyEncoder(types: key.map { types[$0] }, equality: .sql)
    }

    @inline(__always)
    func note(_ delta: Delta, at now: Int64) {
        rows &+= delta.count
        unseen &+= delta.count
        if unseen >= Self.unseenMin, now &- looked >= Self.pause { look(at: delta, now) }
    }

    private func look(at delta: Delta, _ now: Int64) {
        guard delta.count > 0 else { return }
        unseen = 0
        let start: Int64 = began ?? now
        (began, looked) = (start, now)
        // One random row is taken from each stretch of the batch, so that no pattern of the input misleads.
        let count: Int = min(delta.count, Self.rowsMax)
        let columns: [Column] = withUnsafeTemporaryAllocation(of: Int32.self, capacity: count) { picks in
            for place in 0..<count {
                random = random &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
                picks[place] = Int32(place * delta.count / count + Int(random >> 33) % (delta.count / count))
            }
            let rows = UnsafeBufferPointer(rebasing: picks[..<count])
            return Column.list(key.count, rows: count) { delta.columns[key[$0]].gather(rows) }
        }
        encoder.encode(columns, count: count, into: encoded)
        for row in 0..<count {
            let hash: UInt64 = encoded.hash(at: row)
            guard let place: Int = seen.firstIndex(where: { $0.hash == hash }) else {
                seen.append((hash, 1))
                continue
            }
            seen[place].count += 1
            guard text.isEmpty || seen[place].count > seen[most].count else { continue }
            most = place
            text.removeAll(keepingCapacity: text.capacity <= 1024)
            RowText.append(columns, row: row, to: &text)
        }
        samples += count
        guard now - start >= Self.period, samples >= Self.samplesMin else { return }
        last = present
        seen.removeAll(keepingCapacity: true)
        text.removeAll(keepingCapacity: text.capacity <= 1024)
        most = 0
        samples = 0
        rows = 0
        began = now
    }

    private var present: HotKey? {
        guard samples >= Self.samplesMin, let began else { return nil }
        let all: Double = Double(rows) * 1e9 / Double(max(looked - began, Self.period))
        return HotKey(
            text: String(decoding: text.prefix(Self.textBytesMax), as: UTF8.self),
            vnode: VNode.of(hash: seen[most].hash),
            rows: text.isEmpty ? 0 : all * Double(seen[most].count) / Double(samples), allRows: all)
    }

    /// The most frequent key, or nil until enough rows were sampled.
    var hottest: HotKey? { present ?? last }
}
