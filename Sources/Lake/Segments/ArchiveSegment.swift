package import Dataflow

/// Describes a *segment*: one Parquet file of the archive, with consecutive records of one partition. The archive keeps
/// a table's records after the log has deleted them. This is a stored format.
package struct ArchiveSegment: Sendable, Hashable, Codable {
    package let partition: Int
    /// The offsets that the segment covers. Some of them may have no record.
    package let offsets: Range<Int64>
    /// The size and the hash of its footer, which has the hashes of all else.
    package let footerBytes: Int
    let hash: UInt64
    package let bytes: Int
    /// The folder of the log that has written it.
    package var home: String = ""
    /// The first and the latest append time.
    package var oldest: Int64 = 0
    package var newest: Int64 = 0
    /// How full it is, in the unit of ``ParquetWriter/fullBytes``. Records that compress well count for more than their
    /// bytes.
    package var load: Int = 0
    /// The rows that other engines see.
    package var rows: Int = 0
    /// See ``TableSchema/editions(in:start:)``.
    package var edition: UInt64 = 0
    /// If it has a truncation of a table with a key: the offset below which that has removed all rows.
    package var swept: Int64?

    /// The name of the segment's file, which holds all that a reader needs to know of the segment.
    package var name: String {
        "\(Self.prefix(of: partition))\(offsets.lowerBound)-\(offsets.upperBound)-\(footerBytes)-\(hash).parquet"
    }

    package static func prefix(of partition: Int) -> String { "data/\(partition)-" }
}

extension ArchiveSegment {
    /// Parses the name of a segment's file. Returns nil for the name of any other file.
    package init?(name: String, bytes: Int) {
        let parts: [Substring] = name.split { !$0.isNumber }
        let numbers: [Int] = parts.prefix(4).compactMap { Int($0) }
        guard parts.count == 5, numbers.count == 4, numbers[1] < numbers[2], numbers[3] < bytes,
            let hash = UInt64(parts[4])
        else { return nil }
        self.init(
            partition: numbers[0], offsets: Int64(numbers[1])..<Int64(numbers[2]), footerBytes: numbers[3], hash: hash,
            bytes: bytes)
        guard self.name == name else { return nil }
    }
}

extension TableSchema {
    /// A hash of the parts of the definition that decide how records are parsed. Tables with the same form make the
    /// same values of each record.
    package var form: UInt64 {
        StableJSON.hash(
            columns, primaryKey, hasNullKeys == true, format, formatName, connector, rules, ReadingOptions(options),
            lineage?.fields ?? Lineage.Fields(), lineage?.schemaVersions ?? [])
    }

    /// Returns a hash of all that decides which rows some records give. A segment with another one is written again.
    ///
    /// - Parameter start: where the table's records begin.
    package func editions(in partition: Int, start: Int64) -> (Range<Int64>) -> UInt64 {
        let all: [Amendment] = amendments ?? []
        let sets: [[OffsetSet]] = [all.map(\.void), all.map(\.admitted), all.filter { $0.kind == .erase }.map(\.void)]
        let ranges: [[Range<Int64>]] = sets.map { OffsetSet(joining: $0).ranges[partition] ?? [] }
        let rules: [TimeRule] = allTimeRules
        let firstTime: EventTime? = rules[0].column.map {
            EventTime(column: $0.place ?? -1, lateness: rules[0].lateness, skew: rules[0].skew)
        }
        let first: UInt64 = StableJSON.hash(form, [firstTime], start)
        return { offsets in
            // A rule changes nothing about the records before its start.
            let laterStarts: [Int64] = rules.dropFirst().map { $0.starts[partition] ?? 0 }.filter {
                $0 < offsets.upperBound
            }
            let plain: UInt64 = laterStarts.isEmpty ? first : StableJSON.hash(first, laterStarts)
            let own: [[Range<Int64>]] = ranges.map { $0.overlapping(offsets).map { $0.clamped(to: offsets) } }
            return own.allSatisfy(\.isEmpty) ? plain : StableJSON.hash(plain, own)
        }
    }

    /// The columns that other engines see in the archive. Iceberg reserves the names `_partition` and `_deleted`.
    package var archivedColumns: [ColumnSchema] {
        let added: [(String, DataType)] = [
            ("_log_partition", .integer), ("_log_offset", .bigint), ("_append_time", .timestamp),
            ("_is_deletion", .boolean),
        ]
        return columns
            + added.dropLast(primaryKey.isEmpty ? 1 : 0).map { wanted, type in
                var name: String = wanted
                while columns.contains(where: { $0.name == name }) { name += "_" }
                return ColumnSchema(name: name, type: type)
            }
    }
}
