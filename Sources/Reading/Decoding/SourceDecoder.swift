/// Turns the raw records of one partition of the log into typed rows of one table. A refused record becomes a *dead
/// letter*, which users can query with the reason. The result for a record depends only on that record and those before
/// it, so reading the log again gives the same rows.
///
/// Each record is checked once, in this order. It must be small enough (``TableSchema/recordBytesMax``), and all
/// columns must decode. Its event time must not be too far ahead of its append time (*skew*), nor too far behind the
/// highest time accepted before (*lateness*, see ``Origins``). Deletions (*tombstones*) pass both time checks, and
/// tables with a primary key accept late records. A record's key may hold control entries (*marks*, ``RecordMarker``).
package final class SourceDecoder {
    package internal(set) var schema: TableSchema
    package let partition: Int
    private let parser: any RecordParser
    private let textParser: TextRecordParser?
    /// For the records that former versions of the table have written, oldest first.
    private var schemaVersions: [SchemaVersionReader]
    private let generated: GeneratedColumns?
    /// Reads present records, if the table has generated columns.
    private let present: SchemaVersionReader?
    private let isLenient: Bool
    private let recordBytesMax: Int
    /// Dead letters say how far ahead a record is. For older tables they do not, so that a replay gives the same ones.
    private let explainsSkew: Bool
    package internal(set) var origins: Origins
    /// nil unless the table has ``TableSchema/timeRules``.
    var history: RuleHistory?
    private let readsMarks: Bool
    /// Only formats that are converted make ``UnchangedColumns``. In the others, such bytes are the sender's.
    private let readsKeptColumns: Bool
    /// The keys with marks in the batch. Pushed records of one origin that follow each other share an entry.
    private var marks: [(records: Range<Int>, key: UnsafeRawBufferPointer)] = []
    /// The records of the batch that have a ``RecordBasis``, in order.
    private var bases: [(record: Int32, offset: Int64)] = []
    /// For each row from the parser, its record's number in the batch.
    var numbers: [Int32] = []
    var tombstones: [Bool] = []
    /// The empty dead letters of the last batch, kept for reuse if that batch refused nothing.
    private var spareLetters: DeadLetters?
    /// How many keys and values lie before the record that was last refused for its time, and their bytes.
    var passed: (lengths: Int, bytes: Int) = (0, 0)

    /// What is read of each of the ``TableSchema/sourceColumns``; nil for all. The rows may lack the rest. It never
    /// changes which records are refused.
    package var needs: [Need]? {
        didSet {
            guard needs != oldValue else { return }
            var built: [Need] = needs ?? schema.columns.map { _ in .whole }
            if let eventTime = schema.eventTime { built[eventTime.column] = .whole }
            for rule in schema.timeRules ?? [] {
                for case let place? in [rule.column?.place, rule.closedColumn?.place] { built[place] = .whole }
            }
            generated?.addNeeds(to: &built)
            if let present { present.build(built) } else { parser.build(built) }
            for schemaVersion in schemaVersions { schemaVersion.build(built) }
        }
    }

    /// False for a reader that begins in the middle of a partition. It must know the late records by other means.
    package var judgesLateness: Bool = true

    /// Whether rows get a last column for ``OperatorKind/records(table:)``.
    package var addsWatermarks: Bool = false
    /// The values of that last column: for the rows from the parser, and for the records with markers by their numbers.
    var watermarks: (rows: [Int64], marks: [Int: Int64]) = ([], [:])

    /// The offset behind ``RecordMarker/loaded``, if the control log has it. A reader may begin behind that mark.
    package var loadedFrom: Int64?

    /// Whether ordinary records take the quick way. Tests compare the two ways.
    package var isQuick: Bool = true
    /// How many records have taken the quick way.
    package private(set) var quickCount: Int = 0

    /// Before the first record: it reads as on a CPU without AVX2. Tests compare that too.
    package func useNarrowVectors() { textParser?.useNarrowVectors() }

    /// The record's copy in a dead letter is cut to this many bytes.
    package static let deadRecordBytesMax = 4096
    /// The most bytes of a record, unless it holds a row of a database.
    package static let recordBytesMax: Int = TableSchema.standardRecordBytesMax

    /// The table's corrections of its history. nil if none concerns a record of this partition.
    package private(set) var amendments: PartitionAmendments?
    /// For each row from the parser, whether it counts at any event time. Empty if none does.
    var admitted: [Bool] = []
    /// The least and the greatest event time that the last batch has accepted. The first is greater if there is none.
    package internal(set) var times: (least: Int64, most: Int64) = (.max, .min)

    /// - Parameters:
    ///   - origins: of the records before the first that it gets.
    ///   - isAmended: whether it gets records with their offsets in the log, so that the table's amendments and its
    ///     former rules for event times count. Otherwise it judges them as the table's definition says.
    package init(
        schema: TableSchema, partition: Int, explainsSkew: Bool = false, origins: Origins = Origins(),
        isAmended: Bool = false
    ) {
        amendments = isAmended ? PartitionAmendments(of: schema, partition: partition) : nil
        history = isAmended ? RuleHistory(of: schema, partition: partition) : nil
        self.origins = origins
        readsMarks = schema.rules.readsMarkers
        let isConverted: Bool =
            schema.formatName != schema.format.rawValue || schema.holdsDatabaseRows
        readsKeptColumns = readsMarks && schema.format == .json && isConverted
        self.schema = schema
        self.partition = partition
        recordBytesMax = schema.recordBytesMax
        isLenient = schema.rules.isLenient
        self.explainsSkew = explainsSkew || isLenient
        generated = GeneratedColumns(schema)
        present = generated.map { _ in SchemaVersionReader(schema.presentSchemaVersion, of: schema, end: .max) }
        parser = present?.parser ?? schema.logForm.parser(for: schema)
        textParser = parser as? TextRecordParser
        schemaVersions = Self.readers(ofSchemaVersionsOf: schema, in: partition)
    }

    private static func readers(ofSchemaVersionsOf schema: TableSchema, in partition: Int) -> [SchemaVersionReader] {
        (schema.lineage?.schemaVersions ?? []).compactMap { schemaVersion in
            schemaVersion.ends?[partition].map { SchemaVersionReader(schemaVersion, of: schema, end: $0) }
        }
    }

    /// Notes where this version of the table began or ceased to serve, after the records decoded so far.
    package func catchUp(withBorders borders: [[Int: Int64]]) {
        givenFields.merge(unknownFieldsOfSchemaVersions, uniquingKeysWith: +)
        schema.catchUp(withBorders: borders)
        schemaVersions = Self.readers(ofSchemaVersionsOf: schema, in: partition)
        countedFieldsOfSchemaVersions = nil
        needs = nil
    }

    /// Fields of records that match no column, and how many records had each.
    package var unknownFields: [String: Int64] {
        let own: [String: Int64] = givenFields.merging(textParser?.unknownFields ?? [:], uniquingKeysWith: +)
        return schemaVersions.isEmpty ? own : own.merging(unknownFieldsOfSchemaVersions, uniquingKeysWith: +)
    }
    private var unknownFieldsOfSchemaVersions: [String: Int64] {
        if let countedFieldsOfSchemaVersions { return countedFieldsOfSchemaVersions }
        let fields: [String: Int64] = schema.unknown(
            among: schemaVersions.reduce(into: [:]) {
                $0.merge($1.textParser?.unknownFields ?? [:], uniquingKeysWith: +)
            })
        countedFieldsOfSchemaVersions = fields
        return fields
    }
    /// A cache, because each epoch asks for these fields. Parsing a record of an old schema version resets it.
    private var countedFieldsOfSchemaVersions: [String: Int64]?
    /// The unknown fields of the records whose values the decoder was given, and so did not parse itself.
    private var givenFields: [String: Int64] = [:]
    private static let givenFieldsMax: Int = 32

    /// Goes on behind records that it has not seen.
    package func resume(with origins: Origins) { self.origins = origins }

    /// Why a record without a value deletes nothing.
    private var noValue: String {
        schema.primaryKey.isEmpty
            ? "the record deletes a row, but the table has no primary key" : "the record has neither key nor value"
    }

    /// A batch whose event times are not judged yet.
    package struct Parsed {
        var columns: [Column]
        let numbers: [Int32]
        fileprivate let tombstones: [Bool]
        fileprivate let hasTombstones: Bool
        fileprivate let keeping: [(row: Int, weight: Int64)]
        fileprivate let truncations: [(index: Int, weight: Int64)]
        fileprivate let markCount: Int
        fileprivate let loadMarks: [LoadMarker]
        fileprivate let dead: DeadLetters
    }

    /// - Parameter values: those of just these records, as the table's present version reads them. Then they are only
    ///   judged.
    package func decode(_ records: RawRecords, values: RecordValues? = nil) -> SourceBatch {
        finish(parse(records, values: values), records)
    }

    /// The second half of ``decode(_:values:)``. Other batches may have been parsed meanwhile.
    package func judge(_ parsed: Parsed, of records: RawRecords) -> SourceBatch {
        numbers = parsed.numbers
        tombstones = parsed.tombstones
        passed = (0, 0)
        _ = findMarks(records)
        return finish(parsed, records)
    }

    /// The first half of ``decode(_:values:)``. It does not depend on earlier records.
    package func parse(_ records: RawRecords, values: RecordValues? = nil) -> Parsed {
        let scratch = DecimalScratch.count
        defer { DecimalScratch.release(to: scratch) }
        let spare: DeadLetters? = spareLetters.take()
        spare?.restart(records)
        let dead: DeadLetters = spare ?? DeadLetters(schema.name, partition, records)
        let schemaVersion: SchemaVersionReader? = schemaVersions.first { records.firstOffset < $0.end }
        if schemaVersion != nil { countedFieldsOfSchemaVersions = nil }
        let parser: any RecordParser = schemaVersion?.parser ?? parser
        let values: RecordValues? = schemaVersion == nil ? values : nil
        if values == nil { parser.begin(appendTime: records.appendTime) }
        numbers.removeAll(keepingCapacity: true)
        tombstones.removeAll(keepingCapacity: true)
        let total = findMarks(records)
        var markCount: Int = 0
        var loadMarks: [LoadMarker] = []
        var truncations: [(index: Int, weight: Int64)] = []
        var keeping: [(row: Int, weight: Int64)] = []
        var position = 0
        var hasTombstones = false
        var index: Int = 0
        passed = (0, 0)
        if let values { take(values, count: records.count) }
        while values == nil {
            let taken: Int = isQuick ? parser.addOrdinary(records, from: index, size: total, position: &position) : 0
            numbers.append(contentsOf: Int32(index)..<Int32(index + taken))
            tombstones.append(contentsOf: repeatElement(false, count: taken))
            index += taken
            quickCount += taken
            guard index < records.count else { break }
            defer { index += 1 }
            let keyLength = Int(records.lengths.load(fromByteOffset: index &* 8, as: Int32.self))
            let valueLength = Int(records.lengths.load(fromByteOffset: index &* 8 &+ 4, as: Int32.self))
            let keyStart = position
            position += max(keyLength, 0)
            let valueStart = position
            position += max(valueLength, 0)
            let key = UnsafeRawBufferPointer(start: records.bytes + keyStart, count: max(keyLength, 0))
            if valueLength < 0, let row: UnsafeRawBufferPointer = Replacement.row(in: key) {
                if amendments?.admits(records.firstOffset + Int64(index)) != true {
                    markCount += 1
                } else if let refused = RefusedRecord(row) {
                    dead.add(index, .malformed, refused.message, refused.text)
                } else if let problem = parser.add(row, readable: row.count + total - valueStart, isTombstone: false) {
                    dead.add(index, .malformed, problem, row)
                } else {
                    numbers.append(Int32(index))
                    tombstones.append(false)
                }
                continue
            }
            if valueLength < 0, readsMarks ? RecordMarker.isMarked(key) : RecordMarker.isErased(key) {
                let weight: Int64? = Self.weight(ofMarks: key)
                if weight != nil, schema.primaryKey.isEmpty {
                    dead.add(index, .malformed, Self.noKeyToTruncate, UnsafeRawBufferPointer(start: nil, count: 0))
                } else {
                    markCount += 1
                    if let weight { truncations.append((index, weight)) }
                    if let mark: RecordMarker = Self.loadMark(in: key) { loadMarks.append((index, mark)) }
                }
                continue
            }
            let isTombstone = valueLength < 0 && !schema.primaryKey.isEmpty && keyLength >= 0
            let start = isTombstone ? keyStart : valueStart
            let record = UnsafeRawBufferPointer(
                start: records.bytes + start, count: max(isTombstone ? keyLength : valueLength, 0))
            guard record.count <= recordBytesMax else {
                dead.add(
                    index, .tooLarge, "the record has \(record.count) bytes; the limit is \(recordBytesMax)",
                    record)
                continue
            }
            if isLenient, record.first == 0, let refused = RefusedRecord(record) {
                dead.add(index, .malformed, refused.message, refused.text)
                // A record that also deletes a row counts as two, so it takes one from the records that do not count.
                if deleteRow(ofRefused: record, key: key, at: index, parser) {
                    hasTombstones = true
                    markCount -= 1
                }
                continue
            }
            let partial: UnchangedColumns? = readsKeptColumns && !isTombstone ? UnchangedColumns(record) : nil
            let row: UnsafeRawBufferPointer = partial?.row ?? record
            let problem =
                valueLength < 0 && !isTombstone
                ? noValue
                : parser.add(row, readable: total - start - (record.count - row.count), isTombstone: isTombstone)
            if let problem {
                let isTooLarge: Bool = !row.isEmpty && (schemaVersion?.textParser ?? textParser)?.wasTooLarge == true
                dead.add(index, isTooLarge ? .tooLarge : .malformed, problem, row)
                if deleteRow(ofRefused: row, key: key, at: index, parser) {
                    hasTombstones = true
                    markCount -= 1
                }
            } else {
                if let partial, !schema.primaryKey.isEmpty {
                    keeping.append((numbers.count, partial.weight(in: schema)))
                }
                numbers.append(Int32(index))
                tombstones.append(isTombstone)
                hasTombstones = hasTombstones || isTombstone
            }
        }
        var columns: [Column] = values?.columns ?? parser.finish()
        if !bases.isEmpty { keeping += weightsOfBases() }
        if values == nil, let reader: SchemaVersionReader = schemaVersion ?? present {
            convert(&columns, &keeping, by: reader, records, dead)
        }
        return Parsed(
            columns: columns, numbers: numbers, tombstones: tombstones, hasTombstones: hasTombstones, keeping: keeping,
            truncations: truncations, markCount: markCount, loadMarks: loadMarks, dead: dead)
    }

    private func finish(_ batch: consuming Parsed, _ records: RawRecords) -> SourceBatch {
        var columns: [Column] = exchange(&batch.columns, with: [])
        let dead = batch.dead
        let keeping = batch.keeping
        let truncations = batch.truncations
        let parsed = numbers.count
        let malformed = records.count - batch.markCount - parsed
        if addsWatermarks { watermarks = (Array(repeating: .min, count: parsed), [:]) }
        (admitted, times) = (amendments?.admitted(numbers, from: records.firstOffset) ?? [], (.max, .min))
        let kept = judge(columns, records, dead)
        if schema.waitsForLoad { followLoad(records, marks: batch.loadMarks, truncations: truncations.map(\.index)) }
        addMetadata(records, &columns)
        if addsWatermarks { columns.append(Column.bigints(watermarks.rows)) }
        var rows = Delta(columns: columns, count: parsed)
        if batch.hasTombstones || !keeping.isEmpty {
            rows.weights = Column(type: .bigint, count: parsed) { (out: UnsafeMutableBufferPointer<Int64>) in
                for row in 0..<parsed { out[row] = tombstones[row] ? -1 : 1 }
                for (row, weight) in keeping { out[row] = weight }
            }
        }
        if let kept { rows = kept.withUnsafeBufferPointer { rows.gather($0) } }
        var (refused, skipped): (Delta, Int) = (dead.finish(), 0)
        if refused.count == 0 { spareLetters = dead }
        if let amendments {
            skipped = rows.count
            (rows, refused) = (amendments.counting(rows, at: schema.columns.count + 1), amendments.told(refused))
            skipped -= rows.count
        }
        return SourceBatch(
            rows: rows, dead: refused, read: records.count - batch.markCount + truncations.count,
            applied: rows.count + truncations.count, late: dead.late, skewed: dead.skewed,
            malformed: malformed + dead.withoutEventTime, skipped: skipped,
            parts: truncations.isEmpty ? nil : parts(of: rows, between: truncations, records))
    }

    private func take(_ values: RecordValues, count: Int) {
        numbers.append(contentsOf: 0..<Int32(count))
        tombstones.append(contentsOf: repeatElement(false, count: count))
        for (name, records) in values.unknownFields
        where givenFields.count < Self.givenFieldsMax || givenFields[name] != nil {
            givenFields[name, default: 0] += records
        }
    }

    /// Makes the parsed rows those of the table, and leaves out those that do not fit.
    private func convert(
        _ columns: inout [Column], _ keeping: inout [(row: Int, weight: Int64)], by schemaVersion: SchemaVersionReader,
        _ records: RawRecords, _ dead: DeadLetters
    ) {
        var failed: [Int: String] = schemaVersion.convert(
            &columns, tombstones: tombstones, appendTime: records.appendTime)
        if let generated { failed.merge(generated.fill(&columns, tombstones: tombstones)) { first, _ in first } }
        guard !failed.isEmpty else { return }
        for (row, message) in failed.sorted(by: { $0.key < $1.key }) { refuse(row, .malformed, message, records, dead) }
        let kept: [Int32] = (0..<Int32(numbers.count)).filter { failed[Int($0)] == nil }
        columns = kept.withUnsafeBufferPointer { rows in columns.map { $0.gather(rows) } }
        keeping = keeping.compactMap { row, weight in kept.firstIndex(of: Int32(row)).map { ($0, weight) } }
        (numbers, tombstones, passed) = (kept.map { numbers[Int($0)] }, kept.map { tombstones[Int($0)] }, (0, 0))
    }

    private static let noKeyToTruncate: String = "the record truncates the table, but the table has no primary key"

    /// nil unless the marks truncate or sweep the table.
    private static func weight(ofMarks key: UnsafeRawBufferPointer) -> Int64? {
        guard key[2] != UInt8(ascii: "t") else { return UpsertWeight.truncation }
        var weight: Int64?
        RecordMarker.forEach(in: key) {
            if case .sweep(let offset) = $0, offset > 0 { weight = UpsertWeight.sweep(below: offset) }
        }
        return weight
    }

    /// The rows, with a batch for each of the records that truncate the table in its place.
    private func parts(of rows: Delta, between truncations: [(index: Int, weight: Int64)], _ records: RawRecords)
        -> [Delta]
    {
        let offsets: [Int64] =
            rows.count == 0 ? [] : rows.columns[schema.columns.count + 1].withValues(as: Int64.self) { Array($0) }
        var parts: [Delta] = []
        var first: Int = 0
        for (index, weight) in truncations + [(records.count, 0)] {
            let end: Int =
                offsets[first..<rows.count].firstIndex { $0 > records.firstOffset + Int64(index) } ?? rows.count
            if end > first {
                parts.append(Array(Int32(first)..<Int32(end)).withUnsafeBufferPointer { rows.gather($0) })
            }
            first = end
            guard index < records.count else { break }
            var columns: [Column] = schema.columns.map { Column(nulls: 1, of: $0.type) }
            numbers = [Int32(index)]
            addMetadata(records, &columns)
            if addsWatermarks { columns.append(Column.bigints([watermarks.marks[index] ?? .min])) }
            var truncation: Delta = Delta(columns: columns, count: 1)
            truncation.weights = Column(type: .bigint, count: 1) { (out: UnsafeMutableBufferPointer<Int64>) in
                out[0] = weight
            }
            parts.append(truncation)
        }
        return parts
    }

    /// The rows of these records once more, with all their values.
    package func wholeRows(_ records: RawRecords, after origins: Origins) -> Delta {
        let again = SourceDecoder(schema: schema, partition: partition, origins: origins)
        again.amendments = amendments
        again.history = history
        return again.decode(records).rows
    }

    /// Sets ``marks``. Returns how many bytes the records have.
    private func findMarks(_ records: RawRecords) -> Int {
        marks.removeAll(keepingCapacity: true)
        bases.removeAll(keepingCapacity: true)
        var (total, keyBytes): (Int, Int) = (0, 0)
        for index in 0..<records.count {
            keyBytes &+= Int(max(records.lengths.load(fromByteOffset: index &* 8, as: Int32.self), 0))
            total &+= Int(max(records.lengths.load(fromByteOffset: index &* 8 &+ 4, as: Int32.self), 0))
        }
        total += keyBytes
        let hasTime: Bool = schema.eventTime != nil || history != nil
        guard hasTime || !schema.primaryKey.isEmpty else { return total }
        var (index, position): (Int, Int) = (0, 0)
        while keyBytes > 0 {
            let length: Int = Int(max(records.lengths.load(fromByteOffset: index &* 8, as: Int32.self), 0))
            let key = UnsafeRawBufferPointer(start: records.bytes + position, count: length)
            if let offset: Int64 = RecordBasis.offset(in: key) {
                if !schema.primaryKey.isEmpty { bases.append((Int32(index), offset)) }
            } else if hasTime, readsMarks ? RecordMarker.isMarked(key) : RecordMarker.isErased(key) {
                if let last = marks.last, last.records.upperBound == index, Self.isSameSender(key, last.key) {
                    marks[marks.count - 1].records = last.records.lowerBound..<index + 1
                } else {
                    marks.append((index..<index + 1, key))
                }
            }
            position += length + Int(max(records.lengths.load(fromByteOffset: index &* 8 &+ 4, as: Int32.self), 0))
            (keyBytes, index) = (keyBytes - length, index + 1)
        }
        return total
    }

    /// The weights of the parsed rows that have a basis.
    private func weightsOfBases() -> [(row: Int, weight: Int64)] {
        var (weights, row): ([(row: Int, weight: Int64)], Int) = ([], 0)
        for (record, offset) in bases {
            while row < numbers.count, numbers[row] < record { row += 1 }
            guard row < numbers.count, numbers[row] == record, !tombstones[row] else { continue }
            weights.append((row, UpsertWeight.derived(from: offset)))
        }
        return weights
    }

    /// Whether both keys are the same ``RecordMarker/only(_:)``.
    package static func isSameSender(_ a: UnsafeRawBufferPointer, _ b: UnsafeRawBufferPointer) -> Bool {
        a.count == 11 && b.count == 11 && a[2] == UInt8(ascii: "o") && b[2] == a[2]
            && a.loadUnaligned(fromByteOffset: 3, as: UInt64.self)
                == b.loadUnaligned(fromByteOffset: 3, as: UInt64.self)
    }

    /// The accepted rows. nil means all.
    private func judge(_ columns: [Column], _ records: RawRecords, _ dead: DeadLetters) -> [Int32]? {
        history?.begin(&origins, at: records.firstOffset)
        var refused: Set<Int32> = []
        if let eventTime: TableSchema.EventTime = ruleTime {
            let times: Column =
                history?.rule.column.map { values(of: $0, columns, records) } ?? columns[eventTime.column]
            forEachRun(of: records, ruleMarks(at: records.appendTime)) {
                judge($0, times, eventTime, records, dead, &refused)
            }
        }
        if let history {
            if history.rule.column != history.rules.own {
                judgeBesideOtherColumn(history, columns, records, dead, &refused)
            }
            if addsWatermarks { planWatermarks(history) }
        }
        guard !refused.isEmpty else { return nil }
        return (0..<Int32(numbers.count)).filter { !refused.contains($0) }
    }

    /// The lateness and the skew for the batch that is being judged. nil if no event time judges it.
    private var ruleTime: TableSchema.EventTime? {
        guard let rule: TimeRule = history?.rule else { return schema.eventTime }
        return rule.column.map {
            TableSchema.EventTime(column: $0.place ?? -1, lateness: rule.lateness, skew: rule.skew)
        }
    }

    /// Which marks count for a column of times, and how far they may bring it.
    struct MarkerScope {
        /// nil for the table's own event time.
        var column: UInt64?
        /// See ``TableSchema/highestTimeMax(at:)``.
        var seenMax: Int64
        /// An erased record with a later time was refused.
        var newest: Int64 = .max
    }

    private func ruleMarks(at appendTime: Int64) -> MarkerScope {
        guard let history else { return MarkerScope(seenMax: schema.highestTimeMax(at: appendTime)) }
        return MarkerScope(
            column: history.markedColumn, seenMax: isLenient && history.rule.skew != nil ? appendTime : .max,
            newest: history.rule.skew.map { Int64(clamping: Int128(appendTime) + Int128($0)) } ?? .max)
    }

    /// Applies the marks of the batch to the origins. `body` gets the rows between them, which are of one origin.
    func forEachRun(of records: RawRecords, _ scope: MarkerScope, _ body: (Range<Int>) -> Void) {
        var (row, record): (Int, Int) = (0, 0)
        func pass(below end: Int, areMarked: Bool) {
            guard end > record else { return }
            if !areMarked { origins.passUnmarked() }
            let last: Int =
                end == records.count ? numbers.count : numbers[row...].firstIndex { $0 >= end } ?? numbers.count
            body(row..<last)
            origins.settle()
            (row, record) = (last, end)
        }
        for mark in marks {
            pass(below: mark.records.lowerBound, areMarked: false)
            if addsWatermarks { watermarks.marks[mark.records.lowerBound] = origins.highest }
            RecordMarker.forEach(in: mark.key) {
                apply($0, at: records.firstOffset + Int64(mark.records.lowerBound), records.appendTime, scope)
            }
            origins.settle()
            pass(below: mark.records.upperBound, areMarked: true)
        }
        pass(below: records.count, areMarked: false)
    }

    private func apply(_ mark: RecordMarker, at offset: Int64, _ appendTime: Int64, _ scope: MarkerScope) {
        func counts(_ column: UInt64) -> Bool { column == scope.column ?? RecordMarker.column(of: schema) }
        switch mark {
        case .reach(let column, let time):
            guard counts(column) else { break }
            origins.apply(.reach(column: column, time: min(time, scope.seenMax)))
        case .truncate, .sweep, .copy: break
        case .hold, .loaded: followHold(mark, at: offset)
        case .erased(let hadMarks): if !hadMarks { origins.passUnmarked() }
        case .passed(let column, let time):
            guard counts(column), time <= scope.newest else { break }
            let seen: Int64 = min(time, scope.seenMax)
            origins.accept(highest: max(origins.highest, seen), least: seen, appendTime: appendTime)
        case .end where !schema.primaryKey.isEmpty: origins.endWithoutOrigins()
        case _ where !schema.primaryKey.isEmpty: break
        case .floor(let column, let time):
            guard counts(column) else { break }
            origins.apply(.floor(column: column, time: min(time, scope.seenMax)))
        default: origins.apply(mark)
        }
    }

    /// Judges rows of one origin.
    private func judge(
        _ rows: Range<Int>, _ times: Column, _ eventTime: TableSchema.EventTime, _ records: RawRecords,
        _ dead: DeadLetters, _ refused: inout Set<Int32>
    ) {
        let takesLate = !schema.primaryKey.isEmpty || !judgesLateness
        var newest = Int64.max
        if let skew = eventTime.skew {
            let (sum, overflow) = records.appendTime.addingReportingOverflow(skew)
            newest = overflow ? .max : sum
        }
        let seenMax: Int64 = ruleMarks(at: records.appendTime).seenMax
        let earliest: Int64 = origins.earliest
        var highest: Int64 = origins.highest
        var least: Int64?
        var (first, last): (Int64, Int64) = self.times
        defer { self.times = (first, last) }
        let (addsWatermarks, admitted): (Bool, [Bool]) = (addsWatermarks, admitted)
        times.withValues(as: Int64.self) { values in
            for row in rows {
                if addsWatermarks { watermarks.rows[row] = highest }
                if tombstones[row] { continue }
                if times.isNull(row) {
                    refuse(row, .malformed, "the event time is null", records, dead)
                    dead.noteWithoutEventTime()
                    refused.insert(Int32(row))
                    continue
                }
                let time = values[row]
                if !admitted.isEmpty, admitted[row] {
                    (first, last) = (min(first, time), max(last, time))
                    continue
                }
                if time > newest {
                    let message =
                        explainsSkew
                        ? SkewMessage.text(time, appendTime: records.appendTime, allowed: eventTime.skew ?? 0)
                        : "the event time is more than the allowed skew ahead of the append time"
                    refuse(row, .skew, message, records, dead)
                    refused.insert(Int32(row))
                    continue
                }
                if !takesLate, time < max(earliest, eventTime.earliest(after: highest)) {
                    refuse(row, .late, origins.lateMessage, records, dead)
                    refused.insert(Int32(row))
                    continue
                }
                (first, last) = (min(first, time), max(last, time))
                let seen: Int64 = min(time, seenMax)
                (highest, least) = (max(highest, seen), min(least ?? .max, seen))
            }
        }
        if let least { origins.accept(highest: highest, least: least, appendTime: records.appendTime) }
    }

    func refuse(
        _ row: Int, _ reason: DeadLetters.Reason, _ message: String, _ records: RawRecords, _ dead: DeadLetters
    ) {
        let index = Int(numbers[row])
        while passed.lengths < 2 * index + 1 {
            passed.bytes += Int(max(records.lengths.load(fromByteOffset: passed.lengths * 4, as: Int32.self), 0))
            passed.lengths += 1
        }
        let length = Int(max(records.lengths.load(fromByteOffset: index * 8 + 4, as: Int32.self), 0))
        dead.add(index, reason, message, UnsafeRawBufferPointer(start: records.bytes + passed.bytes, count: length))
    }

    private func addMetadata(_ records: RawRecords, _ columns: inout [Column]) {
        let count = numbers.count
        columns = Column.list(columns.count + (schema.hasPlaces == true ? 4 : 3), rows: count) { [columns] index in
            switch index - columns.count {
            case ..<0: columns[index]
            case 0:
                Column(type: .integer, count: count) { (out: UnsafeMutableBufferPointer<Int32>) in
                    for row in 0..<count { out[row] = Int32(partition) }
                }
            case 1:
                Column(type: .bigint, count: count) { (out: UnsafeMutableBufferPointer<Int64>) in
                    for row in 0..<count { out[row] = records.firstOffset + Int64(numbers[row]) }
                }
            case 2:
                Column(type: .timestamp, count: count) { (out: UnsafeMutableBufferPointer<Int64>) in
                    for row in 0..<count { out[row] = records.appendTime }
                }
            default:
                Column(type: .integer, count: count) { (out: UnsafeMutableBufferPointer<Int32>) in
                    for row in 0..<count { out[row] = records.places?[Int(numbers[row])] ?? 0 }
                }
            }
        }
    }
}

/// For the archive, which keeps the values of records, so that they are parsed once.
extension SourceDecoder {
    /// From now on, a `jsonb` value may be kept as its text. The value's first byte tells which form it has.
    package func keepDocumentsAsWritten() { if generated == nil { textParser?.keepDocumentsAsWritten() } }

    package func admits(anyOf offsets: Range<Int64>) -> Bool { amendments?.admits(anyOf: offsets) == true }

    /// Judges the rows of valid records with one key, as ``decode(_:)`` would. If it would refuse any, it takes none.
    ///
    /// - Parameters:
    ///   - column: that of the event time.
    ///   - offset: that of the first row.
    package func accept(
        _ rows: Range<Int>, of column: Column?, at offset: Int64, key: UnsafeRawBufferPointer, appendTime: Int64
    ) -> Bool {
        if let history {
            history.begin(&origins, at: offset)
            guard history.rule.column == history.rules.own, history.rule.closedColumn == nil else { return false }
        }
        guard let eventTime: TableSchema.EventTime = ruleTime, let column else { return true }
        guard column.validity == nil || !rows.contains(where: column.isNull) else { return false }
        let before: Origins = origins
        let scope: MarkerScope = ruleMarks(at: appendTime)
        if RecordBasis.offset(in: key) == nil, readsMarks ? RecordMarker.isMarked(key) : RecordMarker.isErased(key) {
            RecordMarker.forEach(in: key) { apply($0, at: offset, appendTime, scope) }
            origins.settle()
        } else {
            origins.passUnmarked()
        }
        let seenMax: Int64 = scope.seenMax
        var (least, most, highest, isLate): (Int64, Int64, Int64, Bool) = (.max, .min, origins.highest, false)
        column.withValues(as: Int64.self) { values in
            for time in UnsafeBufferPointer(rebasing: values[rows]) {
                if time < eventTime.earliest(after: highest) { isLate = true }
                (least, most, highest) = (min(least, time), max(most, time), max(highest, min(time, seenMax)))
            }
        }
        if least < origins.earliest { isLate = true }
        let isAhead: Bool = eventTime.skew.map { Int128(most) > Int128(appendTime) + Int128($0) } == true
        guard !isAhead, !isLate || !schema.primaryKey.isEmpty || !judgesLateness else {
            origins = before
            return false
        }
        origins.accept(highest: highest, least: min(least, seenMax), appendTime: appendTime)
        origins.settle()
        times = (least, most)
        return true
    }

    /// Makes the batch for rows that were already accepted, without those that amendments have made void.
    package func batch(ofAccepted all: Delta) -> SourceBatch {
        let rows: Delta = amendments?.counting(all, at: schema.columns.count + 1) ?? all
        return SourceBatch(
            rows: rows, dead: DeadLetters.none, read: all.count, applied: rows.count, skipped: all.count - rows.count)
    }
}
