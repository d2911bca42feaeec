/// Session windows. A row belongs to the session that its time falls into. The barrier emits again the rows whose
/// session changed, because a new row joined two sessions or a retraction split one.
final class SessionOperator: Operator {
    private let spec: OperatorKind.Session
    private let types: [DataType]
    private let keys: KeyTable
    private let rows: RowStore
    private let encoded = EncodedKeys()
    private var partitions = ContiguousArray<Partition>()
    /// Changes of this epoch, in the order of arrival. Those of one partition are linked.
    private var changes: ContiguousArray<Change> = []
    /// The partitions with changes.
    private var touched: [Int32] = []
    /// The changes of the current partition, by time.
    private var chain: ContiguousArray<Change> = []
    /// Rows that were removed in this epoch. They are kept until the barrier, since they have to be retracted.
    private var leaving: [Int32] = []
    /// During a barrier: the net change of each row, by row number.
    private var net = ContiguousArray<Int64>()
    private var pace = ExpiryPace()

    private struct Partition {
        /// By time, then all columns.
        var bag = SortedBag<Stamped>()
        /// As emitted at the last barrier, ascending.
        var sessions: [Session] = []
        /// The numbers of its first and last change in this epoch; −1 for none.
        var firstChange: Int32 = -1
        var lastChange: Int32 = -1
    }

    /// A row's number and its first time, so that most comparisons need not look the row up.
    private struct Stamped {
        var time: Int64
        var row: Int32
    }

    /// The times of a session's first and last row.
    private struct Session: Equatable {
        var start: Int64
        var last: Int64
    }

    private struct Change {
        var time: Int64
        /// The last time of the row.
        var last: Int64
        var row: Int32
        /// The number of the partition's next change.
        var next: Int32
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
        rows = RowStore(types: types)
    }

    /// Compares by time, then by all columns from left to right, then by what they print.
    private func order(_ a: Stamped, _ b: Stamped) -> Int {
        a.time != b.time ? (a.time < b.time ? -1 : 1) : a.row == b.row ? 0 : rows.compareWhole(a.row, b.row)
    }

    private func last(_ row: Int32) -> Int64 { rows.timestamp(column: spec.until ?? spec.time, row: row) }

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
        keys.encoder.encode(spec.partitionBy.map { delta.columns[$0] }, count: delta.count, into: encoded)
        withUnsafeTemporaryAllocation(of: Int32.self, capacity: delta.count * 3) { memory in
            let base = memory.baseAddress.unsafelyUnwrapped
            let (slots, indices, numbers) = (base, base + delta.count, base + 2 * delta.count)
            keys.findOrInsert(encoded, slots)
            if partitions.count < Int(keys.slotEnd) {
                partitions.append(
                    contentsOf: repeatElement(
                        Partition(), count: max(Int(keys.slotEnd) - partitions.count, partitions.count)))
            }
            for row in 0..<delta.count { indices[row] = Int32(row) }
            rows.insert(delta.columns, rows: UnsafeBufferPointer(start: indices, count: delta.count), numbers: numbers)
            delta.columns[spec.time].withValues(as: Int64.self) { times in
                for row in 0..<delta.count {
                    add(numbers[row], at: times[row], weight: delta.weight(at: row), to: slots[row])
                }
            }
        }
    }

    private func add(_ number: Int32, at time: Int64, weight: Int64, to slot: Int32) {
        func note(_ row: Int32) {
            let number = Int32(truncatingIfNeeded: changes.count)
            changes.append(Change(time: time, last: last(row), row: row, next: -1, weight: weight))
            let previous = partitions[Int(slot)].lastChange
            if previous >= 0 {
                changes[Int(previous)].next = number
            } else {
                partitions[Int(slot)].firstChange = number
                touched.append(slot)
            }
            partitions[Int(slot)].lastChange = number
        }
        guard weight != 0 else {
            // The key may be new. If it has no rows, the barrier drops it.
            note(number)
            leaving.append(number)
            return
        }
        keys.noteChange(slot)
        switch partitions[Int(slot)].bag.add(Stamped(time: time, row: number), weight: weight, order: order) {
        case .inserted: note(number)
        case .merged(let stored):
            note(stored.row)
            rows.remove(number)
        case .removed(let stored):
            note(stored.row)
            leaving.append(stored.row)
            if stored.row != number { rows.remove(number) }
        }
    }

    // MARK: barrier

    override func flush(_ emit: (Delta) -> Void) {
        guard !changes.isEmpty else { return }
        if net.count < Int(rows.rowEnd) {
            net.append(contentsOf: repeatElement(0, count: max(Int(rows.rowEnd) - net.count, net.count)))
        }
        var output = Output()
        for slot in touched {
            collect(Int(slot))
            if !extend(Int(slot), &output) { settle(Int(slot), &output) }
            if output.rows.count >= Delta.rowsMax { pass(&output, emit) }
        }
        pass(&output, emit)
        for row in leaving { rows.remove(row) }
        leaving.removeAll(keepingCapacity: true)
        for slot in touched where partitions[Int(slot)].bag.count == 0 { remove(slot) }
        touched.removeAll(keepingCapacity: true)
        changes.removeAll(keepingCapacity: true)
    }

    /// Puts a partition's changes into ``chain``, by time; changes of the same time stay in the order of arrival.
    private func collect(_ slot: Int) {
        chain.removeAll(keepingCapacity: true)
        var next = partitions[slot].firstChange
        var isOrdered = true
        while next >= 0 {
            let change = changes[Int(next)]
            if let last = chain.last, change.time < last.time { isOrdered = false }
            chain.append(change)
            next = change.next
        }
        (partitions[slot].firstChange, partitions[slot].lastChange) = (-1, -1)
        // The standard library's sort is stable.
        if !isOrdered { chain.sort { $0.time < $1.time } }
    }

    /// Handles the usual case: rows at the end of a partition that do not change another row's session. Returns false
    /// for any other case.
    private func extend(_ slot: Int, _ output: inout Output) -> Bool {
        guard !spec.emitsEnd, chain.allSatisfy({ $0.weight > 0 }) else { return false }
        if let newest = partitions[slot].sessions.last, chain[0].time < newest.start { return false }
        for change in chain {
            let newest = partitions[slot].sessions.count - 1
            if newest >= 0, change.time <= end(of: partitions[slot].sessions[newest].last) {
                let last = partitions[slot].sessions[newest].last
                partitions[slot].sessions[newest].last = max(last, change.last)
            } else {
                partitions[slot].sessions.append(Session(start: change.time, last: change.last))
            }
            output.append(change.row, partitions[slot].sessions[partitions[slot].sessions.count - 1], change.weight)
        }
        return true
    }

    private func pass(_ output: inout Output, _ emit: (Delta) -> Void) {
        guard !output.rows.isEmpty else { return }
        var columns = output.rows.withUnsafeBufferPointer { rows.gather($0) }
        columns.append(timestamps(output.starts))
        if spec.emitsEnd { columns.append(timestamps(output.ends.map { end(of: $0) })) }
        Delta(columns: columns, weights: Column.bigints(output.weights), count: output.rows.count).forEachBatch(emit)
        output = Output()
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
    private func settle(_ slot: Int, _ output: inout Output) {
        let changes = chain[...]
        guard let first = changes.first else { return }
        for change in changes { net[Int(change.row)] += change.weight }
        defer { for change in changes { net[Int(change.row)] = 0 } }
        let old = partitions[slot].sessions
        // A change can only affect sessions that are at most a gap away.
        let (from, to) = (first.time, changes.reduce(first.last) { max($0, $1.last) })
        let lower = Self.lowerBound(old) { end(of: $0.last) < from }
        let upper = Self.lowerBound(old) { $0.start <= end(of: to) }
        let touched = Array(old[lower..<max(lower, upper)])
        let now = sessions(slot, touched, changes)
        partitions[slot].sessions.replaceSubrange(lower..<max(lower, upper), with: now)
        tell(slot, touched, now, changes, &output)
    }

    /// The number of sessions at the start for which `isBefore` holds.
    private static func lowerBound(_ sessions: [Session], _ isBefore: (Session) -> Bool) -> Int {
        var (low, high) = (0, sessions.count)
        while low < high {
            let middle = (low + high) / 2
            if isBefore(sessions[middle]) { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// The sessions of the rows that are in these sessions or have changed.
    private func sessions(_ slot: Int, _ touched: [Session], _ changes: Changes) -> [Session] {
        var pieces: [Session] = []
        var removed = changes.filter { net[Int($0.row)] < 0 }.map(\.time)[...]
        for session in touched {
            while let gone = removed.first, gone < session.start { removed.removeFirst() }
            guard let gone = removed.first, gone <= session.last else {
                pieces.append(session)
                continue
            }
            // A row was removed, so there may be a gap between the others.
            walk(slot, session.start, session.last) { row, first, _ in
                let final = last(row)
                if let piece = pieces.last, piece.start >= session.start, first <= end(of: piece.last) {
                    pieces[pieces.count - 1].last = max(piece.last, final)
                } else {
                    pieces.append(Session(start: first, last: final))
                }
            }
        }
        for change in changes where net[Int(change.row)] > 0 {
            pieces.append(Session(start: change.time, last: change.last))
        }
        pieces.sort { ($0.start, $0.last) < ($1.start, $1.last) }
        var merged: [Session] = []
        for piece in pieces {
            if let last = merged.last, piece.start <= end(of: last.last) {
                merged[merged.count - 1].last = max(last.last, piece.last)
            } else {
                merged.append(piece)
            }
        }
        return merged
    }

    /// Visits the rows in a span of time, with their first times and weights.
    private func walk(_ slot: Int, _ from: Int64, _ to: Int64, _ body: (Int32, Int64, Int64) -> Void) {
        partitions[slot].bag.forEach(from: { $0.time < from }) { stamped, weight in
            guard stamped.time <= to else { return false }
            body(stamped.row, stamped.time, weight)
            return true
        }
    }

    /// Sessions with the same start (and the same end, if it is emitted) are the same session: only their changed rows
    /// are emitted.
    private func tell(
        _ slot: Int, _ old: [Session], _ now: [Session], _ changes: Changes, _ output: inout Output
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
        _ slot: Int, _ session: Session, from start: Int64, _ changes: Changes, _ output: inout Output
    ) {
        walk(slot, start, session.last) { output.append($0, session, net[Int($0)] - $2) }
        // Retracts removed rows too, with their full weight.
        var previous: Int32 = -1
        for change in within(changes, start, session.last).sorted(by: { $0.row < $1.row })
        where change.row != previous && isGone(change.row, slot) {
            output.append(change.row, session, net[Int(change.row)])
            previous = change.row
        }
    }

    private func isGone(_ row: Int32, _ slot: Int) -> Bool {
        var isThere = false
        let wanted = Stamped(time: rows.timestamp(column: spec.time, row: row), row: row)
        partitions[slot].bag.forEach(from: { order($0, wanted) < 0 }) { found, _ in
            isThere = found.row == row
            return false
        }
        return !isThere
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
        partitions[Int(slot)] = Partition()
        keys.remove(slot)
    }

    override func beginEpoch(watermarks: [RelationID: Int64]) {
        guard let limit = Self.expiryLimit(spec.expiry, watermarks), pace.isDue(limit: limit, entries: rows.count)
        else {
            return
        }
        pace.begin()
        let live = keys.liveSlots()
        for (index, slot) in live.enumerated() {
            if index + 8 < live.count { keys.prepareRemoval(of: live[index + 8]) }
            let partition = Int(slot)
            // No new row can come near a session whose last row is this old.
            let closed = Self.lowerBound(partitions[partition].sessions) { $0.last <= limit }
            if closed > 0 {
                let end = partitions[partition].sessions[closed - 1].last
                var gone: [Int32] = []
                partitions[partition].bag.forEach { stamped, _ in
                    guard stamped.time <= end else { return false }
                    gone.append(stamped.row)
                    return true
                }
                partitions[partition].bag.removeFirst(gone.count)
                partitions[partition].sessions.removeFirst(closed)
                for row in gone { rows.remove(row) }
            }
            if let oldest = partitions[partition].sessions.first { pace.keep(oldest.last) } else { remove(slot) }
        }
    }

    override var tables: [StateTable] {
        [
            StateTable(rows, keys: keys, key: spec.partitionBy, of: self) { [self] slot, add in
                partitions[slot].bag.forEach { stamped, weight in
                    add(stamped.row, weight)
                    return true
                }
            }
        ]
    }

    override var stateEntries: Int { rows.count }
    override var stateBytes: Int {
        rows.byteCount + keys.byteCount + partitions.capacity * MemoryLayout<Partition>.stride + rows.count
            * MemoryLayout<Stamped>.stride
    }
}
