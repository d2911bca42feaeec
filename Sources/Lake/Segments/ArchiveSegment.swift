package import Dataflow

/// The *archive* keeps a table's records as Parquet files after the log has deleted them. A *segment* is one such file,
/// with consecutive records of one log partition. This type is the segment's entry in the archive's list of files, and
/// is a stored format. It also builds and parses the file's name.
///
/// The extension of ``TableSchema`` below gives the archive's columns, and the hashes that reveal when a table's
/// definition has changed since a segment was written.
package struct ArchiveSegment: Sendable, Hashable, Codable {
    package let partition: Int
    /// The offsets that the segment covers. Some of them may have no record.
    package let offsets: Range<Int64>
    /// The size and the hash of the file's footer, which holds the hashes of the rest of the file.
    package let footerBytes: Int
    let hash: UInt64
    package let bytes: Int
    /// The archive folder of the log that wrote the segment. A copy of a log has another folder than the original.
    package var home: String = ""
    /// The first and the latest append time.
    package var oldest: Int64 = 0
    package var newest: Int64 = 0
    /// How full it is, in the unit of ``ParquetWriter/fullBytes``. Records that compress well count for more than their
    /// bytes.
    package var load: Int = 0
    /// The number of Parquet rows, which other query engines see.
    package var rows: Int = 0
    /// See ``TableSchema/editions(in:start:)``.
    package var edition: UInt64 = 0
    /// Set if the segment has a truncation of a table with a primary key: the offset below which the truncation has
    /// removed all rows.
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
    /// A hash of the parts of the definition that decide how records are parsed. Two tables with the same form parse
    /// each record into the same values.
    package var form: UInt64 {
        StableJSON.hash(
            columns, primaryKey, hasNullKeys == true, format, formatName, connector, rules, ReadingOptions(options),
            lineage?.fields ?? Lineage.Fields(), lineage?.schemaVersions ?? [])
    }

    /// Returns a function that computes the *edition* of a range of offsets: a hash of everything that decides which
    /// rows those records give, including later corrections. A segment whose stored edition differs is written again.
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
