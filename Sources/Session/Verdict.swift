package import Dataflow
package import Log
internal import Reading

/// What becomes of appended records, as far as this is known at once. It decodes them just as the sources of their
/// topic will.
///
/// Whether a record is late depends on the records before it in its partition. That is known when it has been judged,
/// and is added then. A record counts as refused if no table of the topic accepts it.
package struct Verdict: Sendable {
    package struct Problem: Sendable {
        /// The record's number in the request, from 0.
        package var record: Int
        /// The reason in the dead letters: `malformed`, `too_large`, `skew` or `late`.
        package var code: String
        package var message: String
    }

    package struct Counts: Sendable, Equatable {
        package var accepted = 0
        package var malformed = 0
        package var skewed = 0
        package var late = 0

        package var refused: Int { malformed + skewed + late }
    }

    private let recordCount: Int
    private let tableCount: Int
    /// The records that the first table refuses, in order. At most ``problemsMax``, but always the first of each code.
    package private(set) var problems: [Problem] = []
    /// For each record, how many tables refuse it. Empty while none does.
    private var refusals: [UInt16] = []
    /// For each record, the reason that the first refusing table gives.
    private var reasons: [Reason] = []
    private var seen: Set<String> = []

    private enum Reason: UInt8 {
        case none, malformed, skew, late

        init(_ code: String) { self = code == "skew" ? .skew : code == "late" ? .late : .malformed }
    }

    /// How many problems are listed. All of them are counted.
    package static let problemsMax = 100_000
    /// How many records are decoded at once.
    private static let batchMax = 4096

    package init(_ records: RecordSet, tables: [TableSchema], appendTime: Int64) {
        recordCount = records.count
        tableCount = max(tables.count, 1)
        for (index, table) in tables.enumerated() {
            // A record is not refused if another table of the topic has accepted it.
            if index > 0, refusals.isEmpty { break }
            decode(records, as: table, isFirst: index == 0, appendTime)
        }
    }

    /// The verdict on some of the records, if none at all is refused.
    package func ofAccepted(count: Int) -> Verdict? { refusals.isEmpty ? Verdict(recordCount: count, tableCount) : nil }

    private init(recordCount: Int, _ tableCount: Int) {
        (self.recordCount, self.tableCount) = (recordCount, tableCount)
    }

    private mutating func decode(_ records: RecordSet, as table: TableSchema, isFirst: Bool, _ appendTime: Int64) {
        var schema = table
        schema.eventTime?.lateness = .max
        let decoder = SourceDecoder(schema: schema, partition: 0, explainsSkew: true)
        decoder.needs = schema.sourceColumns.map { _ in .nothing }
        records.lengths.withUnsafeBytes { lengths in
            records.bytes.withUnsafeBytes { bytes in
                guard let lengthBase = lengths.baseAddress else { return }
                let base = bytes.baseAddress ?? lengthBase
                var (first, position) = (0, 0)
                while first < records.count {
                    let next = min(first + Self.batchMax, records.count)
                    let dead = decoder.decode(
                        RawRecords(
                            bytes: base + position, lengths: lengthBase + first * 8, count: next - first,
                            firstOffset: Int64(first), appendTime: appendTime)
                    ).dead
                    add(dead, isFirst: isFirst)
                    for length in records.lengths[first..<next] {
                        position += Int(max(length.key, 0)) + Int(max(length.value, 0))
                    }
                    first = next
                }
            }
        }
    }

    private mutating func add(_ dead: Delta, isFirst: Bool) {
        for row in 0..<dead.count {
            guard case .bigint(let index) = dead.columns[1].datum(at: row),
                case .text(let code) = dead.columns[4].datum(at: row),
                case .text(let message) = dead.columns[5].datum(at: row)
            else { continue }
            // Whether a record is late cannot be known from the record alone.
            if code == "late" { continue }
            refuse(Problem(record: Int(index), code: code, message: message), isListed: isFirst)
        }
    }

    private mutating func refuse(_ problem: Problem, isListed: Bool) {
        if refusals.isEmpty {
            refusals = [UInt16](repeating: 0, count: recordCount)
            reasons = [Reason](repeating: .none, count: recordCount)
        }
        refusals[problem.record] += 1
        if reasons[problem.record] == .none { reasons[problem.record] = Reason(problem.code) }
        if isListed, seen.insert(problem.code).inserted || problems.count < Self.problemsMax {
            problems.append(problem)
        }
    }

    /// Adds records that a table judged to be late.
    package mutating func add(late: [Problem], byFirstTable: Bool) {
        for problem in late { refuse(problem, isListed: byFirstTable) }
    }

    package var counts: Counts {
        var counts = Counts(accepted: recordCount)
        for (count, reason) in zip(refusals, reasons) where count >= tableCount {
            counts.accepted -= 1
            switch reason {
            case .none, .malformed: counts.malformed += 1
            case .skew: counts.skewed += 1
            case .late: counts.late += 1
            }
        }
        return counts
    }

    /// The first problem of each code.
    package var firsts: [Problem] {
        var codes: Set<String> = []
        return problems.sorted { $0.record < $1.record }.filter { codes.insert($0.code).inserted }
    }
}

/// What to do about a dead letter, by its reason.
package enum Remedy {
    package static func text(_ code: String) -> String {
        switch code {
        case "skew":
            "Event times are read as UTC. Send them in UTC, or send them with their offset to a timestamptz column. To accept them as they are, raise the table's skew = '…'."
        case "late": "To accept such records, raise the table's lateness = '…', or give the table a primary key."
        case "too_large": "Send smaller records."
        default: "Correct the record and send it again, or create the table with columns and options that fit it."
        }
    }
}
