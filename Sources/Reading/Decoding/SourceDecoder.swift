/// Decodes and judges the records of one partition for one table. The result for a record depends only on the records
/// before it.
///
/// Each record is judged once, in this order. Is it small enough (``recordBytesMax``)? Do all declared columns decode?
/// Is its event time within the allowed skew of its append time? Is it within the allowed lateness of the highest event
/// time accepted before in this partition? Only accepted records raise that highest time. Refused records become dead
/// letters. Tombstones are never too early or late, and upsert tables accept late records.
package final class SourceDecoder {
    package let schema: TableSchema
    private let partition: Int
    private let parser: any RecordParser
    private let isLenient: Bool
    /// Dead letters say how far ahead a record is. For older tables they do not, so that a replay gives the same ones.
    private let explainsSkew: Bool
    /// The highest event time accepted so far, in microseconds since 1970.
    package private(set) var highestEventTime: Int64?
    /// For each row from the parser, its record's number in the batch.
    private var numbers: [Int32] = []
    private var tombstones: [Bool] = []
    /// How many keys and values lie before the record that was last refused for its time, and their bytes.
    private var passed: (lengths: Int, bytes: Int) = (0, 0)
    /// The highest event time before the last batch.
    private var highestBefore: Int64?

    /// What is read of each of the ``TableSchema/sourceColumns``; nil for all. The rows may lack the rest. It never
    /// changes which records are refused.
    package var needs: [Need]? {
        didSet {
            guard needs != oldValue else { return }
            var built: [Need] = needs ?? schema.columns.map { _ in .whole }
            if let eventTime = schema.eventTime { built[eventTime.column] = .whole }
            parser.build(built)
        }
    }

    /// Whether ordinary records take the quick way. Tests compare the two ways.
    package var isQuick: Bool = true
    /// How many records have taken it.
    package private(set) var quickCount: Int = 0

    /// The record's copy in a dead letter is cut to this many bytes.
    package static let deadRecordBytesMax = 4096
    /// The most bytes of a record.
    package static let recordBytesMax = 1 << 20

    /// - Parameter highestEventTime: of the records before the first that it gets.
    package init(schema: TableSchema, partition: Int, explainsSkew: Bool = false, highestEventTime: Int64? = nil) {
        self.highestEventTime = highestEventTime
        self.schema = schema
        self.partition = partition
        isLenient = schema.rules >= ReadingRules.lenient
        self.explainsSkew = explainsSkew || isLenient
        parser = schema.logForm.parser(for: schema)
    }

    /// Fields of records that match no column, and how many records had each.
    package var unknownFields: [String: Int64] { (parser as? TextRecordParser)?.unknownFields ?? [:] }

    /// Why a record without a value deletes nothing.
    private var noValue: String {
        schema.primaryKey.isEmpty
            ? "the record deletes a row, but the table has no primary key" : "the record has neither key nor value"
    }

    package func decode(_ records: RawRecords) -> SourceBatch {
        let scratch = DecimalScratch.count
        defer { DecimalScratch.release(to: scratch) }
        let dead = DeadLetters(schema.name, partition, records)
        parser.begin(appendTime: records.appendTime)
        numbers.removeAll(keepingCapacity: true)
        tombstones.removeAll(keepingCapacity: true)
        let total = Self.byteCount(records)
        var position = 0
        var hasTombstones = false
        var index: Int = 0
        (highestBefore, passed) = (highestEventTime, (0, 0))
        while true {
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
            let isTombstone = valueLength < 0 && !schema.primaryKey.isEmpty && keyLength >= 0
            let start = isTombstone ? keyStart : valueStart
            let record = UnsafeRawBufferPointer(
                start: records.bytes + start, count: max(isTombstone ? keyLength : valueLength, 0))
            guard record.count <= Self.recordBytesMax else {
                dead.add(
                    index, .tooLarge, "the record has \(record.count) bytes; the limit is \(Self.recordBytesMax)",
                    record)
                continue
            }
            if isLenient, record.first == 0, let refused = RefusedRecord(record) {
                dead.add(index, .malformed, refused.message, refused.text)
                continue
            }
            let problem =
                valueLength < 0 && !isTombstone
                ? noValue : parser.add(record, readable: total - start, isTombstone: isTombstone)
            if let problem {
                dead.add(index, .malformed, problem, record)
            } else {
                numbers.append(Int32(index))
                tombstones.append(isTombstone)
                hasTombstones = hasTombstones || isTombstone
            }
        }
        var columns = parser.finish()
        let parsed = numbers.count
        let malformed = records.count - parsed
        let kept = judge(columns, records, dead)
        addMetadata(records, &columns)
        var rows = Delta(columns: columns, count: parsed)
        if hasTombstones {
            rows.weights = Column(type: .bigint, count: parsed) { (out: UnsafeMutableBufferPointer<Int64>) in
                for row in 0..<parsed { out[row] = tombstones[row] ? -1 : 1 }
            }
        }
        if let kept { rows = kept.withUnsafeBufferPointer { rows.gather($0) } }
        return SourceBatch(
            rows: rows, dead: dead.finish(), read: records.count, applied: rows.count, late: dead.late,
            skewed: dead.skewed,
            malformed: malformed + dead.withoutEventTime, skipped: 0)
    }

    /// The rows that the last ``decode(_:)`` gave for these records once more, with all their values.
    package func wholeRows(_ records: RawRecords) -> Delta {
        SourceDecoder(schema: schema, partition: partition, highestEventTime: highestBefore).decode(records).rows
    }

    private static func byteCount(_ records: RawRecords) -> Int {
        var total = 0
        for index in 0..<2 * records.count {
            total += Int(max(records.lengths.load(fromByteOffset: index &* 4, as: Int32.self), 0))
        }
        return total
    }

    /// The accepted rows. nil means all.
    private func judge(_ columns: [Column], _ records: RawRecords, _ dead: DeadLetters) -> [Int32]? {
        guard let eventTime = schema.eventTime else { return nil }
        let times = columns[eventTime.column]
        let isUpsert = !schema.primaryKey.isEmpty
        var newest = Int64.max
        if let skew = eventTime.skew {
            let (sum, overflow) = records.appendTime.addingReportingOverflow(skew)
            newest = overflow ? .max : sum
        }
        var highest = highestEventTime ?? .min
        var refused: Set<Int32> = []
        times.withValues(as: Int64.self) { values in
            for row in 0..<times.count {
                if tombstones[row] { continue }
                if times.isNull(row) {
                    refuse(row, .malformed, "the event time is null", records, dead)
                    dead.noteWithoutEventTime()
                    refused.insert(Int32(row))
                    continue
                }
                let time = values[row]
                if time > newest {
                    let message =
                        explainsSkew
                        ? SkewMessage.text(time, appendTime: records.appendTime, allowed: eventTime.skew ?? 0)
                        : "the event time is more than the allowed skew ahead of the append time"
                    refuse(row, .skew, message, records, dead)
                    refused.insert(Int32(row))
                    continue
                }
                let (limit, overflow) = highest.subtractingReportingOverflow(eventTime.lateness)
                if !isUpsert, !overflow, time < limit {
                    refuse(
                        row, .late, "the event time is more than the allowed lateness behind its partition", records,
                        dead)
                    refused.insert(Int32(row))
                    continue
                }
                // An event that is ahead must not make correct events late.
                let seen = isLenient && eventTime.skew != nil ? min(time, records.appendTime) : time
                if seen > highest { highest = seen }
            }
        }
        if highest != .min { highestEventTime = highest }
        guard !refused.isEmpty else { return nil }
        return (0..<Int32(times.count)).filter { !refused.contains($0) }
    }

    private func refuse(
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
        columns.append(
            Column(type: .integer, count: count) { (out: UnsafeMutableBufferPointer<Int32>) in
                for row in 0..<count { out[row] = Int32(partition) }
            })
        columns.append(
            Column(type: .bigint, count: count) { (out: UnsafeMutableBufferPointer<Int64>) in
                for row in 0..<count { out[row] = records.firstOffset + Int64(numbers[row]) }
            })
        columns.append(
            Column(type: .timestamp, count: count) { (out: UnsafeMutableBufferPointer<Int64>) in
                for row in 0..<count { out[row] = records.appendTime }
            })
        guard schema.hasPlaces == true else { return }
        columns.append(
            Column(type: .integer, count: count) { (out: UnsafeMutableBufferPointer<Int32>) in
                for row in 0..<count { out[row] = records.places?[Int(numbers[row])] ?? 0 }
            })
    }
}
