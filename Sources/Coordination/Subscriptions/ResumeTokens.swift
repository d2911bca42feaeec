internal import Actors
internal import Binary
internal import Dataflow
package import Log

/// A client that subscribes to a view's changes gets a token with them. After a lost connection, it passes its last
/// token to any node, and resumes where it stopped. This type writes and parses the tokens of one view. A token
/// describes its position in the log by itself, so no node has to remember the subscriber.
///
/// The format is `s3.EPOCH.CLOCK.OFFSETS.SUM`: the number of the pipeline's step, the pipeline's time, the offsets that
/// were read, and a checksum.
///
/// The offsets are those of the clock and of the view's partitions, in order and without names. If they do not fit, `_`
/// and a hash take their place, and the epoch's record has them.
///
/// What follows a `~` says which rows the subscriber has, and who got the token. This type ignores it.
package struct ResumeTokens: Sendable {
    let lineage: Lineage
    /// A hash that tells the view from all other views, including those of other logs.
    private let identity: UInt64
    private let partitions: [TopicPartition]

    /// What a token says.
    private enum Reading {
        case logPosition(LogPosition)
        /// The token has only the epoch, and a hash of the offsets.
        case epoch(Epoch, clock: Int64?, hash: Substring)
    }

    /// The first field of every token. A token with another one is refused.
    private static let format: Substring = "s3"

    /// Whether the text is a token in the format of another version of Dataprism. Its subscriber must begin again.
    package static func hasOtherFormat(_ text: String) -> Bool {
        let first: Substring = text.prefix { $0 != "." }
        return first != format && first.hasPrefix("s") && UInt8(first.dropFirst()) != nil
    }

    /// The most bytes of a token's offsets.
    private static let offsetBytesMax: Int = 160

    /// - Parameter successor: for a version that was dropped, a later one that reads the same topics.
    init(for view: Relation, like successor: RelationID? = nil, _ state: ControlState) {
        lineage = Lineage(of: [state.catalog[view.id] == nil ? successor ?? view.id : view.id], state)
        let created: [String] = lineage.topics.map { "\($0.createdTime)" }.sorted()
        identity = FNV1a.hash64("\(view.id.rawValue) \(view.sequence) \(created)".utf8)
        partitions = [SystemTopic.clock] + lineage.topics.flatMap(\.partitions)
    }

    package func token(of logPosition: LogPosition) -> String {
        let part: LogPosition = lineage.part(of: logPosition)
        let offsets: String = offsets(of: part.frontier) ?? hash(of: part.frontier)
        return signed("\(Self.format).\(part.epoch).\(part.clock.map { String($0) } ?? "").\(offsets)")
    }

    /// Returns the epoch of a token, and whether the view has had no input between that epoch and `now`. Returns nil
    /// unless it is a token of this view.
    package func place(of token: String, now: LogPosition) -> (epoch: Epoch, isCurrent: Bool)? {
        let part: LogPosition = lineage.part(of: now)
        switch read(token) {
        case nil: return nil
        case .logPosition(let logPosition): return (logPosition.epoch, logPosition.hasInput(of: part))
        case .epoch(let epoch, let clock, let known):
            return (epoch, clock == part.clock && known == hash(of: part.frontier))
        }
    }

    /// Returns the offsets as text, or nil if they are too long for a token.
    private func offsets(of frontier: Frontier) -> String? {
        guard partitions.count * 2 <= Self.offsetBytesMax else { return nil }
        let text: String = partitions.map { String(frontier[$0], radix: 36) }.joined(separator: "-")
        return text.utf8.count <= Self.offsetBytesMax ? text : nil
    }

    /// Returns a hash of the offsets that matter to the view.
    private func hash(of frontier: Frontier) -> String {
        let own: Frontier = lineage.part(of: LogPosition(epoch: 0, frontier: frontier)).frontier
        // The sum does not depend on the order.
        let sum: UInt64 = own.offsets.reduce(0) { $0 &+ FNV1a.hash64("\($1.value) \($1.key)".utf8, from: identity) }
        return "_" + String(sum, radix: 36)
    }

    /// Parses a token, or returns nil unless it is a token of this view.
    private func read(_ whole: String) -> Reading? {
        let token = String(whole.prefix { $0 != "~" })
        guard let end: String.Index = token.lastIndex(of: "."), signed(String(token[..<end])) == token else {
            return nil
        }
        let fields: [Substring] = token[..<end].split(separator: ".", maxSplits: 3, omittingEmptySubsequences: false)
        let sane: Range<Int64> = 0..<(1 << 60)
        guard fields.count == 4, fields[0] == Self.format, let number = Int64(fields[1]), sane.contains(number),
            fields[2].isEmpty || sane.contains(Int64(fields[2]) ?? -1)
        else { return nil }
        if fields[3].hasPrefix("_") { return .epoch(Epoch(number), clock: Int64(fields[2]), hash: fields[3]) }
        let offsets: [Int64] = fields[3].split(separator: "-").compactMap { Int64($0, radix: 36) }
        guard offsets.count == partitions.count else { return nil }
        let frontier = Frontier(Dictionary(uniqueKeysWithValues: zip(partitions, offsets)))
        let position = LogPosition(epoch: Epoch(number), frontier: frontier, clock: Int64(fields[2]))
        return .logPosition(lineage.part(of: position))
    }

    /// Appends a checksum, which reveals a token that is truncated or of another view. The checksum is not a secret.
    private func signed(_ text: String) -> String {
        text + "." + String(FNV1a.hash64(text.utf8, from: identity), radix: 36)
    }
}
