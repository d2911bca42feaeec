/// The key that most rows of an exchange have had lately.
package struct HotKey: Sendable, Codable, Hashable {
    /// As a row's text, such as `(42,de)`. A long one is cut.
    package var text: String
    package var vnode: Int
    /// Rows per second with this key, and with any.
    package var rows: Double
    package var allRows: Double

    package var share: Double { allRows > 0 ? rows / allRows : 0 }

    /// With what another worker has sent.
    func merged(with other: HotKey) -> HotKey {
        var most: HotKey = rows >= other.rows ? self : other
        if text == other.text { most.rows = rows + other.rows }
        most.allRows = allRows + other.allRows
        return most
    }
}

/// Looks at a few rows of an exchange, a few times a second. Times are in nanoseconds.
final class KeySampler {
    private let key: [Int]
    private let encoder: KeyEncoder
    /// By the keys' hashes. A key gets its text when it comes again.
    private var seen: [UInt64: (count: Int, text: String?)] = [:]
    /// Since the period began: how many rows were looked at, and how many have passed.
    private var (samples, rows): (Int, Int) = (0, 0)
    private var (began, looked): (Int64?, Int64) = (nil, 0)
    /// The rows since the last look.
    private var unseen: Int = 0
    private var random: UInt64 = 0x9E37_79B9_7F4A_7C15
    /// Of the last whole period.
    private var last: HotKey?

    private static let (pause, period): (Int64, Int64) = (200_000_000, 3_000_000_000)
    /// How many rows one look takes at most, and how many a period needs.
    private static let (rowsMax, samplesMin): (Int, Int) = (32, 32)
    /// A look costs as much as exchanging a few small batches.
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
        // One row by chance from each stretch, so that no pattern of the input misleads.
        let count: Int = min(delta.count, Self.rowsMax)
        let picks: [Int32] = (0..<count).map { place in
            random = random &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            return Int32(place * delta.count / count + Int(random >> 33) % (delta.count / count))
        }
        let columns: [Column] = picks.withUnsafeBufferPointer { picks in key.map { delta.columns[$0].gather(picks) } }
        let encoded: EncodedKeys = encoder.encode(columns, count: count)
        for row in 0..<count {
            var entry: (count: Int, text: String?) = seen[encoded.hash(at: row)] ?? (0, nil)
            entry.count += 1
            if entry.count == 2 {
                var text: [UInt8] = []
                RowText.append(columns, row: row, to: &text)
                entry.text = String(decoding: text.prefix(Self.textBytesMax), as: UTF8.self)
            }
            seen[encoded.hash(at: row)] = entry
        }
        samples += count
        guard now - start >= Self.period, samples >= Self.samplesMin else { return }
        last = present
        (seen, samples, rows, began) = ([:], 0, 0, now)
    }

    private var present: HotKey? {
        guard samples >= Self.samplesMin, let began, let most = seen.max(by: { $0.value.count < $1.value.count })
        else { return nil }
        let all: Double = Double(rows) * 1e9 / Double(max(looked - began, Self.period))
        return HotKey(
            text: most.value.text ?? "", vnode: VNode.of(hash: most.key),
            rows: most.value.text == nil ? 0 : all * Double(most.value.count) / Double(samples), allRows: all)
    }

    /// nil until it has seen enough.
    var hottest: HotKey? { present ?? last }
}
