package import Lake

/// Where `--archive` points. Each log has a folder there, and each of its topics one in that.
package protocol ArchiveLocation: Sendable {
    /// The folder of this log. A copy of the log has another one.
    var home: String { get }
    var files: any FileStore { get }

    /// The Iceberg table in a topic's folder. This does no I/O.
    func table(in folder: String) -> any ArchiveTable
}

/// Shows the files of a topic to other engines. Calls come one at a time.
package protocol ArchiveTable: Sendable {
    /// Commits a snapshot with just these files, unless the newest one has them, and expires the snapshots that were replaced
    /// before a time. Returns the names of the files that any snapshot still has.
    ///
    /// - Parameter edition: while it stays the same, so do the rows of each record.
    func show(
        _ segments: [ArchiveSegment], as fields: [LakeField], edition: UInt64, expiringBefore time: Int64,
        statistics: @Sendable (ArchiveSegment) async throws -> FileStatistics
    ) async throws -> Set<String>
}

extension ArchiveSegment {
    /// Its name in the ``ArchiveLocation``.
    package func path(in folder: String) -> String { "\(home)/\(folder)/\(name)" }
}
