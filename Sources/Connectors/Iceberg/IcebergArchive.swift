package import Actors
package import Lake

/// Keeps a table's old records as an Iceberg table in a folder or a bucket, so that other engines can query them.
///
/// The *archive* is the long-term copy of the records in Dataprism's log. It consists of *segments*: Parquet files that
/// each hold a range of offsets of one partition. The archive's code writes the segments through ``files``. This type
/// maintains the Iceberg metadata that lists them, with one Iceberg table for each topic (a table's part of the log):
/// it commits added, merged and removed segments, and expires old snapshots.
package struct IcebergArchive: ArchiveLocation {
    package var home: String = ""
    package let files: any FileStore

    package var address: String { files.address }

    /// Parses the archive's address, without any I/O.
    package init(_ address: String, environment: [String: String]) throws(ConnectorError) {
        files =
            address.contains("://")
            ? BucketStore(bucket: S3Bucket(try S3Location(address, environment: environment)))
            : FolderStore(address, in: .all)
    }

    package func table(in folder: String) -> any ArchiveTable {
        Table(InnerStore(outer: files, folder: "\(home)/\(folder)/"))
    }

    private actor Table: ArchiveTable {
        private let store: any FileStore
        /// The table as it was last seen. It is nil after a failure, which may have left files behind.
        private var known: IcebergTable?

        private static let snapshotsMax: Int = 100
        private static let editionName: String = "dataprism.edition"

        init(_ store: any FileStore) { self.store = store }

        func show(
            _ segments: [ArchiveSegment], as fields: [LakeField], edition: UInt64, expiringBefore time: Int64,
            statistics: @Sendable (ArchiveSegment) async throws -> FileStatistics
        ) async throws -> Set<String> {
            let (table, isNew): (IcebergTable, Bool) = try await open(fields)
            var old: [String: IcebergFile] = [:]
            for file in try await table.files(of: table.current) { old[file.path] = file }
            var change = IcebergTable.Change(marks: [Self.editionName: .string("\(edition)")])
            var new: [(segment: ArchiveSegment, file: IcebergFile)] = []
            for segment in segments where old.removeValue(forKey: store.address + segment.name) == nil {
                var file = IcebergFile(path: store.address + segment.name, rows: segment.rows, bytes: segment.bytes)
                file.statistics = try await statistics(segment)
                new.append((segment, file))
            }
            if table.metadata["properties"][Self.editionName] == change.marks[Self.editionName],
                case let merges = merges(of: old.values, into: new), !merges.added.isEmpty
            {
                try await table.commit(merges, as: fields)
                old = old.filter { !merges.removed.contains($0.key) }
                new.removeAll { own in merges.added.contains { $0.path == own.file.path } }
            }
            change.removed = Set(old.keys)
            change.added = new.map(\.file)
            if !change.added.isEmpty || !change.removed.isEmpty
                || !IcebergSchema.isSame(table.schema, IcebergSchema.tree(fields, id: 0))
            {
                try await table.commit(change, as: fields)
            }
            let all: [JSON] = table.ancestors
            let young: Int = all.prefix(Self.snapshotsMax).count { $0["timestamp-ms"].integer ?? 0 >= time / 1000 }
            let needed: Set<String> = try await table.expire(
                allBut: Array(all.prefix(young + 1)), in: ["metadata/"], sweeps: isNew)
            guard time < .max || table.snapshots.count <= 1 else {
                throw LakeError(.lasting, "tags or branches of \(store.address) keep old files; remove them")
            }
            known = table
            return Set(try needed.map(store.name).filter { $0.hasPrefix("data/") })
        }

        /// Returns the part of a change in which new files replace old files with the same records. That part is
        /// committed as a compaction.
        private func merges(
            of old: some Sequence<IcebergFile>, into new: [(segment: ArchiveSegment, file: IcebergFile)]
        )
            -> IcebergTable.Change
        {
            var change = IcebergTable.Change(isCompaction: true)
            let gone: [(segment: ArchiveSegment, file: IcebergFile)] = old.compactMap { file in
                ArchiveSegment(name: String(file.path.dropFirst(store.address.count)), bytes: file.bytes).map {
                    ($0, file)
                }
            }
            for (partition, own) in Dictionary(grouping: gone, by: \.segment.partition) {
                let added: [(segment: ArchiveSegment, file: IcebergFile)] = new.filter { later in
                    later.segment.partition == partition
                        && own.contains { $0.segment.offsets.overlaps(later.segment.offsets) }
                }
                let replaced: [IcebergFile] = own.filter { earlier in
                    added.contains { $0.segment.offsets.contains(earlier.segment.offsets.lowerBound) }
                }.map(\.file)
                guard added.map(\.file.rows).reduce(0, +) == replaced.map(\.rows).reduce(0, +) else { continue }
                change.added += added.map(\.file)
                change.removed.formUnion(replaced.map(\.path))
            }
            return change
        }

        /// Opens or creates the table. Iceberg's metadata has absolute addresses, so it is made anew if the archive was
        /// moved, and also if it was damaged.
        private func open(_ fields: [LakeField]) async throws -> (IcebergTable, isNew: Bool) {
            if let table: IcebergTable = known.take() {
                try await table.refresh()
                return (table, false)
            }
            do {
                if let table = try await IcebergTable(
                    FolderCatalog(store, writes: true), creating: .init(schema: IcebergSchema.tree(fields, id: 0))),
                    table.location == store.address
                {
                    _ = try await table.paths(of: table.snapshots)
                    return (table, true)
                }
            } catch {
                guard [.missing, .lasting].contains(LakeError(error).kind) else { throw error }
            }
            for name in try await store.list("metadata/").keys { try await store.delete(name) }
            throw LakeError(.passing, "the metadata of \(store.address) was damaged or moved, and is made anew")
        }
    }
}
