internal import CXXHash

/// A client that may repeat a request sends an *idempotency key* with it, so that its records are stored only once.
/// When the log is in Kafka, the keys in use are recorded in the topic `_dataprism.answers`. This type is the in-memory
/// index of that topic, and defines the format of its records.
///
/// An append with a key first writes a *claim* of the key, and last its *answer* (the response for the client), both
/// within the append's transaction. If two appends use one key, the one whose claim has the smaller offset continues.
/// The other gives up and checks what became of the first. Both must see uncommitted claims, so the topic is read
/// including open transactions.
struct KafkaKeys: Sendable {
    struct Key: Hashable, Sendable {
        private let low: UInt64
        private let high: UInt64

        init(_ bytes: UnsafeRawBufferPointer) {
            let hash = XXH3_128bits(bytes.baseAddress, bytes.count)
            (low, high) = (hash.low64, hash.high64)
        }

        init(topic: String, key: String) {
            self = Array(KafkaKeys.text(topic, key)).withUnsafeBytes { Key($0) }
        }
    }

    private struct Entry {
        /// The offset of the first claim.
        var claim: Int64
        /// Later claims of the key, in order. Usually there are none.
        var later: [Int64] = []
    }

    private var entries: [Key: Entry] = [:]
    /// Oldest first, starting at `oldest`.
    private var order: [Key] = []
    private var oldest = 0
    /// By topic, the offset below which its claims are void.
    private var deletions: [String: Int64] = [:]

    /// The value of a record which says that a topic is deleted. Its key is the topic's name.
    static let deletion: [UInt8] = Array("d".utf8)

    /// If there are more keys, the oldest are forgotten, as in the embedded log.
    static let keysMax = 1_000_000

    /// The record's key.
    static func text(_ topic: String, _ key: String) -> [UInt8] { Array("\(topic)/\(key)".utf8) }

    static func claim(time: Int64) -> [UInt8] { Array("c \(time)".utf8) }

    static func answer(_ answer: IdempotentAnswer, time: Int64) -> [UInt8] {
        Array("a \(time) \(answer.bodyHash) ".utf8) + answer.answer
    }

    /// The time and the answer in an answer's record. nil for the record of a claim.
    static func decode(_ value: [UInt8]) -> (time: Int64, answer: IdempotentAnswer)? {
        let fields = value.split(separator: UInt8(ascii: " "), maxSplits: 3, omittingEmptySubsequences: false)
        guard fields.count == 4, fields[0].elementsEqual([UInt8(ascii: "a")]),
            let time = Int64(String(decoding: fields[1], as: UTF8.self)),
            let hash = UInt64(String(decoding: fields[2], as: UTF8.self))
        else { return nil }
        return (time, IdempotentAnswer(bodyHash: hash, answer: Array(fields[3])))
    }

    mutating func note(_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer, at offset: Int64) {
        if value.elementsEqual(Self.deletion) {
            deletions[String(decoding: key, as: UTF8.self)] = offset
            guard deletions.count % 256 == 0 else { return }
            // A deletion that is older than all claims voids none of them, so it can be forgotten.
            let first: Int64 = entries.values.lazy.map(\.claim).min() ?? .max
            return deletions = deletions.filter { $0.value > first }
        }
        let key = Key(key)
        guard value.first == UInt8(ascii: "c") else { return }
        guard entries[key] == nil else {
            entries[key]?.later.append(offset)
            return
        }
        entries[key] = Entry(claim: offset)
        order.append(key)
        forget()
    }

    private mutating func forget() {
        while entries.count > Self.keysMax, oldest < order.count {
            entries[order[oldest]] = nil
            oldest += 1
        }
        if oldest > order.count / 2 {
            order.removeFirst(oldest)
            oldest = 0
        }
    }

    /// The first claim of the key below `offset`, since its topic was last deleted.
    func claim(_ key: Key, of topic: String, below offset: Int64) -> Int64? {
        guard let entry = entries[key] else { return nil }
        return ([entry.claim] + entry.later).first { $0 > deletions[topic] ?? -1 && $0 < offset }
    }

    /// Removes a claim that was given up or deleted.
    mutating func remove(_ key: Key, claim: Int64) {
        entries[key]?.later.removeAll { $0 == claim }
        guard let entry = entries[key], entry.claim == claim else { return }
        if let next = entry.later.first {
            entries[key]?.claim = next
            entries[key]?.later.removeFirst()
        } else {
            entries[key] = nil
        }
    }
}
