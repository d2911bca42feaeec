internal import CXXHash

/// Assigns rows to session windows, which group a key's rows until there is a gap in their times, such as a user's
/// clicks until a pause of 30 minutes. Each row is emitted with its session's start, and if needed its end.
///
/// A new row can merge two sessions, and a retracted (deleted) row can split one. So at the *barrier*, the end of each
/// step (*epoch*) of the pipeline, the operator retracts the rows whose session has changed, and emits them anew.
/// Sessions that are too old to change are dropped from the state.
final class SessionOperator: Operator {
    private let spec: OperatorKind.Session
    private let types: [DataType]
    private let keys: KeyTable
    /// The rows of each key, ordered by time and then by all columns.
    private let rows: OrderedRows
    /// The sessions of each key, as emitted at the last barrier. An entry's place is the session's start, and its value
    /// is the session's last time.
    private let sessions = RowLists()
    private let encoded = EncodedKeys()
    /// For each key, the number of its changes in this epoch. At the barrier, the position at which these changes end.
    private var changeCounts = StateArray<Int32>()
    /// Changes of this epoch, in the order of arrival.
    private var changes: ContiguousArray<Change> = []
    /// The partitions with changes.
    private var touched: [Int32] = []
    /// The changes of the current partition, by time.
    private var chain: ContiguousArray<Change> = []
    /// The net change of each row's weight, by row number. It is used only during a barrier.
    private var net = StateArray<Int64>()
    private var pace = ExpiryPace()

    /// The times of a session's first and last row.
    private struct Session: Equatable {
        var start: Int64
        var last: Int64

        var entry: RowLists.Entry { RowLists.Entry(place: start, value: last, row: 0) }
    }

    private struct Change {
        var time: Int64
        /// The time up to which the row lasts.
        var last: Int64
        var row: Int32
        var slot: Int32
        var weight: Int64
    }

    /// The changes of one partition, by time.
    private typealias Changes = ContiguousArray<Change>.SubSequence

    /// Rows to emit, with their sessions.
    private struct Output {
        var rows: [Int32] = []
        var starts: [Int64] = []
        var ends: [Int64] = []
        var weights: [Int64] = []

        mutating func append(_ row: Int32, _ session: Session, _ weight: Int64) {
            guard weight != 0 else { return }
            rows.append(row)
            starts.append(session.start)
            ends.append(session.last)
            weights.append(weight)
        }
    }

    init(_ spec: OperatorKind.Session, types: [DataType]) {
        self.spec = spec
        self.types = types
        keys = KeyTable(encoder: KeyEncoder(types: spec.partitionBy.map { types[$0] }, equality: .sql))
        let time = SortKey(column: spec.time, descending: false, nullsFirst: false)
        rows = OrderedRows(types: types, order: [time], keys: keys)
    }

    private func last(_ entry: OrderedRows.Entry) -> Int64 {
        spec.until.map { rows.store.timestamp(column: $0, row: entry.row) } ?? entry.place
    }

    private func session(_ slot: Int32, _ position: Int) -> Session {
        let entry: RowLists.Entry = sessions[slot, position]
        return Session(start: entry.place, last: entry.value)
    }

    // MARK: input

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {
        let times = delta.columns[spec.time]
        guard times.validity != nil else { return keep(delta) }
        let none = (0..<delta.count).filter { times.isNull($0) }.map { Int32($0) }
        if !none.isEmpty {
            let part = none.withUnsafeBufferPointer { delta.gather($0) }
            let null = Column.repeating(.null, type: types[spec.time], count: part.count)
            let bounds = spec.emitsEnd ? [null, null] : [null]
            emit(Delta(columns: part.columns + bounds, weights: part.weights, count: part.count))
        }
        let timed = (0..<delta.count).filter { !times.isNull($0) }.map { Int32($0) }
        if !timed.isEmpty { keep(timed.withUnsafeBufferPointer { delta.gather($0) }) }
    }

    private func keep(_ delta: Delta) {
        if spec.expiry != nil { pace.note(delta.columns[spec.time]) }
        keys.encoder.encode(spec.partitionBy, of: delta, into: encoded)
        var slots = [Int32](repeating: 0, count: delta.count)
        keys.findOrInsert(encoded, &slots)
        rows.lists.grow(to: Int(keys.slotEnd))
        sessions.grow(to: Int(keys.slotEnd))
        changeCounts.grow(to: Int(keys.slotEnd), with: 0)
        slots.withUnsafeBufferPointer { rows.lists.prefetch($0) }
        for (entry, slot) in zip(rows.store(delta), slots) {
            if changeCounts[Int(slot)] == 0 { touched.append(slot) }
            changeCounts[Int(slot)] += 1
            let last: Int64 = last(entry)
            let row: Int32 = rows.add(entry, to: slot)
            changes.append(Change(time: entry.place, last: last, row: row, slot: slot, weight: entry.value))
        }
    }

    // MARK: barrier

    override func flush(_ emit: (Delta) -> Void) { applyChanges(telling: true, emit) }

    override func takeBack(_ rows: Delta) {
        process(rows, port: 0) { _ in }
        applyChanges(telling: false) { _ in }
    }

    /// Updates the sessions for this epoch's changes. `telling` says whether to emit the rows whose session has
    /// changed.
    private func applyChanges(telling: Bool, _ emit: (Delta) -> Void) {
        var output = Output()
        let order: [Int32] = groupChanges()
        var start: Int = 0
        for (index, slot) in touched.enumerated() {
            if index % 256 == 0 { touched[index...].prefix(256).withUnsafeBufferPointer { sessions.prefetch($0) } }
            let end = Int(exchange(&changeCounts[Int(slot)], with: 0))
            collect(exchange(&start, with: end)..<end, of: order)
            if !extend(slot, &output) { settle(slot, telling: telling, &output) }
            if output.rows.count >= Delta.rowsMax { pass(&output, emit) }
        }
        pass(&output, emit)
        rows.tidy()
        sessions.tidy()
        for slot in touched where rows.count(of: slot) == 0 { remove(slot) }
        touched.removeAll(keepingCapacity: true)
        changes.removeAll(keepingCapacity: true)
    }

    /// The numbers of all changes, partition by partition.
    private func groupChanges() -> [Int32] {
        var sum: Int32 = 0
        for slot in touched { sum += exchange(&changeCounts[Int(slot)], with: sum) }
        return [Int32](unsafeUninitializedCapacity: changes.count) { order, count in
            for change in changes {
                order[Int(changeCounts[Int(change.slot)])] = Int32(truncatingIfNeeded: count)
                changeCounts[Int(change.slot)] += 1
                count += 1
            }
        }
    }

    /// Puts a partition's changes into ``chain``, by time; changes of the same time stay in the order of arrival.
    private func collect(_ places: Range<Int>, of order: [Int32]) {
        chain.removeAll(keepingCapacity: true)
        var isOrdered = true
        changes.withUnsafeBufferPointer { changes in
            for place in places {
                if place + 24 < order.count {
                    cache_prefetch(changes.baseAddress?.advanced(by: Int(order[place + 24])))
                }
                let change = changes[Int(order[place])]
                if let earlier = chain.last, change.time < earlier.time { isOrdered = false }
                chain.append(change)
            }
        }
        // The standard library's sort is stable.
        if !isOrdered { chain.sort { $0.time < $1.time } }
    }

    /// Handles the usual case: rows at the end of a partition that do not change another row's session. Returns false
    /// for any other case.
    private func extend(_ slot: Int32, _ output: inout Output) -> Bool {
        guard !spec.emitsEnd, chain.allSatisfy({ $0.weight > 0 }) else { return false }
        var count: Int = sessions.count(of: slot)
        var newest: Session? = count > 0 ? session(slot, count - 1) : nil
        if let newest, chain[0].time < newest.start { return false }
        for change in chain {
            var own = Session(start: change.time, last: change.last)
            if let newest, change.time <= end(of: newest.last) {
                own = Session(start: newest.start, last: max(newest.last, change.last))
                sessions.add(own.last &- newest.last, at: count - 1, in: slot)
            } else {
                sessions.insert(own.entry, at: count, in: slot)
                count += 1
            }
            output.append(change.row, own, change.weight)
            newest = own
        }
        return true
    }

    private func pass(_ output: inout Output, _ emit: (Delta) -> Void) {
        let all: Output = exchange(&output, with: Output())
        rows.store.forEachChunk(of: all.rows) { chunk in
            var columns = all.rows[chunk].withUnsafeBufferPointer { rows.store.gather($0) }
            columns.append(timestamps(Array(all.starts[chunk])))
            if spec.emitsEnd { columns.append(timestamps(all.ends[chunk].map { end(of: $0) })) }
            emit(Delta(columns: columns, weights: Column.bigints(Array(all.weights[chunk])), count: chunk.count))
        }
    }

    /// The end of a session whose last row has this time, limited to the largest time. Infinite times are sessions of
    /// their own.
    private func end(of last: Int64) -> Int64 {
        if last == Timestamp.infinity || last == Timestamp.negativeInfinity { return last }
        let (end, overflow) = last.addingReportingOverflow(spec.gap)
        return overflow ? Timestamp.infinity - 1 : end
    }

    private func timestamps(_ values: [Int64]) -> Column {
        Column(type: types[spec.time], count: values.count) { (out: UnsafeMutableBufferPointer<Int64>) in
            for row in values.indices { out[row] = values[row] }
        }
    }

    /// Finds the sessions of one partition again near its changes, and emits the rows whose session changed.
    private func settle(_ slot: Int32, telling: Bool, _ output: inout Output) {
        net.grow(to: Int(rows.store.rowEnd), with: 0)
        for change in chain { net[Int(change.row)] += change.weight }
        var rest: Changes = chain[...]
        while let first: Change = rest.first {
            // A change can only affect sessions that are at most a gap away. Changes that share a session go together.
            let lower: Int = firstSession(slot) { end(of: $0) >= first.time }
            var upper: Int = lower
            var reach: Int64 = first.time
            let near: Changes = rest.prefix { change in
                guard change.time <= reach else { return false }
                upper = max(upper, sessions.search(slot) { $0.place <= end(of: change.last) })
                reach = max(
                    reach, end(of: upper > lower ? max(change.last, session(slot, upper - 1).last) : change.last))
                return true
            }
            rest = rest[near.endIndex...]
            let old: [Session] = (lower..<upper).map { session(slot, $0) }
            let now: [Session] = sessions(slot, old, near)
            sessions.remove(lower..<upper, in: slot)
            for (index, session) in now.enumerated() { sessions.insert(session.entry, at: lower + index, in: slot) }
            if telling { tell(slot, old, now, near, &output) }
        }
        for change in chain { net[Int(change.row)] = 0 }
    }

    /// The position of the first session whose last time passes a test. Later times must pass it too.
    private func firstSession(_ slot: Int32, endingIn passes: (Int64) -> Bool) -> Int {
        let later: Int = sessions.search(slot) { !passes($0.place) }
        return later > 0 && passes(session(slot, later - 1).last) ? later - 1 : later
    }

    /// Computes the new sessions of the rows that were in the `touched` sessions or have changed.
    private func sessions(_ slot: Int32, _ touched: [Session], _ changes: Changes) -> [Session] {
        var chunks: [Session] = []
        var removed = changes.filter { net[Int($0.row)] < 0 }.map(\.time)[...]
        for session in touched {
            while let gone = removed.first, gone < session.start { removed.removeFirst() }
            guard let gone = removed.first, gone <= session.last else {
                chunks.append(session)
                continue
            }
            // A gap can only be where a row was removed.
            var first: Int = rows.lists.search(slot) { $0.place < session.start }
            for time in removed.prefix(while: { $0 <= session.last }) + [session.last] {
                let end: Int = rows.lists.search(slot) { $0.place <= time }
                guard end > first else { continue }
                chunks.append(Session(start: rows.lists[slot, first].place, last: last(rows.lists[slot, end - 1])))
                first = end
            }
        }
        for change in changes where net[Int(change.row)] > 0 {
            chunks.append(Session(start: change.time, last: change.last))
        }
        chunks.sort { ($0.start, $0.last) < ($1.start, $1.last) }
        var merged: [Session] = []
        for chunk in chunks {
            if let last = merged.last, chunk.start <= end(of: last.last) {
                merged[merged.count - 1].last = max(last.last, chunk.last)
            } else {
                merged.append(chunk)
            }
        }
        return merged
    }

    /// Visits the rows in a span of time, with their first times and weights.
    private func walk(_ slot: Int32, _ from: Int64, _ to: Int64, _ body: (Int32, Int64, Int64) -> Void) {
        rows.lists.forEach(slot, rows.lists.search(slot) { $0.place < from }..<Int.max) { entry in
            guard entry.place <= to else { return false }
            body(entry.row, entry.place, entry.value)
            return true
        }
    }

    /// Emits the difference between the old and the new sessions. Sessions with the same start (and the same end, if it
    /// is emitted) count as the same session, of which only the changed rows are emitted.
    private func tell(
        _ slot: Int32, _ old: [Session], _ now: [Session], _ changes: Changes, _ output: inout Output
    ) {
        var (i, j) = (0, 0)
        while i < old.count || j < now.count {
            if i < old.count, j < now.count, old[i].start == now[j].start,
                !spec.emitsEnd || old[i].last == now[j].last
            {
                let common = min(old[i].last, now[j].last)
                var previous: Int32 = -1
                for change in within(changes, old[i].start, common).sorted(by: { $0.row < $1.row })
                where change.row != previous {
                    output.append(change.row, now[j], net[Int(change.row)])
                    previous = change.row
                }
                if common < old[i].last { retract(slot, old[i], from: common + 1, changes, &output) }
                if common < now[j].last {
                    walk(slot, common + 1, now[j].last) { output.append($0, now[j], $2) }
                }
                i += 1
                j += 1
            } else if j == now.count || i < old.count && old[i].start <= now[j].start {
                retract(slot, old[i], from: old[i].start, changes, &output)
                i += 1
            } else {
                walk(slot, now[j].start, now[j].last) { output.append($0, now[j], $2) }
                j += 1
            }
        }
    }

    /// Retracts the emitted rows of a session from a time on.
    private func retract(
        _ slot: Int32, _ session: Session, from start: Int64, _ changes: Changes, _ output: inout Output
    ) {
        walk(slot, start, session.last) { output.append($0, session, net[Int($0)] - $2) }
        // Retracts removed rows too, with their full weight.
        var previous: Int32 = -1
        for change in within(changes, start, session.last).sorted(by: { $0.row < $1.row })
        where change.row != previous && isGone(change, slot) {
            output.append(change.row, session, net[Int(change.row)])
            previous = change.row
        }
    }

    private func isGone(_ change: Change, _ slot: Int32) -> Bool {
        let wanted = OrderedRows.Entry(place: change.time, value: 0, row: change.row)
        let position: Int = rows.lists.search(slot) { rows.compare($0, wanted) < 0 }
        return position == rows.count(of: slot) || rows.lists[slot, position].row != change.row
    }

    private func within(_ changes: Changes, _ from: Int64, _ to: Int64) -> Changes {
        var (low, high) = (changes.startIndex, changes.endIndex)
        while low < high {
            let middle = (low + high) / 2
            if changes[middle].time < from { low = middle + 1 } else { high = middle }
        }
        var end = low
        while end < changes.endIndex, changes[end].time <= to { end += 1 }
        return changes[low..<end]
    }

    // MARK: expiry

    private func remove(_ slot: Int32) {
        rows.removeAll(of: slot)
        sessions.remove(0..<sessions.count(of: slot), in: slot)
        keys.remove(slot)
    }

    override func beginEpoch(watermarks: [RelationID: Int64]) {
        guard let limit = Self.expiryLimit(spec.expiry, watermarks), pace.isDue(limit: limit, in: keys)
        else { return }
        pace.begin()
        let live = keys.liveSlots()
        for (index, slot) in live.enumerated() {
            if index + 8 < live.count { keys.prepareRemoval(of: live[index + 8]) }
            // No new row can come near a session whose last row is this old.
            let closed: Int = firstSession(slot) { $0 > limit }
            guard closed < sessions.count(of: slot) else {
                remove(slot)
                continue
            }
            let oldest: Session = session(slot, closed)
            pace.keep(oldest.last)
            guard closed > 0 else { continue }
            rows.expire(0..<rows.lists.search(slot) { $0.place < oldest.start }, of: slot)
            sessions.remove(0..<closed, in: slot)
        }
        rows.freeRows()
    }

    override var tables: [StateTable] {
        var table: StateTable = rows.table(key: spec.partitionBy, read: takeBack)
        table.removeKeys = { [self] slots in
            slots.forEach(remove)
            rows.freeRows()
        }
        return [table]
    }

    override var stateEntries: Int { rows.store.count }
    override var stateBytes: Int {
        rows.byteCount + keys.byteCount + sessions.byteCount + changeCounts.byteCount + net.byteCount
    }
}
