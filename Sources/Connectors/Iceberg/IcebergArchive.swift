package import Actors
package import Lake

/// The archive in a folder or a bucket, with an Iceberg table for each topic.
package struct IcebergArchive: ArchivePlace {
    package var home: String = ""
    package let files: any FileStore

    /// This does no I/O.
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
        /// nil after a failure, which may have left files.
        private var known: IcebergTable?

        private static let snapshotsMax: Int = 100

        init(_ store: any FileStore) { self.store = store }

        func show(
            _ stretches: [Stretch], as fields: [LakeField], expiringBefore time: Int64,
            bounds: @Sendable (Stretch) async throws -> [Int: ClosedRange<Int64>]
        ) async throws -> Set<String> {
            let (table, isNew): (IcebergTable, Bool) = try await open(fields)
            var change: IcebergTable.Change = .init(removed: Set(try await table.files(of: table.current).map(\.path)))
            for stretch in stretches where change.removed.remove(store.address + stretch.name) == nil {
                var file: IcebergFile = IcebergFile(
                    path: store.address + stretch.name, rows: stretch.rows, bytes: stretch.bytes)
                file.set(try await bounds(stretch), of: fields)
                change.added.append(file)
            }
            if !change.added.isEmpty || !change.removed.isEmpty
                || !IcebergSchema.isSame(table.schema, IcebergSchema.tree(fields, id: 0))
            {
                try await table.commit(change, as: fields)
            }
            let all: [JSONTree] = table.ancestors
            let young: Int = all.prefix(Self.snapshotsMax).count { $0["timestamp-ms"].integer ?? 0 >= time / 1000 }
            let needed: Set<String> = try await table.expire(
                allBut: Array(all.prefix(young + 1)), in: ["metadata/"], sweeps: isNew)
            guard time < .max || table.snapshots.count <= 1 else {
                throw LakeError(.lasting, "tags or branches of \(store.address) keep old files; remove them")
            }
            known = table
            return Set(try needed.map(store.name).filter { $0.hasPrefix("data/") })
        }

        /// The metadata has whole addresses. So it is made anew if the archive was moved, as it is if it was damaged.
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
