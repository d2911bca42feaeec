internal import Coordination
internal import Dataflow
internal import Log
internal import Reading

/// Finds a person's records in the log, whether they count or not: also former versions, and refused or void records.
struct RecordSearch: Sendable {
    let table: TableSchema
    /// Gives all of the source's columns, for the rows that pass the condition.
    let plan: QueryPlan

    struct Found {
        var rows: [Int: [Int64]] = [:]
        /// Records that could not be decoded, and tombstones.
        var malformed: [Int: [Int64]] = [:]
        var tombstones: [Int: [Int64]] = [:]
        /// How many records could not be decoded, and do not have the condition's texts.
        var undecided: Int = 0

        var all: OffsetSet { OffsetSet(joining: [rows, malformed, tombstones].map { OffsetSet(offsets: $0) }) }
    }

    private var conditions: [Expression] {
        plan.graph.nodes.compactMap { if case .filter(let condition) = $0.kind { condition } else { nil } }
    }

    func key(of rows: Delta, _ row: Int) -> [UInt8] {
        var text: [UInt8] = []
        RowText.append(table.primaryKey.map { rows.columns[$0] }, row: row, to: &text)
        return text
    }

    private static func offset(_ rows: Delta, _ column: Int, _ row: Int) -> Int64 {
        rows.columns[column].withValues(as: Int64.self) { $0[row] }
    }

    /// - Parameters:
    ///   - deleted: the keys whose rows go. Their records are found up to their last tombstones, like those of rows that
    ///     are gone. In a preview they have none yet.
    ///   - frontier: where these rows were read. A later record is a row that nobody has deleted.
    func run(_ coordinator: Coordinator, deleted: Set<[UInt8]>, below frontier: Frontier?, isPreview: Bool) async throws
        -> Found
    {
        var (found, keys): (Found, Set<[UInt8]>) = (Found(), deleted)
        let column: Int = table.columns.count + 1
        let readsKeyAlone: Bool = conditions.allSatisfy { $0.columns.isSubset(of: table.primaryKey) }
        try await scan(coordinator) { batch, partition in
            let end: Int64 = frontier?[TopicPartition(table.topic, partition)] ?? .max
            let rows: Delta = batch.rows.kept {
                // A tombstone has only its key.
                (batch.rows.weight(at: $0) > 0 || readsKeyAlone) && Self.offset(batch.rows, column, $0) < end
            }
            let plain: Delta = Delta(columns: rows.columns, count: rows.count)
            for matches in try QueryRunner.run(plan, scans: [table.id: rows.count > 0 ? [plain] : []]).batches {
                for row in 0..<matches.count {
                    found.rows[partition, default: []].append(Self.offset(matches, column, row))
                    if !table.primaryKey.isEmpty { keys.insert(key(of: matches, row)) }
                }
            }
            for row in 0..<batch.dead.count {
                guard case .text(let text) = batch.dead.columns[6].datum(at: row) else { continue }
                if isNamed(in: text) {
                    found.malformed[partition, default: []].append(Self.offset(batch.dead, 1, row))
                } else {
                    found.undecided += 1
                }
            }
        }
        guard !keys.isEmpty else { return found }
        var versions: [[UInt8]: [(partition: Int, offset: Int64, deletes: Bool)]] = [:]
        try await scan(coordinator) { batch, partition in
            for row in 0..<batch.rows.count {
                let key: [UInt8] = key(of: batch.rows, row)
                guard keys.contains(key) else { continue }
                versions[key, default: []].append(
                    (partition, Self.offset(batch.rows, column, row), batch.rows.weight(at: row) < 0))
            }
        }
        for (key, whole) in versions {
            // If the key has a row again, that is another person's, unless it goes too.
            guard deleted.contains(key) || whole.last?.deletes == true else { continue }
            let count: Int = isPreview ? whole.count : whole.lastIndex(where: \.deletes).map { $0 + 1 } ?? 0
            let all: ArraySlice<(partition: Int, offset: Int64, deletes: Bool)> = whole.prefix(count)
            for one in all where one.deletes { found.tombstones[one.partition, default: []].append(one.offset) }
            for one in all where !one.deletes { found.rows[one.partition, default: []].append(one.offset) }
        }
        // These must count until the snapshots are replaced.
        let tombstones: OffsetSet = OffsetSet(offsets: found.tombstones)
        found.rows = found.rows.reduce(into: [:]) { rest, own in
            rest[own.key] = own.value.filter { !tombstones.contains($0, in: own.key) }
        }
        return found
    }

    func isNamed(in text: String) -> Bool { Self.isNamed(.and(conditions), in: Self.plain(text)) == true }

    /// A text in lower case, with JSON's escapes resolved.
    private static func plain(_ text: String) -> String {
        var (units, rest): ([UInt16], ArraySlice<UInt16>) = ([], Array(text.utf16)[...])
        while let unit: UInt16 = rest.popFirst() {
            if unit == 0x5C, rest.first == 0x75,
                let code: UInt16 = UInt16(String(decoding: rest.dropFirst().prefix(4), as: UTF16.self), radix: 16)
            {
                units.append(code)
                rest = rest.dropFirst(5)
            } else if unit != 0x5C {
                units.append(unit)
            }
        }
        return String(decoding: units, as: UTF16.self).lowercased()
    }

    /// Whether a record that cannot be decoded has the texts that the condition names. nil if that names none.
    private static func isNamed(_ condition: Expression, in record: String) -> Bool? {
        switch condition {
        // Other texts, such as the name of a JSON field, are in everybody's records.
        case .call(let key, let operands, _) where key.hasPrefix("=(") || key.hasPrefix("~~"):
            for operand in operands {
                switch operand {
                case .literal(.text(let text), _), .literal(.character(let text), _):
                    guard key.hasPrefix("~~") else { return text.isEmpty ? nil : has(word: plain(text), record) }
                    let core: [Substring] = plain(text).split(separator: "%")
                    return core.isEmpty ? nil : core.allSatisfy { record.contains($0) }
                default: continue
                }
            }
            return nil
        case .and(let terms):
            let parts: [Bool] = terms.compactMap { isNamed($0, in: record) }
            return parts.isEmpty ? nil : !parts.contains(false)
        case .or(let terms):
            let parts: [Bool] = terms.compactMap { isNamed($0, in: record) }
            return parts.isEmpty ? nil : parts.contains(true)
        default: return nil
        }
    }

    /// "Ann" is not in "Anna".
    private static func has(word: String, _ record: String) -> Bool {
        record.ranges(of: word).contains { place in
            [record[..<place.lowerBound].last, record[place.upperBound...].first].allSatisfy {
                $0?.isLetter != true && $0?.isNumber != true
            }
        }
    }

    /// Decodes only the columns that matter. So a record is also found if it is bad in another one.
    private func scan(_ coordinator: Coordinator, _ body: (SourceBatch, Int) throws -> Void) async throws {
        var lenient: TableSchema = table
        lenient.eventTime = nil
        let read: Set<Int> = conditions.reduce(Set(table.primaryKey)) { $0.union($1.columns) }
        for index in table.columns.indices where table.format == .json && !read.contains(index) {
            lenient.columns[index] = ColumnSchema(name: "\u{2}\(index)", type: table.columns[index].type)
        }
        try await coordinator.forEachBatch(of: table) { batch, partition in
            lenient.amendments = [Amendment(.retry, admitted: OffsetSet([partition: [batch.firstOffset..<batch.end]]))]
            let decoder: SourceDecoder = SourceDecoder(schema: lenient, partition: partition, isAmended: true)
            var decoded: [SourceBatch] = []
            batch.records.forEachBatch(from: batch.firstOffset, appendTime: batch.appendTime) {
                decoded.append(decoder.decode($0))
            }
            for part in decoded { try body(part, partition) }
        }
    }
}
