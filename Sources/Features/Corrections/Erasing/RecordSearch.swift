internal import Actors
internal import Coordination
package import Dataflow
internal import Log
internal import Reading
internal import Session

/// Finds a person's records in the log, whether they count or not: also former versions, and refused or void records.
///
/// Partition *p* of the topic that the table was copied from has the number −1 − *p* here.
struct RecordSearch: Sendable {
    let table: TableSchema
    /// Gives all of the source's columns, for the rows that pass the condition.
    let plan: QueryPlan

    struct Found {
        var rows: [Int: [Int64]] = [:]
        /// Records that the table has refused for their form, and tombstones.
        var others: [Int: [Int64]] = [:]
        /// The records that could not be decoded, and do not have the condition's texts.
        var undecided: [Int: Set<Int64>] = [:]

        var all: OffsetSet { OffsetSet(joining: [rows, others].map { OffsetSet(offsets: $0) }) }
    }

    /// A record of a key.
    private struct Version {
        let partition: Int
        let offset: Int64
        let time: Int64
        let deletes: Bool
        /// The hash of the key that its row had before.
        let former: UInt64?
    }

    private var conditions: [Expression] { plan.filters }

    /// The conditions as equalities and patterns, whose texts can be looked for in a record that cannot be decoded.
    private let namingCondition: Expression

    init(table: TableSchema, plan: QueryPlan) {
        self.table = table
        self.plan = plan
        namingCondition = Expression.and(plan.filters).withListsWrittenOut
    }

    private static func number(_ rows: Delta, _ column: Int, _ row: Int) -> Int64 {
        rows.columns[column].withValues(as: Int64.self) { $0[row] }
    }

    /// - Parameters:
    ///   - live: the rows of a table with a key that pass the condition. The log may no longer have their records.
    ///   - frontier: where these were read. Later records stay.
    func run(_ services: CorrectionServices, live: [Delta], below frontier: Frontier?) async throws -> Found {
        var (found, keys, deleted): (Found, Set<[UInt8]>, Set<[UInt8]>) = (Found(), [], [])
        for rows in live {
            for (row, place) in rows.places(at: table.columns.count).enumerated() {
                found.rows[place.partition, default: []].append(place.offset)
                deleted.insert(table.key(of: rows, row))
            }
        }
        let column: Int = table.columns.count + 1
        let readsKeyAlone: Bool = conditions.allSatisfy { $0.columns.isSubset(of: table.primaryKey) }
        try await scan(services, below: frontier) { batch, partition, record in
            // A tombstone has only its key.
            let rows: Delta = batch.rows.kept { batch.rows.weight(at: $0) > 0 || readsKeyAlone }
            let plain: Delta = Delta(columns: rows.columns, count: rows.count)
            for matches in try QueryRunner.run(plan, scans: [table.id: rows.count > 0 ? [plain] : []]).batches {
                for row in 0..<matches.count {
                    found.rows[partition, default: []].append(Self.number(matches, column, row))
                    if !table.primaryKey.isEmpty { keys.insert(table.key(of: matches, row)) }
                }
            }
            for offset in (0..<batch.dead.count).map({ Self.number(batch.dead, 1, $0) }) {
                if isNamed(in: Self.text(record(offset))) {
                    found.others[partition, default: []].append(offset)
                } else {
                    found.undecided[partition, default: []].insert(offset)
                }
            }
        }
        try await addVersions(of: keys.union(deleted), deleted: deleted, to: &found, services, below: frontier)
        for amendment in (table.amendments ?? []).reversed() {
            try await addVersions(before: amendment, to: &found, services)
        }
        try await addRefused(to: &found, live: live, services, below: frontier)

        found.rows.merge(try await services.erasedElsewhere(table), uniquingKeysWith: +)
        return found
    }

    /// If the amendment has given the table another primary key, adds the records that the copied rows had under the former one.
    private func addVersions(before amendment: Amendment, to found: inout Found, _ services: CorrectionServices)
        async throws
    {
        let aliases: [String: String] = table.lineage?.fields.aliases ?? [:]
        var former: TableSchema = table
        former.primaryKey = (amendment.formerKey ?? []).compactMap { name in
            table.columns.firstIndex { $0.name == aliases[name] ?? name }
        }
        guard let formerKey: [String] = amendment.formerKey, !formerKey.isEmpty else { return }
        var end = Frontier()
        for (partition, ranges) in amendment.void.ranges {
            end[TopicPartition(table.topic, partition)] = ranges.last?.upperBound ?? 0
        }
        guard former.primaryKey.count == formerKey.count else {
            let hasCopies: Bool = found.rows.contains { partition, offsets in
                offsets.contains { amendment.admitted.contains($0, in: partition) }
            }
            var hasEarlierRecords: Bool = false
            if hasCopies { try await scan(services, below: end) { _, _, _ in hasEarlierRecords = true } }
            guard hasEarlierRecords else { return }
            throw SessionError.refusal(
                "the earlier versions of these rows cannot be found, because a column of the table's former key (\(formerKey.joined(separator: ", "))) was dropped",
                hint:
                    "Give the table a retention, so that the records from before its new key are deleted, and erase again."
            )
        }
        let going: OffsetSet = found.all
        var keys: Set<[UInt8]> = []
        let search = RecordSearch(table: former, plan: plan)
        try await search.scan(services, below: nil) { batch, partition, _ in
            for row in 0..<batch.rows.count {
                let offset: Int64 = Self.number(batch.rows, table.columns.count + 1, row)
                guard going.contains(offset, in: partition), amendment.admitted.contains(offset, in: partition) else {
                    continue
                }
                keys.insert(former.key(of: batch.rows, row))
            }
        }
        try await search.addVersions(of: keys, deleted: keys, to: &found, services, below: end)
    }

    /// Adds the records of each key up to the end of the row that was found, and those of that row's former keys.
    private func addVersions(
        of keys: Set<[UInt8]>, deleted: Set<[UInt8]>, to found: inout Found, _ services: CorrectionServices,
        below frontier: Frontier?
    ) async throws {
        let (matched, column): (OffsetSet, Int) = (found.all, table.columns.count + 1)
        // By the hash of a key, the append time at which a row has left it.
        var (keys, left, followed): (Set<[UInt8]>, [UInt64: Int64], [UInt64: Int64]) = (keys, [:], [:])
        while !keys.isEmpty || !left.isEmpty {
            var versions: [[UInt8]: [Version]] = [:]
            try await scan(services, below: frontier) { batch, partition, record in
                for row in 0..<batch.rows.count {
                    let key: [UInt8] = table.key(of: batch.rows, row)
                    guard left.isEmpty ? keys.contains(key) : left[FormerKey.hash(key)] != nil else { continue }
                    let offset: Int64 = Self.number(batch.rows, column, row)
                    versions[key, default: []].append(
                        Version(
                            partition: partition, offset: offset, time: Self.number(batch.rows, column + 1, row),
                            deletes: batch.rows.weight(at: row) < 0, former: FormerKey.hash(in: record(offset).key)))
                }
            }
            var next: [UInt64: Int64] = [:]
            for (key, given) in versions {
                var all: [Version] = given
                // The records from before the table had this key may lie in other partitions.
                if given.contains(where: { $0.partition != given[0].partition }) {
                    all.sort { ($0.time, $0.offset) < ($1.time, $1.offset) }
                }
                // If the key has a row again, that is another person's.
                var last: Int? = all.count - 1
                if let time: Int64 = left[FormerKey.hash(key)] {
                    last = all.lastIndex { $0.deletes && $0.time <= time }
                } else if !deleted.contains(key) {
                    let match: Int? = all.lastIndex { matched.contains($0.offset, in: $0.partition) }
                    last = all[(match ?? all.count)...].firstIndex(where: \.deletes)
                }
                for one in all.prefix(last.map { $0 + 1 } ?? 0) {
                    if one.deletes {
                        found.others[one.partition, default: []].append(one.offset)
                    } else {
                        found.rows[one.partition, default: []].append(one.offset)
                    }
                    guard let former: UInt64 = one.former, one.time > followed[former] ?? .min else { continue }
                    (next[former], followed[former]) = (one.time, one.time)
                }
            }
            (keys, left) = ([], next)
        }
    }

    /// Adds the refused records that have a text which only the rows that go have.
    private func addRefused(
        to found: inout Found, live: [Delta], _ services: CorrectionServices, below frontier: Frontier?
    )
        async throws
    {
        let (going, column): (OffsetSet, Int) = (found.all, table.columns.count + 1)
        var own: Set<String> = Set(live.flatMap(\.texts))
        try await services.forEachRow(of: table.id, at: going.inOwnTopic) { own.formUnion($0.texts) }
        guard !own.isEmpty else { return }
        var suspects: [(partition: Int, offset: Int64, texts: Set<String>)] = []
        try await scan(services, below: frontier, isWhole: true) { batch, partition, record in
            for offset in (0..<batch.dead.count).map({ Self.number(batch.dead, 1, $0) }) {
                let text: String = Self.text(record(offset)).plainLowercase
                let values: [Substring] = text.split(separator: "\"") + text.split { ",;\t:{}[]".contains($0) }
                let shared: Set<String> = own.intersection(
                    values.map { $0.split(separator: " ").joined(separator: " ") })
                if !shared.isEmpty { suspects.append((partition, offset, shared)) }
            }
        }
        guard !suspects.isEmpty else { return }
        try await scan(services, below: frontier, isWhole: true) { batch, partition, _ in
            own.subtract(batch.rows.kept { !going.contains(Self.number(batch.rows, column, $0), in: partition) }.texts)
        }
        for (partition, offset, texts) in suspects where !own.isDisjoint(with: texts) {
            found.others[partition, default: []].append(offset)
            found.undecided[partition]?.remove(offset)
        }
    }

    /// Whether each record that passes has one of the condition's texts. A number alone says nothing in another table.
    var namesText: Bool { Self.namesText(namingCondition) }

    private static func namesText(_ condition: Expression) -> Bool {
        switch condition {
        case .call(let key, let operands, _) where key.hasPrefix("=("):
            operands.contains { if case .literal(.text(let text), _) = $0 { !text.isEmpty } else { false } }
        case .and(let terms): terms.contains(where: namesText)
        case .or(let terms): terms.allSatisfy(namesText)
        default: false
        }
    }

    /// Nothing says how the records of a dropped table are read. Those count that have the condition's fields and texts.
    func run(_ services: CorrectionServices, inUnread topic: String) async throws -> OffsetSet {
        let columns: Set<Int> = conditions.reduce(into: []) { $0.formUnion($1.columns) }
        let fields: [String] = columns.filter { $0 < table.columns.count }.map {
            "\"\(table.columns[$0].name.lowercased())\""
        }
        var found: [Int: [Int64]] = [:]
        try await services.forEachBatch(ofUnread: topic) { batch, partition in
            for (offset, record) in zip(batch.firstOffset..., batch.records.records) {
                let text: String = Self.text(record).plainLowercase
                guard fields.allSatisfy({ text.contains($0) }), isNamed(namingCondition, in: text) == true else {
                    continue
                }
                found[partition, default: []].append(offset)
            }
        }
        return OffsetSet(offsets: found)
    }

    func isNamed(in text: String) -> Bool { isNamed(namingCondition, in: text.plainLowercase) == true }

    private static func text(_ record: Record) -> String {
        String(decoding: record.value ?? record.key ?? [], as: UTF8.self)
    }

    /// Whether a record that cannot be decoded has the texts that the condition names. nil if that names none.
    private func isNamed(_ condition: Expression, in record: String) -> Bool? {
        switch condition {
        // Other texts, such as the name of a JSON field, are in everybody's records.
        case .call(let key, let operands, _) where key.hasPrefix("=(") || key.hasPrefix("~~"):
            for operand in operands {
                switch operand {
                case .literal(.text(let text), _), .literal(.character(let text), _):
                    guard key.hasPrefix("~~") else {
                        return text.isEmpty ? nil : Self.has(word: text.plainLowercase, record)
                    }
                    let core: [Substring] = text.plainLowercase.split(separator: "%")
                    return core.isEmpty ? nil : core.allSatisfy { record.contains($0) }
                case .literal(let value, _):
                    // A number says nothing without the name of its field.
                    let columns: [Int] = operands.compactMap {
                        if case .column(let index, _) = $0, index < table.columns.count { index } else { nil }
                    }
                    guard let column: Int = columns.first, record.contains("{") else { return nil }
                    let bare: String = record.filter { !$0.isWhitespace && $0 != "\"" }
                    let name: String = table.columns[column].name.lowercased().filter { !$0.isWhitespace }
                    guard bare.contains(name + ":") else { return nil }
                    return Self.has(word: "\(name):\(TextFormat.string(value).lowercased())", bare)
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
                $0?.isLetter != true && $0?.isNumber != true && $0 != "_"
            }
        }
    }

    private typealias Record = (key: [UInt8]?, value: [UInt8]?)

    /// Passes on decoded records with their partition, and a way to get one as it is stored.
    ///
    /// - Parameter isWhole: false decodes only the columns that matter. So a record is also found if it is bad in another.
    private func scan(
        _ services: CorrectionServices, below frontier: Frontier?, isWhole: Bool = false,
        _ body: (SourceBatch, Int, (Int64) -> Record) throws -> Void
    ) async throws {
        var lenient: TableSchema = table.timeless
        let read: Set<Int> = conditions.reduce(Set(table.primaryKey)) { $0.union($1.columns) }
        for index in table.columns.indices where table.format == .json && !isWhole && !read.contains(index) {
            lenient.columns[index] = ColumnSchema(name: "\u{2}\(index)", type: table.columns[index].type)
        }
        func decode(_ batch: RecordBatch, _ partition: Int, as number: Int) throws {
            var schema: TableSchema = lenient
            schema.amendments = [Amendment(.retry, admitted: OffsetSet([partition: [batch.firstOffset..<batch.end]]))]
            // The former table had the columns that this one began with.
            if number < 0, schema.lineage?.eras.isEmpty == false { schema.lineage?.eras[0].ends = [partition: .max] }
            let decoder: SourceDecoder = SourceDecoder(schema: schema, partition: partition, isAmended: true)
            var (decoded, records): ([SourceBatch], [Record]) = ([], [])
            batch.records.forEachBatch(from: batch.firstOffset, appendTime: batch.appendTime) {
                decoded.append(decoder.decode($0))
            }
            for part in decoded {
                try body(part, number) { offset in
                    if records.isEmpty { records = batch.records.records }
                    return records[Int(offset - batch.firstOffset)]
                }
            }
        }
        if let former: String = table.formerTopic {
            try await services.forEachBatch(ofUnread: former) { try decode($0, $1, as: -1 - $1) }
        }
        try await services.forEachBatch(of: table) { batch, partition in
            let end: Int64 = frontier?[TopicPartition(table.topic, partition)] ?? .max
            if let own: RecordBatch = batch.slice(0..<end) { try decode(own, partition, as: partition) }
        }
    }
}

extension OffsetSet {
    /// Of what a ``RecordSearch`` has found.
    var inOwnTopic: OffsetSet { OffsetSet(ranges.filter { $0.key >= 0 }) }

    var inFormerTopic: OffsetSet {
        OffsetSet(Dictionary(uniqueKeysWithValues: ranges.filter { $0.key < 0 }.map { (-1 - $0.key, $0.value) }))
    }

    package func subtracting(_ other: OffsetSet) -> OffsetSet {
        OffsetSet(
            offsets: ranges.reduce(into: [:]) { rest, own in
                rest[own.key] = own.value.joined().filter { !other.contains($0, in: own.key) }
            })
    }
}

extension Delta {
    /// The texts in its rows, in lower case. Shorter ones would be found everywhere.
    package var texts: [String] {
        columns.filter { [.text, .jsonb, .json].contains($0.type.element ?? $0.type) }.flatMap { column in
            (0..<count).flatMap { column.datum(at: $0).texts }
        }.filter { $0.utf8.count >= 3 }.map { $0.lowercased() }
    }
}

extension Datum {
    fileprivate var texts: [String] {
        func strings(in json: JSONB) -> [String] {
            switch json.kind {
            case .string: [String(decoding: json.text, as: UTF8.self)]
            case .array, .object: (0..<json.count).flatMap { strings(in: json.value($0)) }
            default: []
            }
        }
        switch self {
        case .null: return []
        case .text(let text): return [text]
        case .array(let elements, _, _): return elements.flatMap(\.texts)
        default:
            let written: [UInt8] = Array(TextFormat.string(self).utf8)
            do {
                return try written.withUnsafeBufferPointer { try JSONBParser.parse($0) }.withUnsafeBufferPointer {
                    strings(in: JSONB($0))
                }
            } catch { return [TextFormat.string(self)] }
        }
    }
}

extension RowService {
    /// A restored log reads its original's files. If that has erased records since, the restored views still have their rows.
    func erasedElsewhere(_ table: TableSchema) async throws -> [Int: [Int64]] {
        guard table.isArchived else { return [:] }
        let known: OffsetSet = table.erased
        var found: [Int: [Int64]] = [:]
        try await forEachBatch(of: table) { batch, partition in
            for (offset, record) in zip(batch.firstOffset..., batch.records.records)
            where record.key?.withUnsafeBytes(RecordMark.isErased) == true && !known.contains(offset, in: partition) {
                found[partition, default: []].append(offset)
            }
        }
        return found
    }
}

extension QueryPlan {
    fileprivate var filters: [Expression] {
        graph.nodes.compactMap { if case .filter(let condition) = $0.kind { condition } else { nil } }
    }
}
