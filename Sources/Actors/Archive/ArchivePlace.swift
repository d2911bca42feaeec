package import Lake

/// Where `--archive` points. Each log has a folder there, and each of its topics one in that.
package protocol ArchivePlace: Sendable {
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
    func show(
        _ stretches: [Stretch], as fields: [LakeField], expiringBefore time: Int64,
        bounds: @Sendable (Stretch) async throws -> [Int: ClosedRange<Int64>]
    ) async throws -> Set<String>
}

extension Stretch {
    /// Its name in the ``ArchivePlace``.
    package func path(in folder: String) -> String { "\(home)/\(folder)/\(name)" }
}
