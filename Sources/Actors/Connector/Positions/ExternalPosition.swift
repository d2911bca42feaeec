/// A position in an external system's order of commits, as an application gets it after a write. A query can wait until
/// a source has read up to it.
package enum ExternalPosition: Hashable, Sendable, Codable {
    /// A place in PostgreSQL's write-ahead log, such as `0/16B3748`.
    case lsn(UInt64)
    /// Transactions of MySQL or MariaDB.
    case gtids(GTIDSet)
    /// A record in Kafka, such as `orders-2@1041`.
    case record(topic: String, partition: Int, offset: UInt64)

    /// The kinds of positions. A source understands one of them.
    package enum Form: Hashable, Sendable {
        case lsn
        case gtids
        case records(topic: String)
    }

    package var form: Form {
        switch self {
        case .lsn: .lsn
        case .gtids: .gtids
        case .record(let topic, _, _): .records(topic: topic)
        }
    }

    /// Reads an LSN, a set of GTIDs, or a list of Kafka's records with commas between them. nil for any other text.
    package static func list(in text: String) -> [ExternalPosition]? {
        if text.contains("@") {
            let items = text.split(separator: ",", omittingEmptySubsequences: false)
            let records = items.compactMap { record(in: $0) }
            return records.count == items.count ? records : nil
        }
        guard text.contains("/") else { return GTIDSet(text).flatMap { $0.isEmpty ? nil : [.gtids($0)] } }
        let halves = text.split(separator: "/", omittingEmptySubsequences: false)
        guard halves.count == 2, halves.allSatisfy({ $0.allSatisfy(\.isHexDigit) }),
            let high = UInt32(halves[0], radix: 16), let low = UInt32(halves[1], radix: 16)
        else { return nil }
        return [.lsn(UInt64(high) << 32 | UInt64(low))]
    }

    private static func record(in text: Substring) -> ExternalPosition? {
        let sides = text.split(separator: "@", omittingEmptySubsequences: false)
        guard sides.count == 2, let dash = sides[0].lastIndex(of: "-"), dash != sides[0].startIndex,
            let partition = Int32(sides[0][dash...].dropFirst()), let offset = Int64(sides[1]), offset >= 0
        else { return nil }
        return .record(topic: String(sides[0][..<dash]), partition: Int(partition), offset: UInt64(offset))
    }

    /// The split and the offset that a source must reach. nil for GTIDs, which only their server can place in its log.
    var place: (split: Int, offset: UInt64)? {
        switch self {
        case .lsn(let offset): (0, offset)
        case .gtids: nil
        case .record(_, let partition, let offset): (partition, offset &+ 1)
        }
    }
}

extension ExternalPosition.Form {
    /// Formats the position that a source has reached. Returns nil if it cannot be expressed in this form.
    package func text(of mark: SourceOffsets) -> String? {
        let items: [String]
        switch self {
        case .lsn:
            items = mark.offsets.map { offset in
                [offset >> 32, offset & 0xFFFF_FFFF].map { String($0, radix: 16, uppercase: true) }
                    .joined(separator: "/")
            }
        case .gtids:
            // MariaDB's origins are two numbers, and MySQL's are UUIDs.
            items = (mark.gtids ?? [:]).sorted { $0.key < $1.key }.map { origin, number in
                origin.count { $0 == "-" } == 1 ? "\(origin)-\(number)" : "\(origin):1-\(number)"
            }
        case .records(let topic):
            items = mark.offsets.enumerated().filter { $0.element > 0 && $0.element != SourceOffsets.ofAnotherTask }
                .map { "\(topic)-\($0.offset)@\($0.element - 1)" }
        }
        return items.isEmpty ? nil : items.joined(separator: ",")
    }
}
