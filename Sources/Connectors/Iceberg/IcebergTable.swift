internal import Dataflow
internal import Lake

/// An Iceberg table: its metadata as it was last loaded from the catalog, and access to its files.
///
/// Sources, sinks and the archive use this type to list the files of a snapshot and to commit new snapshots. Iceberg's
/// files never change, so manifests and delete files are cached once they are read. Only one task at a time may use an
/// instance.
final class IcebergTable {
    let catalog: any IcebergCatalog
    private(set) var store: any FileStore
    var metadata: JSON
    /// The caches of manifest lists, manifests and delete files, by the files' addresses.
    var lists: [String: [IcebergManifest]] = [:]
    var manifests: [String: [IcebergFile]] = [:]
    var deletes: [String: PositionDeletes] = [:]

    struct Draft {
        let schema: JSON
        var partitions: [JSON] = []
        var properties: [String: JSON] = [:]
    }

    /// Loads the table, or creates it from `draft` if it is missing. Returns nil if there is neither a table nor a
    /// draft.
    init?(_ catalog: any IcebergCatalog, creating draft: @autoclosure () throws -> Draft? = nil) async throws {
        var found: JSON? = try await catalog.load()
        if found == nil, let draft: Draft = try draft() { found = try await catalog.create(draft) }
        guard let found else { return nil }
        (self.catalog, metadata, store) = (
            catalog, found, try await catalog.files(at: Self.plain(found["location"].string ?? ""))
        )
    }

    /// An address as a ``FileStore`` spells it.
    static func plain(_ path: String) -> String {
        if path.hasPrefix("file:") { return "/" + path.dropFirst(5).drop { $0 == "/" } }
        return path.hasPrefix("s3a://") || path.hasPrefix("s3n://") ? "s3" + path.dropFirst(3) : path
    }

    func refresh() async throws {
        guard let found: JSON = try await catalog.load(), found["table-uuid"] == metadata["table-uuid"] else {
            throw LakeError(.missing, "the table at \(location) is gone")
        }
        metadata = found
        // The catalog may have given out new credentials for the storage.
        store = try await catalog.files(at: Self.plain(found["location"].string ?? ""))
    }

    /// The table's location, which ends with a slash.
    var location: String { metadata["location"].string.map { $0.hasSuffix("/") ? $0 : $0 + "/" } ?? "" }
    var snapshots: [JSON] { metadata["snapshots"].elements }
    var current: JSON? { snapshot(metadata["current-snapshot-id"].integer) }
    var schema: JSON {
        metadata["schemas"].elements.first { $0["schema-id"] == metadata["current-schema-id"] } ?? metadata["schema"]
    }

    /// The ids for files that have only names. Null if the table has none.
    var nameMapping: JSON {
        get throws {
            guard let text: String = metadata["properties"]["schema.name-mapping.default"].string else { return .null }
            return try LakeError.naming("the name mapping of \(location)") { try JSON(parsing: Array(text.utf8)) }
        }
    }

    func field(_ id: Int) -> JSON {
        ([schema] + metadata["schemas"].elements).lazy.flatMap { $0["fields"].elements }.first {
            $0["id"].integer == id
        } ?? ["id": .int(id)]
    }

    func partitionFields(of file: IcebergFile) -> [JSON] {
        let spec: JSON? = metadata["partition-specs"].elements.first {
            $0["spec-id"].integer == file.partition.spec
        }
        return (spec?["fields"] ?? metadata["partition-spec"]).elements
    }

    func snapshot(_ id: Int?) -> JSON? { snapshots.last { $0["snapshot-id"].integer == id } }

    /// The current snapshot, and those before it that are left.
    var ancestors: [JSON] { ancestors(of: metadata["current-snapshot-id"]) }

    func ancestors(of id: JSON) -> [JSON] {
        var rest: [Int?: JSON] = Dictionary(snapshots.map { ($0["snapshot-id"].integer, $0) }) { $1 }
        var all: [JSON] = []
        while let next: JSON = rest.removeValue(
            forKey: (all.last?["parent-snapshot-id"] ?? id).integer)
        { all.append(next) }
        return all
    }

    func manifests(of snapshot: JSON?) async throws -> [IcebergManifest] {
        guard let snapshot else { return [] }
        guard (1...3).contains(metadata["format-version"].integer ?? 0) else {
            throw LakeError(
                .lasting,
                "\(location) has the format \(metadata["format-version"].sortedText), but only 1 to 3 are read")
        }
        guard let path: String = snapshot["manifest-list"].string else {
            // The first writers named the manifests here, without their partition specs.
            if case .array(let paths) = snapshot["manifests"], metadata["partition-specs"].elements.count <= 1 {
                return paths.map {
                    IcebergManifest.unlisted($0.string ?? "", spec: metadata["default-spec-id"].integer ?? 0)
                }
            }
            throw LakeError(.lasting, "a snapshot of \(location) has no manifest list")
        }
        if lists[path] == nil {
            let bytes: [UInt8] = try await store.read(store.name(of: path), nil)
            lists[path] = try LakeError.naming(path) { try IcebergManifest.list(in: bytes) }
        }
        return lists[path] ?? []
    }

    func files(in manifest: IcebergManifest) async throws -> [IcebergFile] {
        if manifests[manifest.path] == nil {
            let bytes: [UInt8] = try await store.read(store.name(of: manifest.path), nil)
            manifests[manifest.path] = try LakeError.naming(manifest.path) { try manifest.files(in: bytes) }
        }
        return manifests[manifest.path] ?? []
    }

    /// Returns the files of a snapshot, the oldest first.
    func files(of snapshot: JSON?) async throws -> [IcebergFile] {
        var all: [IcebergFile] = []
        for manifest in try await manifests(of: snapshot) { all += try await files(in: manifest) }
        return all.sorted { ($0.sequence, $0.path) < ($1.sequence, $1.path) }
    }

    /// Returns the addresses of all files that these snapshots need.
    func paths(of snapshots: [JSON]) async throws -> Set<String> {
        var all: Set<String> = Set(snapshots.compactMap { $0["manifest-list"].string })
        for snapshot in snapshots {
            for manifest in try await manifests(of: snapshot) where all.insert(manifest.path).inserted {
                all.formUnion(try await files(in: manifest).map(\.path))
            }
        }
        return all
    }

    func forget(allBut paths: Set<String>) {
        lists = lists.filter { paths.contains($0.key) }
        manifests = manifests.filter { paths.contains($0.key) }
        deletes = deletes.filter { paths.contains($0.key) }
    }

    // MARK: Rows

    func footer(of file: IcebergFile) async throws -> ParquetFooter {
        guard file.format == "PARQUET" else {
            throw LakeError(
                .lasting, "\(file.path) is \(file.format), but only Parquet is read; let the table's writer convert it")
        }
        let name: String = try store.name(of: file.path)
        func read(size: Int) async throws -> ParquetFooter {
            var tail: [UInt8] = try await store.read(name, (0..<size).suffix(64 << 10))
            let needed: Int = ParquetFooter.size(endingWith: tail)
            if needed > tail.count, needed < size { tail = try await store.read(name, (0..<size).suffix(needed)) }
            return try LakeError.naming(file.path) {
                try ParquetFooter(FileChunk(offset: size - tail.count, bytes: tail))
            }
        }
        let footer: ParquetFooter
        do { footer = try await read(size: file.bytes) } catch {
            // Some manifests have a wrong size, and other engines do not mind.
            guard let size: Int = try await store.list(name)[name], size != file.bytes else { throw error }
            footer = try await read(size: size)
        }
        guard footer.outline.groups.map(\.rows).reduce(0, +) == file.rows else {
            throw LakeError(.lasting, "\(file.path) does not have the \(file.rows) rows that its manifest says")
        }
        return footer
    }

    /// Passes on each row group with its positions. A field that the file lacks is NULL.
    func forEachGroup(of file: IcebergFile, _ fields: [LakeField], _ body: ([Column], Range<Int>) async throws -> Void)
        async throws
    {
        let footer: ParquetFooter = try await footer(of: file)
        let places: [Int?] = fields.map { footer.place(of: $0.id, named: $0.name) }
        var first: Int = 0
        for (number, group) in footer.outline.groups.enumerated() where group.rows > 0 {
            let chunks: [FileChunk] = try await store.chunks(
                of: store.name(of: file.path), places.compactMap { $0.map { group.chunks[$0] } })
            let columns: [Column] = try LakeError.naming(file.path) {
                try zip(places, fields).map { place, field in
                    try place.map { try footer.column($0, as: field, group: number, chunks) }
                        ?? Column(nulls: group.rows, of: field.type)
                }
            }
            try await body(columns, first..<first + group.rows)
            first += group.rows
        }
    }

    func forEachRows(
        of file: IcebergFile, _ fields: [LakeField], without deleted: PositionDeletes,
        _ body: (Delta) async throws -> Void
    ) async throws {
        guard deleted.positions[file.path]?.count != file.rows else { return }
        try await forEachGroup(of: file, fields) { columns, positions in
            let kept: [Int32] = FileRows.positions(positions, without: deleted.positions[file.path] ?? [])
            try await body(kept.withUnsafeBufferPointer(Delta(columns: columns, count: positions.count).gather))
        }
    }

    /// Reads the position deletes and deletion vectors among these.
    func readDeletes(_ files: [IcebergFile]) async throws {
        for file in files where file.content == .positionDeletes {
            if let (path, range) = file.vector, deletes[file.path]?.positions[path] == nil {
                let bytes: [UInt8] = try await store.read(store.name(of: file.path), range)
                let vector = try LakeError.naming(file.path) { try DeletionVector(bytes, count: file.rows) }
                deletes[file.path, default: PositionDeletes()].positions[path] = vector.positions
            } else if deletes[file.path] == nil {
                var own: PositionDeletes = PositionDeletes()
                try await forEachGroup(of: file, PositionDeletes.fields) { columns, _ in own.add(columns) }
                deletes[file.path] = own
            }
        }
    }

    /// Returns the rows that the delete files among `files` remove from the data files at `paths`.
    func deleted(from paths: Set<String>, by files: [IcebergFile]) async throws -> PositionDeletes {
        try await readDeletes(files)
        var all: PositionDeletes = PositionDeletes()
        for file in files.sorted(by: { $0.rows < $1.rows }) {
            for (path, positions) in deletes[file.path]?.positions ?? [:] where paths.contains(path) {
                all.add(positions, of: path)
            }
        }
        return all
    }
}
