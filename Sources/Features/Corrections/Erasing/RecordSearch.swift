internal import Actors
internal import Coordination
package import Dataflow
internal import Log
internal import Reading
internal import Session

/// Finds all records in the log that `ERASE FROM` (``Erase``) must remove, such as those about one person. Running the
/// statement's condition over the table is not enough, because the log also has records that no longer count for the
/// table: former versions of rows, refused records, and records that a correction has cancelled (*void* records). A
/// record that cannot be decoded is searched for the condition's texts instead.
///
/// A table's primary key can change, so the search goes through each *period* of one key (``KeyPeriod``). A *tombstone*
/// is a record that deletes the row of a key.
///
/// If the table was copied from another topic, that topic is searched too. Its partition *p* has the number −1 − *p*
/// here.
struct RecordSearch: Sendable {
    let table: TableSchema
    /// The query that returns all of the source's columns, for the rows that meet the condition.
    let plan: QueryPlan

    struct Found {
        var rows: [Int: [Int64]] = [:]
        /// Records that the table has refused for their form, and tombstones.
        var others: [Int: [Int64]] = [:]
        /// The records that could not be decoded, and do not have the condition's texts.
        var undecided: [Int: Set<Int64>] = [:]

        var all: OffsetSet { OffsetSet(joining: [rows, others].map { OffsetSet(offsets: $0) }) }
    }

    /// One record of a key, which is one version of that key's row.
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

    /// Searches the log, and returns the offsets of the records to erase.
    ///
    /// - Parameters:
    ///   - live: the rows of a table with a key that pass the condition. The log may no longer have their records.
    ///   - frontier: the offsets up to which `live` was read. Later records are not erased.
    func run(_ services: CorrectionServices, live: [Delta], below frontier: Frontier?) async throws -> Found {
        var found = Found()
        var deleted: Set<[UInt8]> = []
        for rows in live {
            for (row, place) in rows.places(at: table.columns.count).enumerated() {
                found.rows[place.partition, default: []].append(place.offset)
                deleted.insert(table.key(of: rows, row))
            }
        }
        let periods: [KeyPeriod] = KeyPeriod.all(of: table, below: frontier)
        let present: KeyPeriod = periods[periods.count - 1]
        let keys: Set<[UInt8]> = try await addMatches(in: present, to: &found, services)
        try await addVersions(of: keys.union(deleted), deleted: deleted, in: present, to: &found, services)
        for period in periods.dropLast().reversed() {
            _ = try await addMatches(in: period.read(byColumnsOf: table), to: &found, services)
            try await addVersions(underFormerKey: period, to: &found, services)
        }
        try await addRefused(to: &found, live: live, services, below: frontier)

        found.rows.merge(try await services.erasedElsewhere(table), uniquingKeysWith: +)
        return found
    }

    /// Adds the records that meet the condition, and the refused records that contain its texts. Returns the keys of
    /// the records that meet the condition.
    private func addMatches(in period: KeyPeriod, to found: inout Found, _ services: CorrectionServices) async throws
        -> Set<[UInt8]>
    {
        var keys: Set<[UInt8]> = []
        let column: Int = table.columns.count + 1
        let readsKeyAlone: Bool = conditions.allSatisfy { $0.columns.isSubset(of: table.primaryKey) }
        let read: Set<Int> = conditions.reduce(Set(period.table.primaryKey)) { $0.union($1.columns) }
        try await scan(period, reading: read, services) { batch, partition, record in
            // A tombstone has only its key.
            let rows: Delta = batch.rows.kept { batch.rows.weight(at: $0) > 0 || readsKeyAlone }
            let plain: Delta = Delta(columns: rows.columns, count: rows.count)
            for matches in try QueryRunner.run(plan, scans: [table.id: rows.count > 0 ? [plain] : []]).batches {
                for row in 0..<matches.count {
                    found.rows[partition, default: []].append(Self.number(matches, column, row))
                    if !period.table.primaryKey.isEmpty { keys.insert(table.key(of: matches, row)) }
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
        return keys
    }

    /// Adds the former versions of rows from an earlier period. A change of the key copies all rows into the next
    /// period, so these are the rows whose copies are being erased, and the rows that were found in the period itself.
    /// If the period has no key, the original of a copy is recognised by its values.
    private func addVersions(
        underFormerKey period: KeyPeriod, to found: inout Found, _ services: CorrectionServices
    ) async throws {
        var former: TableSchema = period.table
        if former.primaryKey.isEmpty { former.primaryKey = Array(former.columns.indices) }
        let going: OffsetSet = table.withReplaced(found.all)
        let column: Int = former.columns.count + 1
        var matched: Set<[UInt8]> = []
        var copied: Set<[UInt8]> = []
        try await scan(period.withCopies, reading: Set(former.primaryKey), services) { batch, partition, _ in
            for row in 0..<batch.rows.count {
                let offset: Int64 = Self.number(batch.rows, column, row)
                // A tombstone can be decoded only under the key of its own period.
                if batch.rows.weight(at: row) < 0 { found.undecided[partition]?.remove(offset) }
                guard going.contains(offset, in: partition) else { continue }
                if period.copies.contains(offset, in: partition) {
                    copied.insert(former.key(of: batch.rows, row))
                } else if partition < 0 || period.offsets(in: partition).contains(offset) {
                    matched.insert(former.key(of: batch.rows, row))
                }
            }
        }
        guard period.table.primaryKey.isEmpty else {
            return try await addVersions(of: matched.union(copied), deleted: copied, in: period, to: &found, services)
        }
        guard !copied.isEmpty else { return }
        try await scan(period, reading: nil, services) { batch, partition, _ in
            for row in 0..<batch.rows.count where copied.contains(former.key(of: batch.rows, row)) {
                found.rows[partition, default: []].append(Self.number(batch.rows, column, row))
            }
        }
    }

    /// Adds the records of each key, up to the deletion of the row that was found. If that row had other keys before,
    /// the records under these keys are added too.
    private func addVersions(
        of keys: Set<[UInt8]>, deleted: Set<[UInt8]>, in period: KeyPeriod, to found: inout Found,
        _ services: CorrectionServices
    ) async throws {
        let table: TableSchema = period.table
        let (matched, column): (OffsetSet, Int) = (found.all, table.columns.count + 1)
        // `left` maps the hash of a former key to the append time at which a found row has left that key.
        var (keys, left, followed): (Set<[UInt8]>, [UInt64: Int64], [UInt64: Int64]) = (keys, [:], [:])
        while !keys.isEmpty || !left.isEmpty {
            var versions: [[UInt8]: [Version]] = [:]
            try await scan(period, reading: Set(table.primaryKey), services) { batch, partition, record in
                for row in 0..<batch.rows.count {
                    let key: [UInt8] = table.key(of: batch.rows, row)
                    guard left.isEmpty ? keys.contains(key) : left[PreviousKey.hash(key)] != nil else { continue }
                    let offset: Int64 = Self.number(batch.rows, column, row)
                    versions[key, default: []].append(
                        Version(
                            partition: partition, offset: offset, time: Self.number(batch.rows, column + 1, row),
                            deletes: batch.rows.weight(at: row) < 0, former: PreviousKey.hash(in: record(offset).key)))
                }
            }
            var next: [UInt64: Int64] = [:]
            for (key, given) in versions {
                var all: [Version] = given
                // The records from before the table had this key may lie in other partitions.
                if given.contains(where: { $0.partition != given[0].partition }) {
                    all.sort { ($0.time, $0.offset) < ($1.time, $1.offset) }
                }
                // If the key has a row again after a deletion, that row is another person's, and stays.
                var last: Int? = all.count - 1
                if let time: Int64 = left[PreviousKey.hash(key)] {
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

    /// Adds the refused records that contain a text which occurs only in the rows to be erased.
    private func addRefused(
        to found: inout Found, live: [Delta], _ services: CorrectionServices, below frontier: Frontier?
    )
        async throws
    {
        let own: Set<String> = try await texts(of: found, live: live, services)
        guard !own.isEmpty else { return }
        var suspects: [(partition: Int, offset: Int64, texts: Set<String>)] = []
        try await scanAll(services, below: frontier) { batch, partition, record in
            for offset in (0..<batch.dead.count).map({ Self.number(batch.dead, 1, $0) }) {
                let text: String = Self.text(record(offset)).plainLowercase
                let values: [Substring] = text.split(separator: "\"") + text.split { ",;\t:{}[]".contains($0) }
                let shared: Set<String> = own.intersection(
                    values.map { $0.split(separator: " ").joined(separator: " ") })
                if !shared.isEmpty { suspects.append((partition, offset, shared)) }
            }
        }
        let shared: Set<String> = suspects.reduce(into: []) { $0.formUnion($1.texts) }
        let telling: Set<String> = try await exclusive(shared, to: found, services, below: frontier)
        for (partition, offset, texts) in suspects where !telling.isDisjoint(with: texts) {
            found.others[partition, default: []].append(offset)
            found.undecided[partition]?.remove(offset)
        }
    }

    /// Returns the texts in the rows to be erased, in lower case.
    func texts(of found: Found, live: [Delta], _ services: CorrectionServices) async throws -> Set<String> {
        var texts: Set<String> = Set(live.flatMap(\.texts))
        try await services.forEachRow(of: table.id, at: found.all.inOwnTopic) { texts.formUnion($0.texts) }
        return texts
    }

    /// Returns those of `texts` that occur in no row of the records that stay.
    func exclusive(_ texts: Set<String>, to found: Found, _ services: CorrectionServices, below frontier: Frontier?)
        async throws -> Set<String>
    {
        guard !texts.isEmpty else { return [] }
        let going: OffsetSet = table.withReplaced(found.all)
        let column: Int = table.columns.count + 1
        var own: Set<String> = texts
        try await scanAll(services, below: frontier) { batch, partition, _ in
            own.subtract(batch.rows.kept { !going.contains(Self.number(batch.rows, column, $0), in: partition) }.texts)
        }
        return own
    }

    /// The texts that the condition asks for with `=`, in lower case.
    var namedTexts: Set<String> { Self.namedTexts(in: namingCondition) }

    private static func namedTexts(in condition: Expression) -> Set<String> {
        switch condition {
        case .call(let key, let operands, _) where key.hasPrefix("=("):
            Set(operands.compactMap { if case .literal(.text(let text), _) = $0 { text.lowercased() } else { nil } })
                .subtracting([""])
        case .and(let terms), .or(let terms): terms.reduce(into: []) { $0.formUnion(namedTexts(in: $1)) }
        default: []
        }
    }

    /// Whether every record that meets the condition contains one of the condition's texts. Only then can other topics
    /// be searched, because a number alone identifies nothing in another table.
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

    /// Searches the topic of a dropped table. No schema says how to decode its records, so a record matches if its raw
    /// text contains the condition's field names and texts.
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

    /// Whether the record contains `word` as a whole word. For example, "Ann" is not found in "Anna".
    static func has(word: String, _ record: String) -> Bool {
        record.ranges(of: word).contains { place in
            [record[..<place.lowerBound].last, record[place.upperBound...].first].allSatisfy {
                $0?.isLetter != true && $0?.isNumber != true && $0 != "_"
            }
        }
    }

    private typealias Record = (key: [UInt8]?, value: [UInt8]?)

    /// Passes on the records of all periods, as the table's present columns read them.
    private func scanAll(
        _ services: CorrectionServices, below frontier: Frontier?,
        _ body: (SourceBatch, Int, (Int64) -> Record) throws -> Void
    ) async throws {
        let periods: [KeyPeriod] = KeyPeriod.all(of: table, below: frontier)
        for period in periods.dropLast().map({ $0.read(byColumnsOf: table) }) + periods.suffix(1) {
            try await scan(period, reading: nil, services, body)
        }
    }

    /// Passes on the decoded records of a period with their partition, and a way to get one as it is stored.
    ///
    /// - Parameter columns: only these are decoded, so a record is also found if it is bad in another. nil for all.
    private func scan(
        _ period: KeyPeriod, reading columns: Set<Int>?, _ services: CorrectionServices,
        _ body: (SourceBatch, Int, (Int64) -> Record) throws -> Void
    ) async throws {
        var lenient: TableSchema = period.table.timeless
        if let columns, lenient.format == .json {
            let read: Set<Int> = columns.union(lenient.inputs(of: columns))
            for index in lenient.columns.indices where !read.contains(index) {
                lenient.columns[index] = ColumnSchema(name: "\u{2}\(index)", type: lenient.columns[index].type)
            }
        }
        func decode(_ batch: RecordBatch, _ partition: Int, as number: Int) throws {
            var schema: TableSchema = lenient
            schema.amendments = [Amendment(.retry, admitted: OffsetSet([partition: [batch.firstOffset..<batch.end]]))]
            // The former table had the columns that this one began with.
            if number < 0, schema.lineage?.schemaVersions.isEmpty == false {
                schema.lineage?.schemaVersions[0].ends = [partition: .max]
            }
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
        if let former: String = table.formerTopic, period.start == nil {
            try await services.forEachBatch(ofUnread: former) { try decode($0, $1, as: -1 - $1) }
        }
        try await services.forEachBatch(of: table) { batch, partition in
            guard let own: RecordBatch = batch.slice(period.offsets(in: partition)) else { return }
            try decode(own, partition, as: partition)
        }
    }
}

extension OffsetSet {
    /// The offsets that a ``RecordSearch`` has found in the table's own topic, without those in the topic that the
    /// table was copied from.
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
    /// The texts in these rows, in lower case. Very short texts are left out, because they would be found everywhere.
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
    /// Returns the records that are erased in the archive's files, although this table does not know it. That happens
    /// in a cluster that was restored from a backup, and reads the original cluster's archive. If the original has
    /// erased records since the backup, the restored views still have their rows.
    func erasedElsewhere(_ table: TableSchema) async throws -> [Int: [Int64]] {
        guard table.isArchived else { return [:] }
        let known: OffsetSet = table.erased
        var found: [Int: [Int64]] = [:]
        try await forEachBatch(of: table) { batch, partition in
            for (offset, record) in zip(batch.firstOffset..., batch.records.records)
            where record.key?.withUnsafeBytes(RecordMarker.isErased) == true && !known.contains(offset, in: partition) {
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
