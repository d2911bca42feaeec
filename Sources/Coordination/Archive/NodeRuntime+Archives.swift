internal import Actors
internal import Dataflow
internal import Lake
internal import Log

// Lets administrators list and check the archives, which keep the old records of topics as Parquet files.

/// The archive of one topic, as it is listed for administrators.
package struct ArchiveLine: Sendable {
    package let topic: String
    /// The location of the archive's Iceberg table, or nil without `--archive`.
    package let location: String?
    package let files, bytes, rows: Int
    /// After a restore from a backup, how many of the files still lie in the archive folder of the original log.
    package let borrowedFiles: Int
    /// The append time of the newest archived record.
    package let newest: Int64?
    /// How many offsets are only in the archive, and no longer in the log.
    package let moved: Int64
}

extension NodeRuntime {
    package func archiveLines() async throws(CoordinationError) -> [ArchiveLine] {
        guard let log: ArchivedLog = context.archived else { return [] }
        let place: (any ArchiveLocation)? = log.reader?.place
        return try await context.once { () async throws(LogError) in
            var lines: [ArchiveLine] = []
            for (folder, own) in try await log.index.read().all.sorted(by: { $0.key < $1.key }) {
                guard let topic: String = own.head.topic else { continue }
                let all: [ArchiveSegment] = Array(own.segments.values.joined())
                let bounds = try await log.recent.bounds(own.segments.keys.map { TopicPartition(topic, $0) })
                let moved: [Int] = all.map {
                    $0.offsets.clamped(to: 0..<(bounds[TopicPartition(topic, $0.partition)]?.earliest ?? 0)).count
                }
                lines.append(
                    ArchiveLine(
                        topic: topic, location: place.map { "\($0.files.address)\($0.home)/\(folder)" },
                        files: all.count,
                        bytes: all.map(\.bytes).reduce(0, +), rows: all.map(\.rows).reduce(0, +),
                        borrowedFiles: all.count { $0.home != place?.home },
                        newest: all.map(\.newest).max(), moved: Int64(moved.reduce(0, +))))
            }
            return lines
        }
    }

    /// Checks that the archive can be read, by reading at the first offset of each archived file. Returns false if the
    /// node has no archive.
    package func checkArchive() async throws -> Bool {
        guard let log: ArchivedLog = context.archived, log.reader != nil else { return false }
        for own in try await log.index.read().all.values {
            guard let topic: String = own.head.topic else { continue }
            for segment in own.segments.values.joined() {
                _ = try await log.read(
                    TopicPartition(topic, segment.partition), from: segment.offsets.lowerBound, bytesMax: 1)
            }
        }
        return true
    }

    /// Whether this node drives the epochs, and cannot keep the archive up to date.
    package var archiveFails: Bool { context.jobs.lines.contains { $0.kind == Archiver.job && $0.problem != nil } }
}

extension StartCheck {
    /// The topics whose older records may be only in the archive.
    package var archivedTopics: [String] {
        state.orderedTopics.filter { $0.tables.contains(where: \.schema.isArchived) }.map(\.plan.name)
    }
}
