internal import Lake

/// The rows that go and come between two snapshots of a table, whichever kind of deletes its writers use.
final class IcebergDifference {
    /// Rows of one file. Of an equality delete file, they are keys that go.
    struct Part {
        let file: IcebergFile
        let isRemoved: Bool
        /// Whether both snapshots have the file.
        var stays: Bool = false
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
        /// Read when they are first needed.
        var values: [Scope: EqualityDeletes] = [:]
    }

    /// The same snapshots always give the same parts. Those that go come first.
    private(set) var parts: [Part] = []
    private let table: IcebergTable
    /// The old snapshot's, and the new one's.
    private var sides: [Side] = [Side(), Side()]

    /// What an append or a compaction does is known without the snapshot before it.
    static func needsParent(_ snapshot: JSONTree) -> Bool {
        !["append", "replace"].contains(snapshot["summary"]["operation"].string)
    }

    /// - Parameter key: the ids of the fields that tell rows apart, if any do.
    init(from done: Int?, to next: JSONTree?, of table: IcebergTable, key: Set<Int>, deletesMax: Int) async throws {
        self.table = table
        let new: [IcebergFile] = try await table.files(of: next)
        if let next, done != nil, next["parent-snapshot-id"].integer == done, !Self.needsParent(next) {
            let id: Int? = next["summary"]["operation"].string == "append" ? next["snapshot-id"].integer : nil
            parts = new.filter { $0.content == .data && $0.snapshot == id }.map { Part(file: $0, isRemoved: false) }
            return
        }
        let old: [IcebergFile] = try await table.files(of: table.snapshot(done))
        sides = [try await side(old, deletesMax), try await side(new, deletesMax)]
        let paths: [Set<String>] = [Set(old.map(\.path)), Set(new.map(\.path))]
        let newest: Int = old.last { $0.content == .data }?.sequence ?? .max
        // By partition, the data files below a sequence number may have other rows now.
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
    }

    private func partitionFields(of file: IcebergFile) -> [Int] {
        let spec: JSONTree? = table.metadata["partition-specs"].elements.first {
            $0["spec-id"].integer == file.partition.spec
        }
        return (spec?["fields"].elements ?? []).filter { $0["transform"] != "void" }.map {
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

    /// The sorted positions of a part's rows if its file stays, and else of all other rows.
    func positions(of part: Part) async throws -> [Int64] {
        guard part.file.content == .data else { return [] }
        let own: [Int64] = try await deleted(from: part.file, side: part.isRemoved ? 0 : 1)
        guard part.stays else { return own }
        return try await Set(deleted(from: part.file, side: part.isRemoved ? 1 : 0)).subtracting(own).sorted()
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

    /// Passes on the values of some fields, and the position of the first.
    private func forEachGroup(of file: IcebergFile, _ ids: [Int], _ body: ([RowHash], Int) -> Void) async throws {
        let footer: ParquetFooter = try await table.footer(of: file)
        let places: [Int?] = ids.map { id in
            footer.place(
                of: id, named: table.schema["fields"].elements.first { $0["id"].integer == id }?["name"].string ?? "")
        }
        guard file.content == .data || !ids.isEmpty && !places.contains(nil) else {
            throw LakeError(
                .lasting,
                "\(file.path) deletes by the fields \(ids), which are not all whole columns; let the table's writer compact it"
            )
        }
        var first: Int = 0
        for (number, group) in footer.outline.groups.enumerated() where group.rows > 0 {
            try Task.checkCancellation()
            let pieces: [FilePiece] = try await table.store.pieces(
                of: table.store.name(of: file.path), places.compactMap { $0.map { group.chunks[$0] } })
            do { body(try await EqualityDeletes.values(at: places, group: number, of: footer, pieces), first) } catch {
                throw LakeError(LakeError(error).kind, "\(file.path): \(error)")
            }
            first += group.rows
        }
    }
}
