/// The operator for GROUP BY, which keeps each group's aggregates up to date as rows are inserted and retracted
/// (deleted). The pipeline advances in steps, called *epochs*. At the end of an epoch, a changed group emits at most
/// one retraction of its old result and one insertion of its new result. A group without rows disappears.
///
/// The operator also drops groups that are too old to change, and writes and reads its groups for snapshots. A group is
/// identified by its *slot*, a small integer.
///
/// If equal values of a group column may print differently (1.0 and 1.00), the group shows the least encoding among its
/// values, which a hidden `min` keeps.
final class AggregateOperator: Operator {
    private let spec: OperatorKind.Aggregate
    let inputTypes: [DataType]
    let keys: KeyTable
    let encoded = EncodedKeys()
    /// Encodes the columns whose hash range (vnode) is a hidden part of the group's key; see
    /// ``OperatorKind/Aggregate/apart``.
    private let apart: KeyEncoder?
    var calls: [Call] = []
    var distincts: [Distinct] = []
    /// The FILTER columns of the calls of one ``Distinct``, during an update.
    private var filters: [Column?] = []
    /// Hidden minima of group columns with several encodings: their position among the group columns, and the state.
    var shown: [(position: Int, state: AggregateState)] = []
    var groups = StateArray<Group>()
    private var epoch: Int64 = 1
    /// Slots touched in this epoch, in order, and what they showed before it.
    private var touched: [Int32] = []
    private var before: [Before] = []
    /// For each touched group, whether it had a row before.
    private var existed: [Bool] = []
    /// Whether the operator shows one row even without input, as an aggregate without GROUP BY must. Only the worker
    /// that owns the empty key does this. On other workers, which have part of the input, the total is a group like any
    /// other.
    private let keepsGlobalRow: Bool
    var globalRowDue: Bool
    var pace = ExpiryPace()
    /// A cache of slots for a key that is one text. It is used for the rest of an epoch that has had many rows.
    private var texts: ShortTextSlots?
    private var rowsInEpoch: Int = 0
    private static let rowsBeforeTexts: Int = 1 << 15
    /// All aggregate states, beginning with the hidden minima. They are unmanaged to avoid reference counting for each
    /// group.
    private var heldStates: [Unmanaged<AggregateState>] = []
    /// Records changed rows for incremental snapshots. nil unless an aggregate keeps the rows of its groups.
    private var journal: RowJournal?
    /// The touched groups whose changes the journal records.
    private var journaled: [Int32] = []
    /// For each slot, the bytes of the sums that the journal has. They are empty or missing for other groups.
    private var journaledSums: [[UInt8]] = []
    /// The states that are kept as bytes.
    private var passedStates: [Unmanaged<AggregateState>] = []
    /// See ``findPlainStates()``.
    private var plainStates: [PlainState] = []

    /// One aggregate call. It is a class, because copying a struct would count a reference for each of its parts.
    final class Call {
        let call: AggregateCall
        /// nil for `count(*)`, which is the group's row count.
        let state: AggregateState?
        /// Whether the call gets its rows through one of `distincts`.
        let isDistinct: Bool
        /// The arguments, then the sort keys of an ordered aggregate.
        let columns: [Int]
        /// How many of the columns must not be NULL for a row to count.
        let checked: Int

        init(_ call: AggregateCall, state: AggregateState?, isDistinct: Bool) {
            self.call = call
            self.state = state
            self.isDistinct = isDistinct
            columns = call.arguments + (call.function.isOrdered ? (call.orderBy ?? []).map(\.column) : [])
            checked = min(call.function.argumentsChecked, call.arguments.count)
        }
    }

    /// The calls that aggregate the distinct values of one argument.
    struct Distinct {
        let filter: DistinctFilter
        let column: Int
        let calls: [Int]
    }

    /// What every slot has: the sum of its rows' weights, and the epoch in which it was last touched.
    struct Group: BitwiseCopyable {
        var count: Int64 = 0
        var touchedInEpoch: Int64 = 0
    }

    /// What a run of touched slots showed before the epoch.
    private struct Before {
        /// Where the run begins in `touched`.
        var start: Int
        var columns: [Column]
        var failures: [RowError]
        var count: Int
    }

    init(_ spec: OperatorKind.Aggregate, inputTypes: [DataType], ownsEmptyKey: Bool) throws(GraphError) {
        self.spec = spec
        self.inputTypes = inputTypes
        let keyTypes = spec.groupBy.map { inputTypes[$0] }
        apart = spec.apart.map { KeyEncoder(types: $0.map { inputTypes[$0] }, equality: .sql) }
        keys = KeyTable(encoder: KeyEncoder(types: keyTypes + (apart == nil ? [] : [.smallint]), equality: .sql))
        keepsGlobalRow = spec.groupBy.isEmpty && !spec.calls.isEmpty && ownsEmptyKey && apart == nil
        globalRowDue = keepsGlobalRow
        for call in spec.calls {
            let isRowCount = call.function == .count && call.argument == nil && call.filter == nil
            let state =
                isRowCount
                ? nil : try AggregateState.make(call, inputTypes: inputTypes, isAppendOnly: spec.inputIsAppendOnly)
            // min and max are the same with and without DISTINCT, and an ordered state skips equal values itself.
            let isFiltered =
                call.isDistinct && call.arguments.count == 1 && call.function != .min && call.function != .max
                && !call.function.isOrdered
            calls.append(Call(call, state: state, isDistinct: isFiltered))
        }
        let (calls, groupsExpire) = (calls, spec.expiry != nil || spec.resultExpiry != nil)
        for column in Set(calls.filter(\.isDistinct).flatMap(\.columns)).sorted() {
            let sharing = calls.indices.filter { calls[$0].isDistinct && calls[$0].columns == [column] }
            let filter = DistinctFilter(
                inputTypes[column], aggregates: sharing.count, isAppendOnly: spec.inputIsAppendOnly,
                groupsExpire: groupsExpire)
            distincts.append(Distinct(filter: filter, column: column, calls: sharing))
        }
        keys.isReferredTo = !distincts.isEmpty
        for (position, type) in keyTypes.enumerated() where type.hasSeveralEncodings {
            shown.append((position, ExtremeState.make(isMax: false, type, isAppendOnly: spec.inputIsAppendOnly)))
        }
        heldStates = (shown.map(\.state) + calls.compactMap(\.state)).map { .passUnretained($0) }
        passedStates = heldStates.filter { !$0.takeUnretainedValue().isKeptAsRows }
        super.init()
        for case (let index, let state as RowsState) in states.enumerated() {
            let journal: RowJournal = journal ?? RowJournal(keys)
            state.ordered.note(in: journal, list: index + 1)
            self.journal = journal
        }
    }

    func keyColumns(_ delta: Delta) -> [Column] {
        var keyColumns = spec.groupBy.map { delta.columns[$0] }
        if let apart, let columns = spec.apart {
            keyColumns.append(VNode.column(apart.encode(columns.map { delta.columns[$0] }, count: delta.count)))
        }
        return keyColumns
    }

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {
        withUnsafeTemporaryAllocation(of: Int32.self, capacity: delta.count) { memory in
            if delta.isSmall, apart == nil, !spec.groupBy.isEmpty, let slots = memory.baseAddress {
                keys.encoder.encode(spec.groupBy, of: delta, into: encoded)
                keys.findOrInsert(encoded, slots)
            } else {
                findSlots(of: keyColumns(delta), memory)
            }
            update(UnsafeBufferPointer(memory), delta)
        }
        if let expiry = spec.expiry {
            pace.note(delta.columns[expiry.column])
        } else if let expiry = spec.resultExpiry, let argument = spec.calls[expiry.column].argument {
            pace.note(delta.columns[argument])
        }
    }

    private func findSlots(of columns: [Column], _ slots: UnsafeMutableBufferPointer<Int32>) {
        guard let base: UnsafeMutablePointer<Int32> = slots.baseAddress, !slots.isEmpty else { return }
        func find(_ columns: [Column], count: Int, _ slots: UnsafeMutablePointer<Int32>) {
            keys.encoder.encode(columns, count: count, into: encoded)
            keys.findOrInsert(encoded, slots)
        }
        guard !columns.isEmpty else {
            find([], count: 1, base)
            return slots.update(repeating: base[0])
        }
        rowsInEpoch += slots.count
        if texts == nil, rowsInEpoch > Self.rowsBeforeTexts, columns.count == 1, columns[0].type == .text {
            texts = ShortTextSlots()
        }
        guard let texts, texts.isUseful else { return find(columns, count: slots.count, base) }
        texts.slots(of: columns[0], into: base) { find([$0], count: $0.count, $1) }
    }

    private func update(_ slots: UnsafeBufferPointer<Int32>, _ delta: Delta) {
        grow()
        capture(keys.count == 1 ? UnsafeBufferPointer(rebasing: slots.prefix(1)) : slots)
        withWeights(delta) { weights in
            groups.withElements { groups in
                if let weights {
                    for row in 0..<slots.count { groups[Int(slots[row])].count &+= weights[row] }
                } else if keys.count == 1, let slot: Int32 = slots.first {
                    groups[Int(slot)].count &+= Int64(slots.count)
                } else {
                    for row in 0..<slots.count { groups[Int(slots[row])].count &+= 1 }
                }
            }
            for (position, state) in shown {
                let column = delta.columns[spec.groupBy[position]]
                if column.validity == nil {
                    state.update(slots, column, weights)
                } else {
                    counted(slots, column, weights, nil) { state.update($0, $1, $2) }
                }
            }
            for call in calls where !call.isDistinct { update(call, slots, delta, weights) }
            for distinct in distincts {
                let rows = DistinctFilter.Rows(slots: slots, argument: delta.columns[distinct.column], weights: weights)
                for index in distinct.calls { filters.append(calls[index].call.filter.map { delta.columns[$0] }) }
                defer { filters.removeAll(keepingCapacity: true) }
                distinct.filter.changes(rows, filters: filters) { index, changes in
                    calls[distinct.calls[index]].state?.update(changes.slots, changes.argument, changes.weights)
                }
            }
        }
    }

    func grow() {
        let end = Int(keys.slotEnd)
        groups.grow(to: end, with: Group())
        for call in calls { call.state?.grow(to: end) }
        for (_, state) in shown { state.grow(to: end) }
    }

    func rowCount(_ slot: Int32) -> Int64 { groups[Int(slot)].count }

    private func update(
        _ call: Call, _ slots: UnsafeBufferPointer<Int32>, _ delta: Delta, _ weights: UnsafeBufferPointer<Int64>?
    ) {
        guard let state = call.state else { return }
        let filter = call.call.filter.map { delta.columns[$0] }
        if call.columns.count > 1 || call.checked != call.columns.count {
            let columns: [Column] = Column.list(call.columns.count, rows: delta.count) {
                delta.columns[call.columns[$0]]
            }
            return counted(slots, columns, call.checked, weights, filter) { state.update($0, $1, $2) }
        }
        let argument = call.columns.first.map { delta.columns[$0] }
        if filter == nil, argument?.validity == nil { return state.update(slots, argument, weights) }
        counted(slots, argument, weights, filter) { state.update($0, $1, $2) }
    }

    /// The rows that count: their argument is not NULL, and their filter is true.
    private func counted(
        _ slots: UnsafeBufferPointer<Int32>, _ argument: Column?, _ weights: UnsafeBufferPointer<Int64>?,
        _ filter: Column?,
        _ body: (UnsafeBufferPointer<Int32>, Column?, UnsafeBufferPointer<Int64>?) -> Void
    ) {
        counted(slots, argument?.alone ?? [], argument == nil ? 0 : 1, weights, filter) { body($0, $1.first, $2) }
    }

    /// Selects the rows that count, for an aggregate of several columns. The first `checked` columns must not be NULL.
    private func counted(
        _ slots: UnsafeBufferPointer<Int32>, _ columns: [Column], _ checked: Int,
        _ weights: UnsafeBufferPointer<Int64>?, _ filter: Column?,
        _ body: (UnsafeBufferPointer<Int32>, [Column], UnsafeBufferPointer<Int64>?) -> Void
    ) {
        let hasNulls: Bool = (0..<checked).contains { columns[$0].validity != nil }
        if filter == nil, !hasNulls { return body(slots, columns, weights) }
        withUnsafeTemporaryAllocation(of: Int32.self, capacity: slots.count * 2) { memory in
            let rows = UnsafeMutableBufferPointer(rebasing: memory[0..<slots.count])
            let kept = UnsafeMutableBufferPointer(rebasing: memory[slots.count...])
            var validity: Validity? = filter?.validity
            for place in 0..<checked { validity = Validity.and(validity, columns[place].validity) }
            var count = 0
            func pick(_ passes: UnsafeBufferPointer<UInt8>?) {
                for row in 0..<slots.count {
                    rows[count] = Int32(truncatingIfNeeded: row)
                    kept[count] = slots[row]
                    count &+= (validity?.isValid(row) ?? true) && (passes?[row] ?? 1) != 0 ? 1 : 0
                }
            }
            if let filter { filter.withValues(as: UInt8.self) { pick($0) } } else { pick(nil) }
            guard count > 0 else { return }
            let picked = UnsafeBufferPointer(rebasing: rows[0..<count])
            let keptSlots = UnsafeBufferPointer(rebasing: kept[0..<count])
            let keptColumns: [Column] = Column.list(columns.count, rows: count) { columns[$0].gather(picked) }
            guard let weights else { return body(keptSlots, keptColumns, nil) }
            withUnsafeTemporaryAllocation(of: Int64.self, capacity: count) { keptWeights in
                for place in 0..<count { keptWeights[place] = weights[Int(picked[place])] }
                body(keptSlots, keptColumns, UnsafeBufferPointer(rebasing: keptWeights[..<count]))
            }
        }
    }

    private func withWeights(_ delta: Delta, _ body: (UnsafeBufferPointer<Int64>?) -> Void) {
        if let weights = delta.weights {
            weights.withValues(as: Int64.self) { body($0) }
        } else {
            body(nil)
        }
    }

    // MARK: emission

    /// Notes what slots show when they are touched for the first time in this epoch.
    private func capture(_ slots: UnsafeBufferPointer<Int32>) {
        let start = touched.count
        withUnsafeTemporaryAllocation(of: Int32.self, capacity: slots.count) { first in
            var count = 0
            groups.withElements { groups in
                let epoch = epoch
                for slot in slots where groups[Int(slot)].touchedInEpoch != epoch {
                    groups[Int(slot)].touchedInEpoch = epoch
                    first[count] = slot
                    count &+= 1
                }
            }
            let new = UnsafeBufferPointer(rebasing: first[0..<count])
            touched.append(contentsOf: new)
            guard let journal, journal.isOpen || !journaledSums.isEmpty else { return keys.noteChanges(new) }
            for slot in new {
                if journal.takes(slot, rows: Int(rowCount(slot))) {
                    journaled.append(slot)
                } else if Int(slot) < journaledSums.count {
                    journaledSums[Int(slot)] = []
                }
            }
        }
        guard touched.count > start else { return }
        for place in start..<touched.count {
            existed.append(rowCount(touched[place]) != 0 || keepsGlobalRow && !globalRowDue)
        }
        var run = Before(start: start, columns: [], failures: [], count: touched.count - start)
        if existed[start...].contains(true) {
            var failures: [RowError] = []
            run.columns = touched[start...].withUnsafeBufferPointer { outputs($0, &failures) }
            run.failures = failures
        }
        before.append(run)
    }

    /// - Parameter known: columns that begin with the keys of these slots, or an empty list to decode the keys.
    private func outputs(_ slots: UnsafeBufferPointer<Int32>, known: [Column] = [], _ failures: inout [RowError])
        -> [Column]
    {
        let keyColumns: [Column] = known.isEmpty ? keys.decode(slots) : known
        let width: Int = spec.groupBy.count
        return Column.list(width + calls.count, rows: slots.count) { index in
            guard index < width else {
                return calls[index - width].state?.results(slots, &failures) ?? rowCounts(slots)
            }
            return shown.first { $0.position == index }?.state.results(slots, &failures) ?? keyColumns[index]
        }
    }

    func rowCounts(_ slots: UnsafeBufferPointer<Int32>) -> Column {
        Column(type: .bigint, count: slots.count) { (out: UnsafeMutableBufferPointer<Int64>) in
            for row in 0..<slots.count { out[row] = rowCount(slots[row]) }
        }
    }

    override func flush(_ emit: (Delta) -> Void) {
        (texts, rowsInEpoch) = (nil, 0)
        if globalRowDue, touched.isEmpty {
            // The one row that an empty input gives.
            keys.encoder.encode([], count: 1, into: encoded)
            var slot: Int32 = 0
            keys.findOrInsert(encoded, &slot)
            grow()
            withUnsafePointer(to: slot) { capture(UnsafeBufferPointer(start: $0, count: 1)) }
        }
        for run in before {
            for start in stride(from: 0, to: run.count, by: Delta.rowsMax) {
                let end = min(start + Delta.rowsMax, run.count)
                emitRun(run, start..<end, emit)
            }
        }
        if !touched.isEmpty { globalRowDue = false }
        for slot in journaled { journalSums(of: slot) }
        journaled.removeAll(keepingCapacity: true)
        for slot in touched where rowCount(slot) == 0 && !keepsGlobalRow { clear(slot) }
        touched.removeAll(keepingCapacity: true)
        before.removeAll(keepingCapacity: true)
        existed.removeAll(keepingCapacity: true)
        epoch += 1
        if keys.isReferredTo, keys.hasMostlyGone {
            keys.forgetSnapshots()
            for distinct in distincts { distinct.filter.forgetSnapshots() }
        }
    }

    /// Emits nothing: in an incomplete epoch, groups may have seen retractions before their insertions, so they have no
    /// valid results.
    override func abandonEpoch() {
        (touched, before, texts, rowsInEpoch) = ([], [], nil, 0)
        journaled = []
        existed = []
        epoch += 1
    }

    /// Drops a group.
    private func clear(_ slot: Int32) {
        takeBackSums(of: slot)
        groups[Int(slot)].count = 0
        for index in heldStates.indices { heldStates[index]._withUnsafeGuaranteedRef { $0.clear(slot) } }
        for index in distincts.indices { distincts[index].filter.clear(slot) }
        keys.remove(slot)
    }

    private func emitRun(_ run: Before, _ range: Range<Int>, _ emit: (Delta) -> Void) {
        var failures: [RowError] = []
        let slots: ArraySlice<Int32> = touched[(run.start + range.lowerBound)..<(run.start + range.upperBound)]
        // The keys are as they were.
        let known: [Column] = range.count == run.count && shown.isEmpty ? run.columns : []
        let now = slots.withUnsafeBufferPointer { outputs($0, known: known, &failures) }
        func exists(_ row: Int) -> Bool { rowCount(slots[slots.startIndex + row]) != 0 || keepsGlobalRow }
        withUnsafeTemporaryAllocation(of: Bool.self, capacity: 3 * range.count) { flags in
            let had = Flags(rebasing: flags[..<range.count])
            let has = Flags(rebasing: flags[range.count..<2 * range.count])
            let isSame = Flags(rebasing: flags[2 * range.count..<3 * range.count])
            for row in 0..<range.count {
                had[row] = existed[run.start + range.lowerBound + row]
                has[row] = exists(row)
            }
            for failure in failures { has[failure.row] = false }
            for failure in run.failures where range.contains(failure.row) {
                had[failure.row - range.lowerBound] = false
            }
            for row in 0..<range.count { isSame[row] = had[row] && has[row] }
            for column in (known.isEmpty ? 0 : spec.groupBy.count)..<run.columns.count {
                now[column].compareEncodings(with: run.columns[column], from: range.lowerBound, isSame)
            }
            withUnsafeTemporaryAllocation(of: Int32.self, capacity: 2 * range.count) { changes in
                var count = 0
                for row in 0..<range.count where !isSame[row] {
                    changes[count] = ~Int32(row + range.lowerBound)
                    if had[row] { count += 1 }
                    changes[count] = Int32(row)
                    if has[row] { count += 1 }
                }
                let old = Delta(columns: run.columns, count: run.count)
                Delta(columns: now, count: range.count).emit(.init(rebasing: changes[..<count]), old: old, emit)
            }
        }
        if failures.isEmpty, run.failures.isEmpty { return }
        reportGroups(run, range, now, failures.filter { exists($0.row) })
    }

    /// Errors of whole groups appear and disappear as rows do.
    private func reportGroups(_ run: Before, _ range: Range<Int>, _ now: [Column], _ failures: [RowError]) {
        let gone = run.failures.filter { range.contains($0.row) && existed[run.start + $0.row] }
        if !gone.isEmpty {
            report(
                gone,
                of: Delta(
                    columns: run.columns, weights: Column.repeating(.bigint(-1), type: .bigint, count: run.count),
                    count: run.count))
        }
        if !failures.isEmpty { report(failures, of: Delta(columns: now, count: range.count)) }
    }

    // MARK: expiry

    override func beginEpoch(watermarks: [RelationID: Int64]) {
        guard let limit = Self.expiryLimit(spec.expiry ?? spec.resultExpiry, watermarks),
            pace.isDue(limit: limit, in: keys)
        else { return }
        pace.begin()
        let live = keys.liveSlots()
        for start in stride(from: 0, to: live.count, by: Delta.rowsMax) {
            let slots = Array(live[start..<min(start + Delta.rowsMax, live.count)])
            let times = slots.withUnsafeBufferPointer { expiryTimes($0) }
            times.withValues(as: Int64.self) { values in
                for (row, slot) in slots.enumerated() where !times.isNull(row) {
                    if row + 8 < slots.count { keys.prepareRemoval(of: slots[row + 8]) }
                    guard values[row] <= limit else {
                        pace.keep(values[row])
                        continue
                    }
                    clear(slot)
                }
            }
        }
    }

    /// The times that decide when groups expire: those of a group column or of a result.
    private func expiryTimes(_ slots: UnsafeBufferPointer<Int32>) -> Column {
        if let expiry = spec.expiry, let position = spec.groupBy.firstIndex(of: expiry.column) {
            return keys.decode(slots)[position].asTimes
        }
        var failures: [RowError] = []
        guard let expiry = spec.resultExpiry, let state = calls[expiry.column].state else {
            preconditionFailure("an expiry is over a group column or a result")
        }
        return state.results(slots, &failures)
    }

    // MARK: snapshots

    private var states: [AggregateState] { heldStates.map { $0.takeUnretainedValue() } }

    /// This is true only if a single row of a snapshot has all the state of a group.
    override var showsWhatItReads: Bool {
        !spec.groupBy.isEmpty && distincts.isEmpty && spec.expiry == nil && spec.resultExpiry == nil
            && !states.contains { $0.isKeptAsRows }
    }

    /// See ``KeyTable/room``.
    var room: Int { keys.room }

    override func showAll(_ emit: (Delta) -> Void) {
        for start in stride(from: 0, to: keys.slotEnd, by: Delta.rowsMax) {
            DecimalScratch.scoped { emit(rows(of: keys.liveSlots(in: start..<start + Int32(Delta.rowsMax)))) }
        }
    }

    /// Groups whose results are errors have no row.
    func rows(of slots: [Int32]) -> Delta {
        var failures: [RowError] = []
        let rows = Delta(columns: slots.withUnsafeBufferPointer { outputs($0, &failures) }, count: slots.count)
        let failed = Set(failures.map(\.row))
        return failed.isEmpty ? rows : rows.kept { !failed.contains($0) }
    }

    /// The groups, then the distinct values of each argument.
    override var tables: [StateTable] {
        let types = keys.encoder.types
        var groups = StateTable(
            keys: keys, key: Array(types.indices), types: types + [.bytea],
            write: { [self] in write($0, $1) }, read: { [self] (rows, list) throws(StateError) in try read(rows, list) }
        )
        groups.prefetch = { [self] slots in
            keys.prefetch(slots)
            self.groups.prefetch(slots)
            for state in states { state.prefetch(slots) }
        }
        groups.journal = journal
        if journal != nil { groups.rowCount = { [self] slot, _ in Int(rowCount(slot)) } }
        // The row of a total depends on who owns the empty key.
        if distincts.isEmpty, !spec.groupBy.isEmpty { groups.drop = clear }

        if groups.drop == nil, !types.isEmpty { groups.removeKeys = { [self] in $0.forEach(clear) } }
        return [groups] + distincts.flatMap { $0.filter.tables(of: keys) }
    }

    /// See ``ColdShape/valueColumns``. A group that keeps rows is read whole anyway.
    var valueColumns: [Int: Int] {
        var (columns, table): ([Int: Int], Int) = ([:], 1)
        for distinct in distincts where !states.contains(where: \.isKeptAsRows) {
            columns[table] = distinct.column
            table += distinct.filter.tables(of: keys).count
        }
        return columns
    }

    /// The groups with their sums and counts as bytes; then, in a list for each, what is kept as rows.
    private func write(_ slots: UnsafeBufferPointer<Int32>, _ body: (Int, Delta) -> Void) {
        let sums: Delta = sums(of: slots)
        let columns: [Column] = sums.columns.dropLast()
        body(0, sums)
        for case (let index, let state as RowsState) in states.enumerated() {
            state.rows(slots) { places, rows in
                body(
                    index + 1,
                    Delta(
                        columns: columns.map { $0.gather(places) } + rows.columns, weights: rows.weights,
                        count: rows.count))
            }
        }
    }

    /// The rows of the first list.
    private func sums(of slots: UnsafeBufferPointer<Int32>) -> Delta {
        withKeys(
            of: slots,
            findPlainStates()
                ? PlainState.column(slots, of: plainStates) : StateBytes.column(slots) { pass($0, passedStates, &$1) })
    }

    private func withKeys(of slots: UnsafeBufferPointer<Int32>, _ sums: Column) -> Delta {
        let key: [Column] = keys.decode(slots)
        let columns: [Column] = Column.list(key.count + 1, rows: slots.count) { $0 < key.count ? key[$0] : sums }
        return Delta(columns: columns, count: slots.count)
    }

    /// Gives the journal a group's sums, in place of those that it has.
    private func journalSums(of slot: Int32) {
        takeBackSums(of: slot)
        let new: Delta = withUnsafePointer(to: slot) { sums(of: UnsafeBufferPointer(start: $0, count: 1)) }
        rememberSums(new, row: 0, of: slot)
        journal?.add(new, slots: CollectionOfOne(slot))
    }

    private func rememberSums(_ sums: Delta, row: Int, of slot: Int32) {
        while journaledSums.count <= Int(slot) { journaledSums.append([]) }
        journaledSums[Int(slot)].removeAll(keepingCapacity: true)
        sums.columns[keys.encoder.types.count].withRaw(row) { journaledSums[Int(slot)].append(contentsOf: $0) }
    }

    /// Retracts the exact bytes that the journal was given, because equal sums may have different bytes.
    private func takeBackSums(of slot: Int32) {
        guard Int(slot) < journaledSums.count, case let count = journaledSums[Int(slot)].count, count > 0 else {
            return
        }
        let ends = ColumnBuffer(capacity: 8)
        ends.base.storeBytes(of: (0, UInt32(count)), as: (UInt32, UInt32).self)
        let bytes = ColumnBuffer(capacity: count)
        bytes.base.copyMemory(from: journaledSums[Int(slot)], byteCount: count)
        journaledSums[Int(slot)].removeAll(keepingCapacity: true)
        let sums = Column(type: .bytea, count: 1, validity: nil, values: ends, bytes: bytes)
        let old: Delta = withUnsafePointer(to: slot) { withKeys(of: UnsafeBufferPointer(start: $0, count: 1), sums) }
        journal?.add(old.negated(), slots: CollectionOfOne(slot))
    }

    /// Sets ``plainStates`` to where the groups' counts and the passed states are now. false unless all are plain.
    private func findPlainStates() -> Bool {
        plainStates.removeAll(keepingCapacity: true)
        plainStates.append(groups.plain(size: 8))
        for state in passedStates {
            guard let plain: PlainState = state.takeUnretainedValue().plain else { return false }
            plainStates.append(plain)
        }
        return true
    }

    @inline(__always)
    private func pass(_ slot: Int32, _ states: [Unmanaged<AggregateState>], _ bytes: inout StateBytes) {
        bytes.pass(&groups[Int(slot)].count)
        for state in states { state._withUnsafeGuaranteedRef { $0.pass(slot, &bytes) } }
    }

    private func read(_ rows: Delta, _ list: Int) throws(StateError) {
        let (width, states) = (keys.encoder.types.count, states)
        guard list == 0 || states.indices.contains(list - 1) && states[list - 1].isKeptAsRows else {
            throw StateError("groups have no list \(list)")
        }
        // A retraction of a group's sums is skipped, because the group's new sums follow and overwrite the old ones.
        if list == 0, rows.count > 0, rows.weight(at: 0) < 0 { return }
        var slots = [Int32](repeating: 0, count: rows.count)
        keys.encoder.encode(Array(rows.columns[..<width]), count: rows.count, into: encoded)
        keys.findOrInsert(encoded, &slots)
        grow()
        pace.keep(.min)
        if list > 0 {
            let columns = Array(rows.columns[width...])
            return slots.withUnsafeBufferPointer { slots in
                withWeights(rows) { states[list - 1].update(slots, columns, $0) }
            }
        }
        globalRowDue = false
        for (row, slot) in slots.enumerated() where journal != nil {
            if rowCount(slot) != 0 { for state in states where !state.isKeptAsRows { state.clear(slot) } }
            if journal?.isResident == true { rememberSums(rows, row: row, of: slot) }
        }
        guard read(rows.columns[width], into: slots) else {
            throw StateError("the sums of a group are of another kind")
        }
        guard !listeners.isEmpty else { return }
        let shown = self.rows(of: slots)
        for listener in listeners { listener(shown) }
    }

    /// Reads the groups' states from their bytes. Returns false if the bytes belong to other kinds of states.
    private func read(_ column: Column, into slots: [Int32]) -> Bool {
        if findPlainStates() {
            return slots.withUnsafeBufferPointer { PlainState.read(column, into: $0, of: plainStates) }
        }
        var isForeign = false
        let passed = passedStates
        column.withText { offsets, sums in
            for (row, slot) in slots.enumerated() {
                let (start, end) = (Int(offsets[row]), Int(offsets[row + 1]))
                var bytes = StateBytes(reading: UnsafeRawBufferPointer(start: sums + start, count: end - start))
                pass(slot, passed, &bytes)
                isForeign = isForeign || bytes.isForeign
            }
        }
        return !isForeign
    }

    override var stateEntries: Int { keys.count + distincts.reduce(0) { $0 + $1.filter.count } }
    override var stateBytes: Int {
        keys.byteCount + groups.byteCount + 8 * journaledSums.count
            + calls.reduce(0) { $0 + ($1.state?.byteCount ?? 0) } + distincts.reduce(0) { $0 + $1.filter.byteCount }
            + shown.reduce(journal?.byteCount ?? 0) { $0 + $1.state.byteCount }
    }
}
