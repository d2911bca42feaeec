package import Dataflow
package import Log

// The dead letters of a sink: the rows that its target has refused, and that the sink has skipped. They are kept in a
// topic of the log, so that a user can inspect them, dismiss them or have them sent again.

/// A row that a sink has skipped, and whether it has since been dismissed, requested again or sent.
///
/// In the log, a letter's record has its texts and then the row, unless the row is large. Later records with the key
/// `withheld <order> …` list the keys of letters that are `dismissed`, `wanted` again, or `sent <epoch>` with the batch
/// that ends at that epoch.
package struct SinkLetter: Sendable {
    package let key: String
    /// A row of ``TableSchema/rowErrorColumns``.
    package let texts: Delta
    let row: Delta?
    package fileprivate(set) var isWanted: Bool = false
    fileprivate(set) var isDismissed: Bool = false
    /// Whether a later change has replaced the letter's row.
    fileprivate var isUndone: Bool = false
    fileprivate(set) var sentAt: Epoch?

    package enum Order: String, Sendable { case dismissed, wanted, sent }

    static let rowBytesMax: Int = 64 << 10

    package var isOpen: Bool { !isDismissed && sentAt == nil }

    static func hash(in key: some StringProtocol) -> UInt64? {
        key.split(separator: " ").dropFirst().first.flatMap { UInt64($0) }
    }

    /// Whether the target still lacks this row, and the sink still has its columns.
    package func canBeSent(by sink: SinkDefinition) -> Bool {
        guard let row, !isUndone, row.columns.map(\.type) == sink.columns.map(\.type) else { return false }
        return SkippedRows.hashes(of: row, undone: false, sink).first == Self.hash(in: key)
    }

    /// Encodes an order for the letters with these keys. `number` is the batch's last epoch, or any other unique
    /// number.
    package static func records(_ order: Order, _ number: Int64, for keys: [String]) -> RecordSet {
        stride(from: 0, to: keys.count, by: 2_000).reduce(into: RecordSet()) { records, start in
            records.append(
                key: Array("\(SinkLog.withheldPrefix)\(order.rawValue) \(number) \(start)".utf8),
                value: Array(keys[start...].prefix(2_000).joined(separator: "\n").utf8))
        }
    }
}

extension SinkLog {
    /// The letters of a sink, oldest first, and whether older ones were deleted.
    ///
    /// - Throws: `recordTooLarge` once `fits` refuses their bytes.
    package static func letters(
        in topic: String, _ log: any EventLog, fits: @Sendable (_ bytes: Int) -> Bool = { _ in true }
    ) async throws(LogError) -> (all: [SinkLetter], hasOlder: Bool) {
        var (all, places, bytes): ([SinkLetter], [String: Int], Int) = ([], [:], 0)
        var byHash: [UInt64: ArraySlice<Int>] = [:]
        do throws(LogError) {
            let hasOlder: Bool = try await read(TopicPartition(topic, 0), log, last: lettersMax) {
                (key, value, _) throws(LogError) in
                guard places[key] == nil else { return }
                places[key] = all.count
                guard key.hasPrefix(withheldPrefix) else {
                    let parts: [Delta] = try decode(value)
                    bytes += value.count
                    guard fits(bytes) else { throw LogError(.recordTooLarge, "the dead letters do not fit in memory") }
                    guard let texts: Delta = parts.first else { return }
                    if let hash: UInt64 = SinkLetter.hash(in: key) { byHash[hash, default: []].append(all.count) }
                    return all.append(SinkLetter(key: key, texts: texts, row: parts.dropFirst().first))
                }
                let (words, text): ([Substring], String) = (
                    key.split(separator: " "), String(decoding: value, as: UTF8.self)
                )
                guard words.count > 2, let order: SinkLetter.Order = SinkLetter.Order(rawValue: String(words[1])) else {
                    for hash in text.split(separator: " ").compactMap({ UInt64($0) }) {
                        while let place: Int = byHash[hash]?.popFirst() {
                            guard all[place].sentAt == nil else { continue }
                            all[place].isUndone = true
                            break
                        }
                    }
                    return
                }
                for place in text.split(separator: "\n").compactMap({ places[String($0)] }) where place < all.count {
                    switch order {
                    case .dismissed: all[place].isDismissed = true
                    case .wanted: all[place].isWanted = true
                    case .sent: all[place].sentAt = Int64(words[2]).map { Epoch($0) }
                    }
                }
            }
            return (all, hasOlder)
        } catch  where error.code == .topicUnknown {
            return ([], false)
        }
    }
}
