package import Dataflow

/// An Iceberg table groups its files into partitions by a *transform* of a column, such as the `day` of a timestamp or
/// `bucket[16]` of an id. When Dataprism writes rows to such a table, it must compute the same partition values as
/// every other engine. This type implements one transform of Iceberg's specification for a column of one type.
package struct PartitionTransform: Sendable {
    private enum Kind: String { case identity, void, year, month, day, hour, bucket, truncate }

    private let kind: Kind
    private let number: Int64
    /// The type of the transform's results.
    package let type: DataType

    /// Returns nil if the transform is not implemented for this type.
    package init?(_ name: String, of source: DataType) {
        let parts: [Substring] = name.split { $0 == "[" || $0 == "]" }
        guard let kind: Kind = parts.first.flatMap({ Kind(rawValue: String($0)) }) else { return nil }
        self.kind = kind
        number = Int64(parts.dropFirst().first.flatMap { Int32($0) } ?? 0)
        let times: [DataType] = [.date, .timestamp, .timestamptz]
        let taken: [DataType] =
            switch kind {
            case .identity, .void: [.boolean, .integer, .bigint, .text] + times
            case .year, .month, .day: times
            case .hour: [.timestamp, .timestamptz]
            case .bucket: number > 0 ? [.integer, .bigint, .text] + times : []
            case .truncate: number > 0 ? [.integer, .bigint, .text] : []
            }
        guard taken.contains(source) else { return nil }
        type = [.identity, .void, .truncate].contains(kind) ? source : kind == .day ? .date : .integer
    }

    /// The result is NULL, a boolean, a text or a bigint.
    package func apply(to value: Datum) -> Datum {
        guard kind != .void else { return .null }
        if case .text(let text) = value, kind != .identity {
            return kind == .bucket ? bucket(Array(text.utf8)) : .text(String(text.unicodeScalars.prefix(Int(number))))
        }
        guard let whole: Int64 = Self.whole(value) else { return value }
        func floor(_ unit: Int64) -> Int64 { whole / unit - (whole % unit < 0 ? 1 : 0) }
        let days: Int64 = if case .date = value { whole } else { floor(86_400_000_000) }
        switch kind {
        case .identity, .void: return .bigint(whole)
        case .day: return .bigint(days)
        case .hour: return .bigint(Int64(Int32(clamping: floor(3_600_000_000))))
        case .year, .month:
            let (year, month, _) = Calendar.date(days: Int(days))
            return .bigint(Int64(kind == .year ? year - 1970 : (year - 1970) * 12 + month - 1))
        case .bucket: return bucket(withUnsafeBytes(of: whole) { Array($0) })
        case .truncate: return .bigint(floor(number) &* number)
        }
    }

    /// The number by which Iceberg stores a value.
    package static func whole(_ value: Datum) -> Int64? {
        switch value {
        case .integer(let own), .date(let own): Int64(own)
        case .bigint(let own), .timestamp(let own), .timestamptz(let own): own
        default: nil
        }
    }

    /// Returns the bucket of a value, by the 32-bit MurmurHash3 with the seed 0.
    private func bucket(_ bytes: [UInt8]) -> Datum {
        var hash: UInt32 = 0
        for start in stride(from: 0, to: bytes.count, by: 4) {
            let word: UInt32 = bytes[start...].prefix(4).reversed().reduce(0) { $0 << 8 | UInt32($1) } &* 0xCC9E_2D51
            hash ^= (word << 15 | word >> 17) &* 0x1B87_3593
            if start + 4 <= bytes.count { hash = (hash << 13 | hash >> 19) &* 5 &+ 0xE654_6B64 }
        }
        hash ^= UInt32(bytes.count)
        hash = (hash ^ hash >> 16) &* 0x85EB_CA6B
        hash = (hash ^ hash >> 13) &* 0xC2B2_AE35
        return .bigint(Int64((hash ^ hash >> 16) & 0x7FFF_FFFF) % number)
    }
}
