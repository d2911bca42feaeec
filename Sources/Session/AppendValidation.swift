package import Actors
package import Coordination
package import Dataflow
package import Log
internal import Reading

/// A client's records are appended to a *topic*, a part of the log, and the tables of that topic decode them only
/// later. A record that a table refuses then becomes a dead letter, long after the client has got its answer.
///
/// This type predicts which records of an append the tables will refuse, so that the sender can be told at once. It
/// decodes the records exactly as the tables will. A record counts as refused if no table of the topic accepts it. The
/// end of the file has the advice and the errors that the sender gets.
///
/// Decoding cannot tell whether a record is late, because that depends on the records before it in its partition.
/// Lateness is added afterwards, from a ``LateForecast`` or once the table has really read the record.
package struct AppendValidation: Sendable {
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
        /// How many of the accepted ones may still turn out to be late.
        package var mayBeLate = 0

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
    /// For each table that can have late records, the event times of the records that it does not refuse.
    private var times: [(table: TableSchema, isFirst: Bool, times: [Int64?])] = []
    /// For each record, whether it may be late. Empty while none may.
    private var doubts: [Bool] = []

    /// The records of an append that are late, or may be.
    package struct LatenessEstimate: Sendable {
        fileprivate var late: [(problem: Problem, isListed: Bool)] = []
        fileprivate var doubtful: [Int] = []
    }

    private enum Reason: UInt8 {
        case none, malformed, skew, late

        init(_ code: String) { self = code == "skew" ? .skew : code == "late" ? .late : .malformed }
    }

    /// The most problems that are listed. Further ones are only counted.
    package static let problemsMax = 100_000

    package init(_ records: RecordSet, tables: [TableSchema], appendTime: Int64, parsed: ParsedPush? = nil) {
        recordCount = records.count
        tableCount = max(tables.count, 1)
        for (index, table) in tables.enumerated() {
            // A record is not refused if another table of the topic has accepted it.
            if index > 0, refusals.isEmpty, tables.allSatisfy({ $0.lateTime == nil }) { break }
            let values: RecordValues? = parsed?.table == table.id ? parsed?.values : nil
            if values != nil, table.eventTime == nil { continue }
            Self.decoders.use(for: records, of: table) {
                Self.makeDecoder(table)
            } _: {
                decode(records, values, as: table, with: $0, isFirst: index == 0, appendTime)
            }
        }
    }

    /// Returns the verdict for `count` of these records, or nil if any record of the append is refused.
    package func ofAccepted(count: Int) -> AppendValidation? {
        refusals.isEmpty ? AppendValidation(recordCount: count, tableCount) : nil
    }

    private init(recordCount: Int, _ tableCount: Int) {
        (self.recordCount, self.tableCount) = (recordCount, tableCount)
    }

    private static let decoders = TableTools<SourceDecoder>()

    private static func makeDecoder(_ table: TableSchema) -> SourceDecoder {
        let schema: TableSchema = table.present.withoutLateness
        let decoder = SourceDecoder(schema: schema, partition: 0, explainsSkew: true)
        decoder.needs = schema.sourceColumns.map { _ in .nothing }
        return decoder
    }

    private mutating func decode(
        _ records: RecordSet, _ values: RecordValues?, as table: TableSchema, with decoder: SourceDecoder,
        isFirst: Bool, _ appendTime: Int64
    ) {
        decoder.resume(with: Origins())
        var found: [Int64?] = Array(repeating: nil, count: table.lateTime == nil ? 0 : records.count)
        defer { if table.lateTime != nil { times.append((table, isFirst, found)) } }
        records.forEachBatch(from: 0, appendTime: appendTime) { raw in
            let batch: SourceBatch = decoder.decode(raw, values: values)
            add(batch.dead, isFirst: isFirst)
            guard let column: Int = table.lateTime?.column else { return }
            // The offset, which is the record's number, follows the partition.
            batch.rows.columns[table.columns.count + 1].withValues(as: Int64.self) { numbers in
                batch.rows.columns[column].withValues(as: Int64.self) { times in
                    for row in 0..<batch.rows.count { found[Int(numbers[row])] = times[row] }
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

    /// Predicts which records will be late. Call this once for each append, so that the forecast learns its records.
    package func estimate(_ forecast: LateForecast, _ receipt: AppendReceipt, _ requests: [AppendRequest])
        -> LatenessEstimate
    {
        var estimate = LatenessEstimate()
        for (table, isFirst, times) in times {
            forecast.judge(times, of: table, receipt, requests) { record, disposition, message in
                guard disposition == .late else { return estimate.doubtful.append(record) }
                estimate.late.append((Problem(record: record, code: "late", message: message), isFirst))
            }
        }
        return estimate
    }

    /// - Parameter first: the number of this verdict's first record in the append.
    package mutating func add(_ estimate: LatenessEstimate, from first: Int = 0) {
        let own: Range<Int> = first..<first + recordCount
        for (problem, isListed) in estimate.late where own.contains(problem.record) {
            refuse(
                Problem(record: problem.record - first, code: problem.code, message: problem.message),
                isListed: isListed)
        }
        for record in estimate.doubtful where own.contains(record) {
            if doubts.isEmpty { doubts = Array(repeating: false, count: recordCount) }
            doubts[record - first] = true
        }
    }

    package var counts: Counts {
        var counts = Counts(accepted: recordCount, mayBeLate: doubts.count { $0 })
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

    /// The least event time of the records that can be late. nil if there are none.
    var earliestTime: Int64? { times.lazy.flatMap(\.times).compactMap { $0 }.min() }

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
        case "late":
            "To accept such records, raise the table's lateness = '…', or give the table a primary key. If several senders each send their records in order, let each push with ?origin=NAME."
        case "too_large": "Send smaller records."
        default: "Correct the record and send it again, or create the table with columns and options that fit it."
        }
    }
}

extension AppendValidation.Problem {
    /// The error of a statement that has written the refused row.
    func error(ofTable name: String) -> SessionError {
        let state: SQLState =
            switch code {
            case "too_large": .programLimitExceeded
            case "skew", "late": .checkViolation
            default: .dataException
            }
        let lateHint: String =
            "Nothing was written. Write the rows in the order of their event times, raise the table's lateness = '…', or give the table a primary key. To add old rows, push them and run BACKFILL."
        return SessionError(
            .statement, state, "table \"\(name)\" refuses a row: \(message)",
            hint: code == "late" ? lateHint : Remedy.text(code))
    }
}
