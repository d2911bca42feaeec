package import Lake

// A node that is started with `--archive` moves the old records of its tables out of the event log, into Parquet files
// in a folder or a bucket. These protocols are the interface to that storage, and to the Iceberg tables through which
// other engines can query the same files.

/// The storage that `--archive` points to. Each log has a folder there, with a subfolder for each of its topics.
package protocol ArchiveLocation: Sendable {
    /// The folder of this log. A log that was restored from this log's backup has another folder.
    var home: String { get }
    var files: any FileStore { get }

    /// The Iceberg table in a topic's folder. This does no I/O.
    func table(in folder: String) -> any ArchiveTable
}

/// Publishes the archived files of a topic as an Iceberg table, for other engines to read. Calls come one at a time.
package protocol ArchiveTable: Sendable {
    /// Commits an Iceberg snapshot with just the files of `segments`, unless the newest snapshot has them already, and
    /// expires the snapshots that were replaced before `time`. Returns the names of the files that any snapshot still
    /// has.
    ///
    /// - Parameter edition: changes whenever the same records may give other rows.
    func show(
        _ segments: [ArchiveSegment], as fields: [LakeField], edition: UInt64, expiringBefore time: Int64,
        statistics: @Sendable (ArchiveSegment) async throws -> FileStatistics
    ) async throws -> Set<String>
}

extension ArchiveSegment {
    /// The path of the segment's file in the ``ArchiveLocation``.
    package func path(in folder: String) -> String { "\(home)/\(folder)/\(name)" }
}
