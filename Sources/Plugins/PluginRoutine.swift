internal import Actors
internal import CPlugin
internal import Dataflow

/// Calls a function of a user's plug-in for a batch of rows, either in this process or in a child process (a *host*).
///
/// The user's code may be faulty, so the routine validates the result. If a whole batch fails, it tries smaller and
/// smaller parts to find the rows that are to blame. It also computes some rows again, to detect a function that is not
/// *pure*, which means that it gives different results for the same arguments.
// SAFETY: an item never changes, and many threads may call it at once. See `PluginItem`.
struct PluginRoutine: @unchecked Sendable {
    enum Method: Int { case compute, add, remove }

    /// The result of a call. `errors` names rows of the input, and `invalid` names rows of the output.
    struct Answer: Sendable {
        var columns: [Column]
        var errors: [RowError] = []
        var invalid: [RowError] = []
        /// How long an external service has asked the caller to wait before the next call.
        var wait: Duration?
    }

    let item: PluginItem
    private let method: Method
    /// The type of each input, and whether a row has a list of such values.
    private let parts: [(type: DataType, isList: Bool)]
    private let input: BorrowedSchema
    private let output: BorrowedSchema
    private let types: [DataType]
    private let givesBatch: Bool
    /// Remembers results, to detect a function that is not pure. Only scalar functions have it.
    private let earlier: EarlierResults?

    /// How many rows of each batch a check of purity computes again.
    private static let checkedRowsMax: Int = 64
    private static let messageBytesMax: Int = 2_000

    /// `dataprism_plugin.h` says what each method gets and gives.
    init(_ item: PluginItem, _ method: Method = .compute) {
        let (own, isAggregate): (PluginSignature, Bool) = (item.signature, item.signature.kind == .aggregate)
        var inputs: [(name: String?, type: DataType, isList: Bool)] = own.arguments.map {
            ($0.name, $0.type, isAggregate)
        }
        if isAggregate, item.adds { inputs = [("state", .bytea, false)] + (method == .compute ? [] : inputs) }
        (self.item, self.method, parts) = (item, method, inputs.map { ($0.type, $0.isList) })
        input = BorrowedSchema(
            batch: inputs.map {
                $0.isList ? BorrowedSchema(listOf: $0.type, name: $0.name) : BorrowedSchema($0.type, name: $0.name)
            })
        givesBatch = own.kind == .table
        earlier = own.kind == .scalar ? EarlierResults() : nil
        types = method == .compute ? (givesBatch ? [.integer] : []) + own.results.map(\.type) : [.bytea]
        let names: [String?] = ["_input"] + own.results.map(\.name)
        output =
            givesBatch
            ? BorrowedSchema(batch: zip(types, names).map { BorrowedSchema($0, name: $1) }) : BorrowedSchema(types[0])
    }

    private final class Failures {
        var all: [RowError] = []
    }

    /// Makes one call. Throws if the plug-in fails the whole batch. Messages do not name the item yet: see
    /// ``named(_:)``.
    func call(_ inputs: [ArrowInput], count: Int) throws(RowFailure) -> Answer {
        guard let local: UnsafePointer<DataprismItem> = item.local else { return try ask(inputs, count: count) }
        let arrays: UnsafeMutablePointer<ArrowArray> = .allocate(capacity: 2)
        defer { arrays.deallocate() }
        (arrays[0], arrays[1]) = (ArrowExport.batch(inputs, count: count), ArrowArray())
        let failures: Failures = Failures()
        var call: DataprismCall = DataprismCall(
            input: arrays, output: arrays + 1, input_schema: input.pointer, output_schema: output.pointer,
            fail: { call, row, message in
                guard let node: UnsafeMutableRawPointer = call?.pointee.node else { return }
                let text: String = message.map { String(cString: $0) } ?? "it has failed"
                Unmanaged<Failures>.fromOpaque(node).takeUnretainedValue().all.append(
                    RowError(
                        row: Int(row), code: .externalRoutineException,
                        message: String(decoding: text.utf8.prefix(PluginRoutine.messageBytesMax), as: UTF8.self)))
            }, node: Unmanaged.passUnretained(failures).toOpaque())
        switch method {
        case .compute: local.pointee.compute(local, &call)
        case .add: local.pointee.add(local, &call)
        case .remove: local.pointee.remove(local, &call)
        }
        arrays[0].release?(arrays)
        let made: ArrowImport = ArrowImport(arrays[1])
        if let whole: RowError = failures.all.first(where: { $0.row < 0 || $0.row >= count }) {
            throw RowFailure(whole.code, whole.message)
        }
        var answer: Answer = Answer(columns: [], errors: failures.all)
        answer.columns =
            givesBatch ? try made.columns(types, &answer.invalid) : [try made.column(types[0], &answer.invalid)]
        return answer
    }

    /// Runs the function in a host process. Lists are sent as their ends and their values.
    private func ask(_ inputs: [ArrowInput], count: Int) throws(RowFailure) -> Answer {
        var message: HostMessage = HostMessage(item: item.number, method: method.rawValue, rows: count)
        for input in inputs {
            if let ends: [Int] = input.ends { message.append([Column(ends.map { Int32($0) }, of: .integer)]) }
            message.append([input.column])
        }
        return try item.ask(message) { reader, note throws(RowFailure) in
            var answer: Answer = Answer(columns: [], errors: note.failures?.map(\.error) ?? [])
            answer.wait = note.failures?.map(\.time).max().flatMap { $0 > 0 ? .seconds(min($0, 3_600)) : nil }
            answer.invalid = note.invalid?.map(\.error) ?? []
            answer.columns = try reader.columns(types, &answer.invalid)
            return answer
        }
    }

    /// Answers a message that `ask` has sent. This runs in a host process.
    func serve(_ request: inout HostReader) throws(RowFailure) -> HostMessage {
        var (inputs, none): ([ArrowInput], [RowError]) = ([], [])
        for (type, isList) in parts {
            let ends: [Int]? = isList ? try request.columns([.integer], &none)[0].all(Int32.self).map { Int($0) } : nil
            inputs.append(ArrowInput(try request.columns([type], &none)[0], ends: ends))
        }
        let answer: Answer = try call(inputs, count: request.head[2])
        var message: HostMessage = HostMessage(
            note: HostNote(failures: answer.errors.map { .init($0) }, invalid: answer.invalid.map { .init($0) }))
        message.append(answer.columns)
        return message
    }

    func named(_ error: RowError) -> RowError {
        RowError(row: error.row, code: error.code, message: "\(item.signature.name): \(error.message)")
    }

    // MARK: Rows that depend on nothing else

    /// A value for each row. It is NULL for rows that are not `wanted` or have an error.
    func values(_ inputs: [ArrowInput], count: Int, wanted: Validity?, checks: Bool = true, _ errors: inout [RowError])
        -> Column
    {
        let (rows, answer): ([Int32]?, Answer) = answer(inputs, count: count, wanted: wanted, checks: checks)
        errors += answer.errors.map { error in
            named(RowError(row: rows.map { Int($0[error.row]) } ?? error.row, code: error.code, message: error.message))
        }
        guard let rows else { return answer.columns[0] }
        guard !rows.isEmpty else { return Column(nulls: count, of: types[0]) }
        var places: [Int32] = [Int32](repeating: Int32(rows.count), count: count)
        for (place, row) in rows.enumerated() { places[Int(row)] = Int32(place) }
        let withNull: Column = Column.concatenating([answer.columns[0], Column(nulls: 1, of: types[0])])
        return places.withUnsafeBufferPointer { withNull.gather($0) }
    }

    /// The rows of a table function.
    func rows(_ inputs: [ArrowInput], count: Int, wanted: Validity?, _ errors: inout [RowError]) -> TableFunction.Rows {
        let (rows, answer): ([Int32]?, Answer) = answer(inputs, count: count, wanted: wanted, checks: true)
        errors += answer.errors.map { error in
            named(RowError(row: rows.map { Int($0[error.row]) } ?? error.row, code: error.code, message: error.message))
        }
        var origins = PooledList<Int32>()
        answer.columns[0].withValues(as: Int32.self) { all in for row in all { origins.append(rows?[Int(row)] ?? row) }
        }
        return TableFunction.Rows(inputs: origins, columns: Array(answer.columns.dropFirst()))
    }

    /// Calls the function for the wanted rows only. Also returns the indices of these rows, or nil if all rows are
    /// wanted.
    private func answer(_ all: [ArrowInput], count: Int, wanted: Validity?, checks: Bool) -> ([Int32]?, Answer) {
        var rows: [Int32]?
        if let wanted, wanted.nullCount > 0 { rows = (0..<Int32(count)).filter { wanted.isValid(Int($0)) } }
        let inputs: [ArrowInput] = rows.map { rows in all.map { $0.keeping(rows) } } ?? all
        let count: Int = rows?.count ?? count
        let made: Answer = answer(inputs, 0..<count, isWhole: true)
        if checks, count > 0, PluginPurity.isChecked { check(made, inputs, count: count) }
        if let earlier, count > 0, made.errors.isEmpty, item.local == nil, ExternalWork.isForView {
            compare(made.columns[0], of: inputs.map(\.column), with: earlier)
        }
        return (rows, made)
    }

    /// Calls the function for these rows. If they fail as a whole, each half is tried alone. So whether a row fails
    /// does not depend on the other rows in its batch.
    private func answer(_ inputs: [ArrowInput], _ rows: Range<Int>, isWhole: Bool = false) -> Answer {
        guard !rows.isEmpty else { return Answer(columns: types.map { Column(nulls: 0, of: $0) }) }
        do throws(RowFailure) {
            let own: [ArrowInput] = isWhole ? inputs : inputs.map { $0.keeping(rows.map { Int32($0) }) }
            return try settled(call(own, count: rows.count), rows)
        } catch {
            guard rows.count > 1, !error.isOfHost else {
                return Answer(
                    columns: types.map { Column(nulls: givesBatch ? 0 : rows.count, of: $0) },
                    errors: rows.map { RowError(row: $0, error) })
            }
            let middle: Int = rows.lowerBound + rows.count / 2
            let (low, high): (Answer, Answer) = (
                answer(inputs, rows.lowerBound..<middle), answer(inputs, middle..<rows.upperBound)
            )
            return Answer(
                columns: zip(low.columns, high.columns).map { Column.concatenating([$0, $1]) },
                errors: low.errors + high.errors)
        }
    }

    /// Validates the answer for these rows of the input. The result has at most one error for each row, and its row
    /// numbers refer to the whole input.
    func settled(_ given: Answer, _ rows: Range<Int>) throws(RowFailure) -> Answer {
        var answer: Answer = given
        let first: Column = answer.columns[0]
        if givesBatch {
            let origins: [Int32] = first.withValues(as: Int32.self) { Array($0) }
            guard first.validity?.nullCount ?? 0 == 0, origins.first ?? 0 >= 0, origins.last ?? 0 < rows.count,
                zip(origins, origins.dropFirst()).allSatisfy({ $0 <= $1 })
            else { throw RowFailure(.externalRoutineException, "its first column must name input rows, ascending") }
            for place in answer.invalid.indices { answer.invalid[place].row = Int(origins[answer.invalid[place].row]) }
            for (row, later) in zip(origins, origins.dropFirst(TableFunction.rowsMax)) where row == later {
                if answer.invalid.last?.row != Int(row) {
                    answer.invalid.append(TableFunction.tooMany("it", row: Int(row)))
                }
            }
            if rows.lowerBound > 0 { answer.columns[0] = first.mapped { (row: Int32) in row + Int32(rows.lowerBound) } }
        } else if first.count != rows.count {
            throw RowFailure(.externalRoutineException, "it gives \(first.count) values for \(rows.count) rows")
        }
        guard !answer.errors.isEmpty || !answer.invalid.isEmpty else { return answer }
        var failed: Set<Int> = []
        answer.errors = (answer.errors + answer.invalid).filter { failed.insert($0.row).inserted }
            .map { RowError(row: $0.row + rows.lowerBound, code: $0.code, message: $0.message) }.sorted {
                $0.row < $1.row
            }
        if !givesBatch { answer.columns[0] = first.masked(by: Validity(count: first.count) { !failed.contains($0) }) }
        return answer
    }

    // MARK: Purity

    /// Computes the last rows again, in another batch.
    private func check(_ made: Answer, _ inputs: [ArrowInput], count: Int) {
        for start in Set([max(count - Self.checkedRowsMax, 0), count - 1]) {
            let again: Answer = answer(inputs, start..<count)
            if (made.errors + again.errors).contains(where: { RowFailure($0.code, "").isOfHost }) { return }
            let skipped: Int =
                givesBatch ? made.columns[0].withValues(as: Int32.self) { $0.count { $0 < start } } : start
            let isSame: Bool =
                zip(made.columns, again.columns).allSatisfy { Self.areSame($0, from: skipped, $1) }
                && made.errors.filter { $0.row >= start } == again.errors
            if !isSame { return noteImpure() }
        }
    }

    /// Checks purity against earlier results. This is cheap compared with a call to another process.
    private func compare(_ results: Column, of arguments: [Column], with earlier: EarlierResults) {
        var isSame: Bool = earlier.agree(with: results, of: arguments)
        if isSame, let sample: [Column] = earlier.dueSample(),
            case let again = answer(sample.map { ArrowInput($0) }, 0..<1, isWhole: true), again.errors.isEmpty
        {
            isSame = earlier.agree(with: again.columns[0], of: sample)
        }
        if !isSame { noteImpure() }
    }

    /// Reports that the function has given two results for the same arguments.
    func noteImpure() { PluginPurity.note(item.signature.key, finding: "it gave two results for the same arguments") }

    /// Whether the rows of `first` from `start` on are those of `second`.
    static func areSame(_ first: Column, from start: Int = 0, _ second: Column) -> Bool {
        first.count - start == second.count
            && (0..<second.count).allSatisfy { row in
                if first.isNull(start + row) || second.isNull(row) {
                    return first.isNull(start + row) == second.isNull(row)
                }
                return first.withRaw(start + row) { raw in second.withRaw(row) { raw.elementsEqual($0) } }
            }
    }
}
