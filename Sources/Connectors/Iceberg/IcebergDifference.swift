internal import Lake

/// Computes the rows that were removed and added between two snapshots of an Iceberg table, whichever kind of deletes
/// the table's writers use. ``IcebergSource`` appends this difference to the log for each new snapshot.
final class IcebergDifference {
    /// Some rows of one file that are added or removed. For an equality delete file, the rows are keys to remove.
    struct Part {
        let file: IcebergFile
        let isRemoved: Bool
        /// Whether both snapshots have the file.
        var stays: Bool = false
        /// Whether these rows remain in the table, but share their key with a removed row. Iceberg does not keep keys
        /// unique, and the source removes by key, so it must add these rows again.
        var restores: Bool = false
    }

    /// The columns that equality deletes compare, and their partition. nil for all partitions.
    private struct Scope: Hashable {
        let ids: [Int]
        let partition: IcebergFile.Partition?
    }

    /// The delete files of one snapshot.
    private struct Side {
        var byDataFile: [String: Set<String>] = [:]
        var byScope: [Scope: [IcebergFile]] = [:]
        /// The equality deletes, which are read when they are first needed.
        var values: [Scope: EqualityDeletes] = [:]
    }

    /// The parts of the difference, with the removed rows first. The same snapshots always give the same parts.
    private(set) var parts: [Part] = []
    private let table: IcebergTable
    /// The delete files of the old snapshot, and those of the new snapshot.
    private var sides: [Side] = [Side(), Side()]

    private let key: [Int]
    private let deletesMax: Int
    /// The keys that the new snapshot removes and does not add again. nil until they are needed.
    private var lostKeys: Set<RowHash>?

    /// Whether a snapshot is an append or a compaction. Some writers give these labels to other snapshots too, so the
    /// files are checked as well.
    static func keepsAllRows(_ snapshot: JSON, of table: IcebergTable) async throws -> Bool {
        let id: Int? = snapshot["snapshot-id"].integer
        let label: String? = snapshot["summary"]["operation"].string
        guard label == "append" || label == "replace" else { return false }
        guard let parent: JSON = table.snapshot(snapshot["parent-snapshot-id"].integer) else {
            return try await table.manifests(of: snapshot).contains { $0.removesRows(in: id) } == false
                || label == "replace"
        }
        let old: [IcebergFile] = try await table.files(of: parent)
        let new: [IcebergFile] = try await table.files(of: snapshot)
        guard label == "replace" else {
            return Set(new.filter { $0.snapshot != id || $0.content != .data }.map(\.path)) == Set(old.map(\.path))
        }
        let rows: [Int] = [old, new].map { $0.reduce(0) { $0 &+ ($1.content == .data ? $1.rows : 0) } }
        return old.contains { $0.content != .data }
            ? rows[1] <= rows[0] : rows[1] == rows[0] && new.allSatisfy { $0.content == .data }
    }

    /// Lists the parts that lead from the snapshot `done` to `next`. If `done` is nil, all rows of `next` are added.
    ///
    /// - Parameter key: the ids of the fields that tell rows apart, if any do.
    init(from done: Int?, to next: JSON?, of table: IcebergTable, key: Set<Int>, deletesMax: Int) async throws {
        self.table = table
        self.key = key.sorted()
        self.deletesMax = deletesMax
        let new: [IcebergFile] = try await table.files(of: next)
        if let next, done != nil, next["parent-snapshot-id"].integer == done,
            try await Self.keepsAllRows(next, of: table)
        {
            let id: Int? = next["summary"]["operation"].string == "append" ? next["snapshot-id"].integer : nil
            parts = new.filter { $0.content == .data && $0.snapshot == id }.map { Part(file: $0, isRemoved: false) }
            return
        }
        let old: [IcebergFile] = try await table.files(of: table.snapshot(done))
        sides = [try await side(old, deletesMax), try await side(new, deletesMax)]
        let paths: [Set<String>] = [Set(old.map(\.path)), Set(new.map(\.path))]
        let newest: Int = old.last { $0.content == .data }?.sequence ?? .max
        // For each partition, the sequence number below which changed equality deletes may affect data files.
        var changed: [IcebergFile.Partition?: Int] = [:]
        for file in old + new where file.content == .equalityDeletes && !paths.allSatisfy({ $0.contains(file.path) }) {
            // An upsert names its keys, so no data file has to be searched for them.
            if paths[1].contains(file.path), file.sequence > newest, Set(file.equalityIDs) == key,
                key.isSuperset(of: partitionFields(of: file))
            {
                parts.append(Part(file: file, isRemoved: true))
            } else {
                changed.merge([scope(of: file).partition: file.sequence], uniquingKeysWith: max)
            }
        }
        for (side, files) in [old, new].enumerated() {
            for file in files where file.content == .data {
                let stays: Bool = paths[1 - side].contains(file.path)
                if !stays || sides[0].byDataFile[file.path] != sides[1].byDataFile[file.path]
                    || file.sequence < max(changed[nil] ?? .min, changed[file.partition] ?? .min)
                {
                    parts.append(Part(file: file, isRemoved: side == 0, stays: stays))
                }
            }
        }
        let losing: [IcebergFile] = parts.filter { $0.isRemoved && $0.file.content == .data }.map(\.file)
        let types: [Int: JSON] = Dictionary(uniqueKeysWithValues: key.map { ($0, table.field($0)["type"]) })
        for file in new
        where !key.isEmpty && file.content == .data && paths[0].contains(file.path)
            && losing.contains(where: { $0.mayShare(types, with: file) })
        {
            parts.append(Part(file: file, isRemoved: false, stays: true, restores: true))
        }
    }

    private func partitionFields(of file: IcebergFile) -> [Int] {
        table.partitionFields(of: file).filter { $0["transform"] != "void" }.map {
            $0["source-id"].integer ?? -1
        }
    }

    private func scope(of file: IcebergFile) -> Scope {
        Scope(ids: file.equalityIDs, partition: partitionFields(of: file).isEmpty ? nil : file.partition)
    }

    private func side(_ files: [IcebergFile], _ deletesMax: Int) async throws -> Side {
        let deletes: [IcebergFile] = files.filter { $0.content != .data }
        let count: Int = deletes.reduce(0) { min($0 + $1.rows, 1 << 60) }
        guard count <= deletesMax else {
            throw LakeError(
                .lasting,
                "the table's delete files have \(count) rows, and deletes_max is \(deletesMax); raise it if the node has \(count >> 13) MiB to spare"
            )
        }
        try await table.readDeletes(deletes)
        var side: Side = Side()
        for file in deletes {
            if file.content == .equalityDeletes { side.byScope[scope(of: file), default: []].append(file) }
            for path in file.vector.map({ [$0.dataFile] }) ?? table.deletes[file.path]?.positions.map(\.key) ?? [] {
                side.byDataFile[path, default: []].insert(file.path)
            }
        }
        return side
    }

    /// Returns sorted row positions in the part's file: the part's own rows if the file is in both snapshots, and
    /// otherwise the rows to leave out.
    func positions(of part: Part) async throws -> [Int64] {
        guard part.file.content == .data else { return [] }
        guard !part.restores else { return try await restored(in: part.file) }
        let own: [Int64] = try await deleted(from: part.file, side: part.isRemoved ? 0 : 1)
        guard part.stays else { return own }
        return try await Set(deleted(from: part.file, side: part.isRemoved ? 1 : 0)).subtracting(own).sorted()
    }

    private func restored(in file: IcebergFile) async throws -> [Int64] {
        if lostKeys == nil { lostKeys = try await findLostKeys() }
        guard let lostKeys, !lostKeys.isEmpty else { return [] }
        var found: Set<Int64> = []
        try await forEachGroup(of: file, key) { keys, first in
            found.formUnion(keys.indices.filter { lostKeys.contains(keys[$0]) }.map { Int64(first + $0) })
        }
        return found.isEmpty ? [] : try await found.subtracting(deleted(from: file, side: 1)).sorted()
    }

    private func findLostKeys() async throws -> Set<RowHash> {
        var lost: Set<RowHash> = []
        for part in parts where part.file.content == .data && !part.restores {
            let listed: Set<Int64> = Set(try await positions(of: part))
            guard !part.stays || !listed.isEmpty else { continue }
            try await forEachGroup(of: part.file, key) { keys, first in
                let own: [RowHash] = keys.indices.filter { listed.contains(Int64(first + $0)) == part.stays }.map {
                    keys[$0]
                }
                if part.isRemoved { lost.formUnion(own) } else { lost.subtract(own) }
            }
            guard lost.count <= deletesMax else {
                throw LakeError(
                    .lasting,
                    "a snapshot removes \(lost.count) rows or more, and deletes_max is \(deletesMax); raise it")
            }
        }
        return lost
    }

    private func deleted(from file: IcebergFile, side: Int) async throws -> [Int64] {
        var found: [Int64] = (sides[side].byDataFile[file.path] ?? []).flatMap {
            table.deletes[$0]?.positions[file.path] ?? []
        }
        for (scope, deletes) in sides[side].byScope
        where scope.partition ?? file.partition == file.partition && deletes.last?.sequence ?? .min > file.sequence {
            var values: EqualityDeletes = sides[side].values[scope] ?? EqualityDeletes()
            for own in deletes where sides[side].values[scope] == nil {
                try await forEachGroup(of: own, scope.ids) { all, _ in values.add(all, sequence: own.sequence) }
            }
            sides[side].values[scope] = values
            try await forEachGroup(of: file, scope.ids) {
                found += values.positions(among: $0, from: $1, sequence: file.sequence)
            }
        }
        return found.sorted()
    }

    /// Calls `body` for each row group, with the rows' values in the fields `ids`, and the position of its first row.
    private func forEachGroup(of file: IcebergFile, _ ids: [Int], _ body: ([RowHash], Int) -> Void) async throws {
        let footer: ParquetFooter = try await table.footer(of: file)
        let fields: [(place: Int?, value: String)] = try ids.map { id in
            let own = try IcebergProjection(["": table.field(id)], in: file, footer, of: table, prefersFile: true)
            // Values are compared as texts, and other types have several spellings.
            guard
                own.constants.isEmpty || ["boolean", "int", "long", "date", "string"].contains(table.field(id)["type"])
            else {
                throw LakeError(
                    .lasting,
                    "\(file.path) lacks the column \(table.field(id)["name"].sortedText), by which rows are deleted; let the table's writer compact it"
                )
            }
            return (own.names.keys.first, own.constants[""]?.sortedText ?? "null")
        }
        let places: [Int?] = fields.map(\.place)
        guard file.content == .data || !ids.isEmpty && !places.contains(nil) else {
            throw LakeError(
                .lasting,
                "\(file.path) deletes by the fields \(ids), which are not all whole columns; let the table's writer compact it"
            )
        }
        var first: Int = 0
        for (number, group) in footer.outline.groups.enumerated() where group.rows > 0 {
            try Task.checkCancellation()
            let chunks: [FileChunk] = try await table.store.chunks(
                of: table.store.name(of: file.path), places.compactMap { $0.map { group.chunks[$0] } })
            do { body(try await EqualityDeletes.values(of: fields, group: number, of: footer, chunks), first) } catch {
                throw LakeError(LakeError(error).kind, "\(file.path): \(error)")
            }
            first += group.rows
        }
    }
}
