internal import Actors
internal import Commands
internal import Coordination
internal import Dataflow
internal import Glibc
internal import Log
internal import Reading
internal import Session

/// Clients *push* records to a table with an HTTP request whose body is, say, JSON lines or CSV. This type splits that
/// body into the records that go into the log, and builds the JSON answer with their offsets and errors.
///
/// All records are appended, including bad ones. The table decides only when it reads them from the log, in their
/// partition's order, which records are malformed or late. Those become rows of `<topic>.dead`. The answer already
/// names the bad records that can be recognised at once (``AppendValidation``).
struct Ingest {
    private(set) var records = RecordSet()
    /// How the body was read.
    private(set) var layout: InputLayout
    /// Where each record begins in the text.
    private var starts: [Int] = []
    private let text: [UInt8]

    static func hash(_ bytes: [UInt8]) -> UInt64 {
        // The XXH3 hash of the whole body, made as for any key.
        let encoder = KeyEncoder(types: [.text], equality: .exact)
        let builder = ColumnBuilder(type: .text, capacity: 1)
        bytes.withUnsafeBufferPointer { builder.append(utf8: $0) }
        return encoder.encode([builder.finish()], count: 1).hash(at: 0)
    }

    /// `charset` is the encoding that the request declares. `hold` is told now and then how many records
    /// there are, and how many bytes they take.
    init(
        _ body: [UInt8], tables: [TableSchema], formats: FormatRegistry, charset: String? = nil,
        hold: (_ records: Int, _ bytes: Int) throws -> Void = { _, _ in }
    ) throws {
        // Tables over one topic have the same options. The columns of the first table give the order of the fields.
        let table = tables.first ?? TableSchema(name: "", topic: "", columns: [], format: .json, connector: "")
        let format = formats.format(of: table)
        let isLenient = table.rules.isLenient
        let isText = format.description.isText
        text = isLenient && isText ? try Self.text(body, table.options["encoding"], charset) : body
        let start = isText && text.starts(with: [0xEF, 0xBB, 0xBF]) ? 3 : 0
        layout = text.withUnsafeBytes { text in
            guard isLenient else { return InputLayout.firstOfRequests(to: tables) }
            let sample = UnsafeRawBufferPointer(rebasing: text[start...].prefix(InputLayout.sampleBytes))
            return format.layout(of: sample, isWhole: start + sample.count == text.count, for: table)
                ?? format.assumedLayout(for: table)
        }
        let input = FormatInput(table, layout: layout)
        try text.withUnsafeBytes { try cut($0, from: start, format.reader(input), RecordBuilder(input), hold) }
    }

    /// The body in UTF-8. The declared encoding counts only if the body is not UTF-8 already, because many clients
    /// declare another one by default.
    private static func text(_ body: [UInt8], _ option: String?, _ charset: String?) throws -> [UInt8] {
        var encoding = option
        if option == nil, let charset, String(validating: body, as: UTF8.self) == nil { encoding = charset }
        do throws(TranscodingError) {
            return try TextEncoding.utf8(body, encoding.flatMap { TextEncoding($0) })
        } catch {
            throw Failure(.badRequest("encoding"), "the body \(error)")
        }
    }

    private mutating func cut(
        _ text: UnsafeRawBufferPointer, from start: Int, _ reader: any RecordReader, _ builder: consuming RecordBuilder,
        _ hold: (Int, Int) throws -> Void
    ) throws {
        var toSkip = layout.skipped
        var position = start
        var last: UnsafeRawBufferPointer?
        var lengths: [RecordSet.Lengths] = []
        builder.bytes.reserveCapacity(text.count)
        while let chunk = reader.next(in: text, from: position, isLast: true) {
            defer { position = chunk.end }
            guard !chunk.record.isEmpty else { continue }
            guard toSkip == 0 else {
                toSkip -= 1
                continue
            }
            last = chunk.record
            let before = builder.bytes.count
            let outcome = reader.read(chunk.record, key: nil, into: &builder)
            lengths.append(RecordSet.Lengths(outcome, bytes: builder.bytes.count - before))
            starts.append(position)
            if starts.count.isMultiple(of: Delta.rowsMax) { try hold(starts.count, builder.bytes.count) }
        }
        if layout.skipped > 0, let note = last.flatMap(reader.note(onLast:)) { layout.notes.append(note) }
        records = RecordSet(bytes: builder.bytes, lengths: lengths)
    }

    /// The line on which each of these records begins, counted from 1.
    private func lines(of records: [Int]) -> [Int: Int] {
        var lines: [Int: Int] = [:]
        var (line, position) = (1, 0)
        for record in records.sorted() {
            // Blanks before the first character do not belong to the record.
            let start: Int = text[starts[record]...].firstIndex { $0 > 0x20 } ?? starts[record]
            line += text[position..<max(start, position)].count { $0 == layout.lineEnd }
            position = max(start, position)
            lines[record] = line
        }
        return lines
    }

    /// Returns the answer to the push: `{"token":…,"records":n,"offsets":[{"partition":p,"offset":o,"count":c}…],
    /// "errors":[{"line":n,"code":…,"message":…}…],"repeated":…,"accepted":n,"malformed":n,"skewed":n,"late":n,
    /// "refused":[{"line":n,"code":…,"message":…,"hint":…}…]}`.
    ///
    /// `late` is present if the records were judged, or some are known to be late. `may_be_late` is present if some
    /// accepted records may still turn out late. `refused` has the first record of each code. `notes` is present if
    /// something was found in the text that may surprise the sender, such as columns that are left out.
    func answer(_ receipt: AppendReceipt, _ verdict: AppendValidation, isJudged: Bool) -> JSON {
        var runs: [(partition: Int, offset: Int64, count: Int64)] = []
        for location in receipt.locations {
            if let last = runs.last, last.partition == location.partition, last.offset + last.count == location.offset {
                runs[runs.count - 1].count += 1
            } else {
                runs.append((location.partition, location.offset, 1))
            }
        }
        let lines = lines(of: verdict.problems.map(\.record) + verdict.firsts.map(\.record))
        func members(_ problem: AppendValidation.Problem, _ more: String = "") -> JSON {
            [
                "line": JSON(lines[problem.record] ?? 1), "code": JSON(problem.code),
                "message": JSON(problem.message + more),
            ]
        }
        let counts = verdict.counts
        let answer: JSON = [
            "token": JSON(receipt.token), "records": JSON(records.count),
            "offsets": .array(
                runs.map { ["partition": JSON($0.partition), "offset": JSON($0.offset), "count": JSON($0.count)] }),
            "errors": .array(
                verdict.problems.sorted { $0.record < $1.record }.map { members($0, "; it is in the dead letters") }),
            "repeated": JSON(receipt.isRepeated), "accepted": JSON(counts.accepted),
            "malformed": JSON(counts.malformed), "skewed": JSON(counts.skewed),
        ]
        let refused: JSON = [
            "refused": .array(verdict.firsts.map { members($0) + ["hint": JSON(Remedy.text($0.code))] })
        ]
        let notes: JSON = layout.notes.isEmpty ? [:] : ["notes": .array(layout.notes.map { JSON($0) })]
        let late: JSON = isJudged || counts.late > 0 ? ["late": JSON(counts.late)] : [:]
        let doubt: JSON = counts.mayBeLate > 0 ? ["may_be_late": JSON(counts.mayBeLate)] : [:]
        return answer + late + doubt + refused + notes
    }

    /// Checks the sender's name that a push gives in `?origin=`, and returns it as an ``Origin``.
    static func origin(named name: String, _ tables: [TableSchema]) throws(Failure) -> Origin {
        guard (1...256).contains(name.utf8.count) else {
            throw Failure(.badRequest("parameter"), "origin has \(name.utf8.count) bytes; it must have 1 to 256")
        }
        guard tables.allSatisfy({ $0.rules.readsMarkers }) else {
            throw Failure(
                .badRequest("parameter"), "the table has the rules of an earlier release, which know no named senders",
                hint: "Leave origin out, or upgrade all nodes and create a table with a new topic.")
        }
        return Origin(name: name)
    }

    /// The error of an append without usable records, for clients that ask with `?strict=1`.
    static func refusal(_ verdict: AppendValidation, topic: String) -> JSON {
        let count = verdict.counts.refused
        let first = verdict.firsts.first
        let message =
            "\(count == 1 ? "the record was" : "all \(count) records were") refused: \(first?.message ?? ""); "
            + "\(count == 1 ? "it is" : "they are") kept in \"\(topic).dead\""
        return ["code": "refused", "message": JSON(message), "hint": JSON(Remedy.text(first?.code ?? ""))]
    }
}

extension Ingest {
    /// Whether any record has no value, and so deletes a row.
    var deletes: Bool { records.lengths.contains { $0.value < 0 } }
}
