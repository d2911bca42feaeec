internal import Foundation
internal import Lake
internal import Log

/// Provides the current metadata of one Iceberg table, and replaces the metadata atomically. ``FolderCatalog`` does
/// this with files alone, and ``RESTCatalog`` asks a server. Each call returns the current metadata.
protocol IcebergCatalog: AnyObject {
    /// Returns the table's metadata, or nil if there is no such table.
    func load() async throws -> JSON?
    func create(_ draft: IcebergTable.Draft) async throws -> JSON

    /// Commits updates. Throws a `conflict` if the table has changed since `base`. After any error, the commit may have
    /// happened.
    ///
    /// - Parameter updates: the updates, in the form of Iceberg's REST protocol.
    func commit(_ updates: [JSON], on base: JSON) async throws -> JSON

    /// Returns the store in which a table with this location may have files.
    func files(at location: String) async throws -> any FileStore
}

/// The catalog of a table that has no catalog server. The writer that first creates `metadata/vN.metadata.json` has
/// committed version N, as in Iceberg's Hadoop tables.
final class FolderCatalog: IcebergCatalog {
    private let store: any FileStore
    private var known: (version: Int, metadata: JSON)?
    private let writes: Bool

    private static let hint: String = "metadata/version-hint.text"
    /// The number of former versions that are kept for readers that have just found one of them.
    private static let formerMax: Int = 5
    private static let bytesMax: Int = 64 << 20

    init(_ store: any FileStore, writes: Bool) { (self.store, self.writes) = (store, writes) }

    func files(at location: String) -> any FileStore { store }

    private static func name(_ version: Int) -> String { "metadata/v\(version).metadata.json" }

    private static func version(of name: String) -> Int? {
        Int32(name.dropFirst("metadata/v".count).prefix(while: \.isNumber)).map(Int.init)
    }

    /// Finds the newest metadata file among `names`. Other writers may have compressed their files.
    private static func newest(among names: some Sequence<String>) -> (version: Int, name: String)? {
        names.compactMap { own in
            version(of: own).flatMap { name($0) == own.replacing(".gz", with: "") ? ($0, own) : nil }
        }.max { $0 < $1 }
    }

    func load() async throws -> JSON? {
        guard let (version, name) = Self.newest(among: try await store.list("metadata/v").keys) else {
            known = nil
            guard try await store.list("metadata/").keys.contains(where: { $0.hasSuffix(".metadata.json") }) else {
                return nil
            }
            throw LakeError(
                .lasting,
                "the table in \(store.address) belongs to a catalog; set the options \"catalog\" and \"table\"")
        }
        var bytes: [UInt8] = try await store.read(name, nil)
        guard !writes || name == Self.name(version) else {
            throw LakeError(
                .lasting,
                "the table in \(store.address) has compressed metadata, so a sink would not notice its other writers; name another table"
            )
        }
        do throws(InflateError) {
            bytes = try BodyEncoding(firstBytesOf: bytes)?.inflate(bytes, bytesMax: Self.bytesMax) ?? bytes
        } catch {
            throw LakeError(.lasting, "\(store.address)\(name) \(error.message)")
        }
        // A crash may have come between a version and its hint.
        if writes, known?.version != version {
            try await store.write(Array("\(version)".utf8), as: Self.hint, isNew: false)
        }
        known = (version, try LakeError.naming(store.address + name) { try JSON(parsing: bytes) })
        return known?.metadata
    }

    func create(_ draft: IcebergTable.Draft) async throws -> JSON {
        let zero: JSON = .int(0)
        var table: JSON = [
            "format-version": .int(2), "table-uuid": .string(UUID().uuidString.lowercased()),
            "location": .string(String(store.address.dropLast())),
            "last-partition-id": .int(999 + draft.partitions.count), "current-snapshot-id": .int(-1),
            "properties": .dictionary(draft.properties), "snapshots": [],
            "refs": [:],
        ]
        for name in ["last-sequence-number", "default-spec-id", "default-sort-order-id"] { table[name] = zero }
        table["partition-specs"] = [["spec-id": zero, "fields": .array(draft.partitions)]]
        table["sort-orders"] = [["order-id": zero, "fields": []]]
        return try await commit(IcebergTable.updates(adding: draft.schema, after: 0), on: table)
    }

    func commit(_ updates: [JSON], on base: JSON) async throws -> JSON {
        var table: JSON = base
        table["last-updated-ms"] = .int(
            max(Int(WallClock.microseconds / 1000), base["last-updated-ms"].integer ?? 0))
        table["metadata-log"] = []
        for update in updates { Self.apply(update, to: &table) }
        let version: Int = (known?.version ?? 0) + 1
        try await store.write(Array(table.sortedText.utf8), as: Self.name(version), isNew: true)
        // The version's number may have been free only because an old file with that number was cleaned up.
        let names: [String] = Array(try await store.list("metadata/v").keys)
        guard Self.newest(among: names)?.version == version else {
            throw LakeError(.conflict, "another writer has changed the table")
        }
        try await store.write(Array("\(version)".utf8), as: Self.hint, isNew: false)
        known = (version, table)
        for name in names
        where name.hasPrefix(Self.hint + ".") || Self.version(of: name) ?? version < version - Self.formerMax {
            try await store.delete(name)
        }
        return table
    }

    private static func apply(_ update: JSON, to table: inout JSON) {
        switch update["action"].string {
        case "add-schema":
            table["schemas"].elements.append(update["schema"])
            table["last-column-id"] = update["last-column-id"]
        case "set-current-schema":
            table["current-schema-id"] =
                (update["schema-id"].integer == -1 ? table["schemas"].elements.last ?? update : update)["schema-id"]
        case "add-snapshot":
            table["snapshots"].elements.append(update["snapshot"])
            table["last-sequence-number"] = update["snapshot"]["sequence-number"]
        case "set-snapshot-ref":
            let id: JSON = update["snapshot-id"]
            let time: JSON = table["last-updated-ms"]
            table["current-snapshot-id"] = id
            table["refs"]["main"] = .dictionary(update.members.filter { !["action", "ref-name"].contains($0.key) })
            table["snapshot-log"].elements.append(["snapshot-id": id, "timestamp-ms": time])
        case "remove-snapshots":
            for list in ["snapshots", "snapshot-log"] {
                table[list].elements.removeAll { update["snapshot-ids"].elements.contains($0["snapshot-id"]) }
            }
            let used: [JSON] = table["snapshots"].elements.map { $0["schema-id"] } + [table["current-schema-id"]]
            table["schemas"].elements.removeAll { !used.contains($0["schema-id"]) }
        case "set-properties": for (name, value) in update["updates"].members { table["properties"][name] = value }
        default: preconditionFailure("an unknown update: \(update.sortedText)")
        }
    }
}
