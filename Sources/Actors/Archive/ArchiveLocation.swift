package import Lake

/// The storage that `--archive` points to. Each log has a folder there, with a subfolder for each of its topics.
package protocol ArchiveLocation: Sendable {
    /// The folder of this log. A copy of the log has another one.
    var home: String { get }
    var files: any FileStore { get }

    /// The Iceberg table in a topic's folder. This does no I/O.
    func table(in folder: String) -> any ArchiveTable
}

/// Publishes the archived files of a topic as an Iceberg table, for other engines to read. Calls come one at a time.
package protocol ArchiveTable: Sendable {
    /// Commits a snapshot with just these files, unless the newest one has them, and expires the snapshots that were
    /// replaced before a time. Returns the names of the files that any snapshot still has.
    ///
    /// - Parameter edition: while it stays the same, so do the rows of each record.
    func show(
        _ segments: [ArchiveSegment], as fields: [LakeField], edition: UInt64, expiringBefore time: Int64,
        statistics: @Sendable (ArchiveSegment) async throws -> FileStatistics
    ) async throws -> Set<String>
}

extension ArchiveSegment {
    /// The path of the segment's file in the ``ArchiveLocation``.
    package func path(in folder: String) -> String { "\(home)/\(folder)/\(name)" }
}
