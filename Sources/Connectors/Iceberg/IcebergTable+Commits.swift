internal import Dataflow
internal import Lake
internal import Log

// The writing half of `IcebergTable`, which sinks and the archive use. It stores data and delete files, commits them as
// a new snapshot with its manifests, and expires old snapshots.

extension IcebergTable {
    /// The change that one new snapshot makes to the table.
    struct Change {
        var added: [IcebergFile] = []
        var removed: Set<String> = []
        /// Whether all rows stay as they are.
        var isCompaction: Bool = false
        /// Values that are written into the table's properties and into the snapshot's summary.
        var marks: [String: JSON] = [:]
        /// Fields that somebody else has added to the table. They stay in the schema although nothing is written to
        /// them.
        var foreign: [JSON] = []
        /// Whether the table loses its identifier fields. All its fields then become optional.
        var dropsKey: Bool = false
    }

    /// A manifest with fewer than `least` files is merged into the next snapshot's. No manifest gets more than `most`.
    private static let manifestFiles: (least: Int, most: Int) = (128, 1024)

    /// The prefix of the names of the files that are written for this table: the last 8 digits of the table's UUID. It
    /// is needed because tables can share a folder, such as a renamed table and a new table with its former name.
    private var ownPrefix: String { "\((metadata["table-uuid"].string ?? "").suffix(8).lowercased())-" }

    private var nextSequence: Int { (metadata["last-sequence-number"].integer ?? 0) &+ 1 }

    /// Returns a path for a file of the next snapshot. The name has that snapshot's sequence number, and no other
    /// snapshot ever adds the file. The name is shaped like a UUID, because some stores take no other names.
    private func newPath(in folder: String, _ ending: String) -> String {
        func digits(_ number: Int, _ count: Int) -> Substring {
            String(number & (1 << 48 - 1) | 1 << 48, radix: 16).suffix(count)
        }
        let parts: [Substring] =
            [32, 16, 0].map { digits(nextSequence >> $0, 4) } + [digits(.random(in: 0 ... .max), 12)]
        return "\(location)\(folder)/\(ownPrefix)\(parts.joined(separator: "-")).\(ending)"
    }

    func put(_ writer: ParquetWriter, in partition: IcebergFile.Partition) async throws -> IcebergFile {
        let bytes: [UInt8] = try writer.finish()
        var file: IcebergFile = IcebergFile(
            path: newPath(in: "data", "parquet"), rows: writer.rowCount, bytes: bytes.count)
        file.statistics = writer.statistics
        file.partition = partition
        try await store.write(bytes, as: store.name(of: file.path), isNew: false)
        return file
    }

    func byPartition(_ files: [IcebergFile]) throws -> [IcebergFile.Partition: [IcebergFile]] {
        try Dictionary(grouping: files) { try IcebergPartitions($0.partition.spec, of: self).written($0.partition) }
    }

    /// Whether Dataprism has written a file of this table. Version 0.4 had one prefix for all tables.
    func isOwn(_ path: String) -> Bool {
        [ownPrefix, "da7a9215-"].contains { path.split(separator: "/").last?.hasPrefix($0) == true }
    }

    /// Writes a delete file for `rows`. Returns no file if nothing is deleted.
    func put(_ rows: PositionDeletes, in partition: IcebergFile.Partition) async throws -> [IcebergFile] {
        let paths: [[UInt8]] = rows.positions.keys.map { Array($0.utf8) }.sorted { $0.lexicographicallyPrecedes($1) }
        guard !paths.isEmpty else { return [] }
        let (writer, id): (ParquetWriter, Int) = (
            try ParquetWriter(PositionDeletes.fields), PositionDeletes.fields[0].id
        )
        try rows.write(to: writer)
        var file: IcebergFile = try await put(writer, in: partition)
        file.content = .positionDeletes
        file.statistics.lower[id] = paths.first
        file.statistics.upper[id] = paths.last
        deletes[file.path] = rows
        return [file]
    }

    private func schemaUpdates(to fields: [LakeField], _ change: Change) -> (schema: JSON, updates: [JSON]) {
        let all: [JSON] = metadata["schemas"].elements
        var new: JSON = IcebergSchema.tree(
            fields, id: (all.compactMap { $0["schema-id"].integer }.max() ?? -1) &+ 1, after: schema,
            besides: change.foreign)
        if change.dropsKey { new = IcebergSchema.keyed(new, by: []) }
        if IcebergSchema.isSame(schema, new) { return (schema, []) }
        if let own: JSON = all.last(where: { IcebergSchema.isSame($0, new) }) {
            return (own, [["action": "set-current-schema", "schema-id": own["schema-id"]]])
        }
        return (new, Self.updates(adding: new, after: metadata["last-column-id"].integer ?? 0))
    }

    static func updates(adding schema: JSON, after lastID: Int) -> [JSON] {
        let last: Int = schema["fields"].elements.reduce(lastID) {
            max($0, $1["id"].integer ?? 0, $1["type"]["element-id"].integer ?? 0)
        }
        return [
            ["action": "add-schema", "schema": schema, "last-column-id": .int(last)],
            ["action": "set-current-schema", "schema-id": .int(-1)],
        ]
    }

    func commit(_ change: Change, as fields: [LakeField]) async throws {
        guard metadata["format-version"].integer == 2 else {
            throw LakeError(
                .lasting,
                "the table at \(location) has the format \(metadata["format-version"].sortedText), and only 2 is written; name a new table"
            )
        }
        let (id, sequence): (Int, Int) = (.random(in: 1 ... .max), nextSequence)
        var (schema, updates): (JSON, [JSON]) = schemaUpdates(to: fields, change)
        for own in metadata["partition-specs"].elements.flatMap({ $0["fields"].elements })
        where !updates.isEmpty && !schema["fields"].elements.contains(where: { $0["id"] == own["source-id"] }) {
            throw LakeError(
                .lasting,
                "\(location) is partitioned by \(own["name"].sortedText), whose column would go; keep that column, or name a new table"
            )
        }
        let removed: [IcebergFile] = try await files(of: current).filter { change.removed.contains($0.path) }
        let all: [IcebergManifest] = try await manifests(after: change, snapshot: id, schema)
        let path: String = newPath(in: "metadata", "avro")
        try await store.write(
            IcebergManifest.list(all, snapshot: id, sequence: sequence), as: store.name(of: path), isNew: false)
        lists[path] = all
        var snapshot: JSON = [
            "snapshot-id": .int(id), "sequence-number": .int(sequence), "manifest-list": .string(path),
            "schema-id": schema["schema-id"],
            "timestamp-ms": .int(max(Int(WallClock.microseconds / 1000), metadata["last-updated-ms"].integer ?? 0)),
            "summary": Self.summary(of: change, removing: removed, all.flatMap { manifests[$0.path] ?? [] }),
        ]
        snapshot["parent-snapshot-id"] = current?["snapshot-id"] ?? .null
        updates.append(["action": "add-snapshot", "snapshot": snapshot])
        let branch: [String: JSON] = [
            "action": "set-snapshot-ref", "ref-name": "main", "type": "branch", "snapshot-id": .int(id),
        ]
        updates.append(.dictionary(metadata["refs"]["main"].members.merging(branch) { $1 }))
        if !change.marks.isEmpty { updates.append(["action": "set-properties", "updates": .dictionary(change.marks)]) }
        metadata = try await catalog.commit(updates, on: metadata)
        guard current?["snapshot-id"].integer == id else {
            throw LakeError(.conflict, "another writer has changed the table")
        }
    }

    private static func summary(of change: Change, removing removed: [IcebergFile], _ files: [IcebergFile]) -> JSON {
        let (data, new): ([IcebergFile], [IcebergFile]) = (
            files.filter { $0.content == .data }, change.added.filter { $0.content == .data }
        )
        func rows(_ files: [IcebergFile]) -> Int { files.map(\.rows).reduce(0, +) }
        var counts: [String: Int] = [
            "total-data-files": data.count, "total-delete-files": files.count - data.count, "total-records": rows(data),
            "total-position-deletes": rows(files) - rows(data), "total-equality-deletes": 0,
            "total-files-size": files.map(\.bytes).reduce(0, +),
        ]
        for (own, ofData, ofOthers) in [(change.added, "added", "added"), (removed, "deleted", "removed")] {
            let data: [IcebergFile] = own.filter { $0.content == .data }
            let deletes: [IcebergFile] = own.filter { $0.content != .data }
            counts["\(ofData)-data-files"] = data.count
            counts["\(ofData)-records"] = rows(data)
            counts["\(ofOthers)-delete-files"] = deletes.count
            counts["\(ofOthers)-position-deletes"] = rows(deletes)
            counts["\(ofOthers)-files-size"] = own.map(\.bytes).reduce(0, +)
        }
        var summary: JSON = .dictionary(change.marks.merging(counts.mapValues { .string("\($0)") }) { $1 })
        let onlyAdds: Bool = change.removed.isEmpty && new.count == change.added.count
        summary["operation"] = .string(
            change.isCompaction ? "replace" : onlyAdds ? "append" : new.isEmpty ? "delete" : "overwrite")
        return summary
    }

    private func manifests(after change: Change, snapshot: Int, _ schema: JSON) async throws -> [IcebergManifest] {
        var (all, entries): ([IcebergManifest], [(status: IcebergManifest.Status, file: IcebergFile)]) = ([], [])
        for manifest in try await manifests(of: current) {
            let own: [IcebergFile] = try await files(in: manifest)
            if own.count >= Self.manifestFiles.least, !own.contains(where: { change.removed.contains($0.path) }) {
                all.append(manifest)
            } else {
                entries += own.map { (change.removed.contains($0.path) ? .deleted : .existing, $0) }
            }
        }
        for var file in change.added {
            (file.snapshot, file.sequence, file.fileSequence) = (snapshot, nextSequence, nextSequence)
            entries.append((.added, file))
        }
        for own in Dictionary(grouping: entries, by: { [$0.file.partition.spec, $0.file.content == .data ? 0 : 1] })
            .values
        {
            for first in stride(from: 0, to: own.count, by: Self.manifestFiles.most) {
                let (part, path) = (
                    Array(own[first...].prefix(Self.manifestFiles.most)), newPath(in: "metadata", "avro")
                )
                let (manifest, bytes) = try IcebergManifest.make(
                    part, at: path, snapshot: snapshot, sequence: nextSequence, schema: schema,
                    spec: IcebergPartitions(own[0].file.partition.spec, of: self))
                try await store.write(bytes, as: store.name(of: path), isNew: false)
                manifests[path] = part.filter { $0.status != .deleted }.map(\.file)
                all.append(manifest)
            }
        }
        return all
    }

    /// Returns the newest `count` snapshots, or more if the table's settings ask for more.
    func history(atLeast count: Int) -> [JSON] {
        func setting(_ name: String) -> Int? {
            metadata["refs"]["main"][name].integer
                ?? metadata["properties"]["history.expire." + name].string.flatMap { Int($0) }
        }
        let since: Int = setting("max-snapshot-age-ms").map { Int(WallClock.microseconds / 1000) - max($0, 0) } ?? .max
        let all: [JSON] = ancestors
        return Array(
            all.prefix(
                max(
                    count, setting("min-snapshots-to-keep") ?? 0, all.count { $0["timestamp-ms"].integer ?? 0 >= since }
                )))
    }

    /// Removes the snapshots that are older than `kept`, except those of tags and branches, and deletes the files that
    /// only the removed snapshots needed. Returns the addresses of all files that the remaining snapshots need.
    ///
    /// - Parameter folders: the folders of the table outside of which nothing is deleted.
    ///
    /// - Parameter sweeps: whether it also looks for the files of commits that have failed.
    @discardableResult
    func expire(allBut kept: [JSON], in folders: [String], sweeps: Bool) async throws -> Set<String> {
        let others: [JSON] = metadata["refs"].members.flatMap {
            $0 != "main" && $1["type"] == "branch" ? ancestors(of: $1["snapshot-id"]) : [$1]
        }
        let named: [JSON] = (kept + others).map { $0["snapshot-id"] }
        let mayDelete: Bool = metadata["properties"]["gc.enabled"].string != "false"
        // Newer snapshots stay, because another engine may be about to publish such a snapshot.
        let oldest: Int = kept.last?["sequence-number"].integer ?? 0
        let old: [JSON] = snapshots.filter {
            mayDelete && !named.contains($0["snapshot-id"]) && $0["sequence-number"].integer ?? 0 < oldest
        }
        var unneeded: Set<String> = Set(try await paths(of: old).map(Self.plain))
        if !old.isEmpty {
            metadata = try await catalog.commit(
                [["action": "remove-snapshots", "snapshot-ids": .array(old.map { $0["snapshot-id"] })]], on: metadata)
        }
        let (needed, root): (Set<String>, String) = (try await paths(of: snapshots), Self.plain(location))
        for folder in folders where sweeps && mayDelete {
            let prefix: String = try store.name(of: root + folder + ownPrefix)
            for name in try await store.list(prefix).keys
            where Int(name.dropFirst(prefix.count).split(separator: "-").prefix(3).joined(), radix: 16) ?? .max
                < nextSequence
            {
                unneeded.insert(store.address + name)
            }
        }
        for path in unneeded.subtracting(needed.map(Self.plain))
        where folders.contains(where: { path.hasPrefix(root + $0) }) && isOwn(path) {
            try await store.delete(store.name(of: path))
        }
        forget(allBut: needed)
        return needed
    }
}
