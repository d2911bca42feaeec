/// The operator for AS OF joins, which pair each left row with the nearest right row in time, its *partner*. An example
/// is a trade with the last price before it. A join that looks ahead in time sorts in reverse, so *early* and *late*
/// refer to the order of ``AsOfSide``.
///
/// All rows wait for the end of the *epoch*, the pipeline's present step. Then the right side's changes are applied
/// first, and the stored left rows whose partner has changed are retracted and emitted anew. So the epoch's left rows
/// meet their partners only once. If the plan sets `waits`, a left row arrives only when its partner is final, so the
/// row is not stored and never retracted.
final class AsOfOperator: Operator {
    private typealias Entry = AsOfSide.Entry

    private let spec: OperatorKind.AsOf
    private let left: AsOfSide
    private let right: AsOfSide
    /// A right row can be the partner of a left row if comparing their times gives less than this value.
    private let reach: Int
    private var batches: (left: [Delta], right: [Delta]) = ([], [])
    private var batchBytes: Int = 0
    private var watermarks: [RelationID: Int64] = [:]

    private struct Change {
        var entry: Entry
        var slot: Int32
        /// The key's slot on the left, or −1.
        var leftSlot: Int32
    }

    /// A stored left row, with the partner that it had before this epoch.
    private struct Shown {
        var entry: Entry
        var rightSlot: Int32
        var partner: Int32
    }

    init(_ spec: OperatorKind.AsOf, left: [DataType], right: [DataType]) throws(GraphError) {
        guard
            (spec.leftKeys + [spec.leftTime]).map({ left[$0] })
                == (spec.rightKeys + [spec.rightTime]).map({ right[$0] })
        else { throw GraphError("the keys and times of a join have the same types on both sides") }
        self.spec = spec
        reach = spec.comparison.isStrict ? 0 : 1
        let looksBack: Bool = spec.comparison.looksBack
        self.left = AsOfSide(types: left, key: spec.leftKeys, time: spec.leftTime, looksBack: looksBack, tieBy: [])
        self.right = AsOfSide(
            types: right, key: spec.rightKeys, time: spec.rightTime, looksBack: looksBack, tieBy: spec.tieBy)
    }

    override func beginEpoch(watermarks: [RelationID: Int64]) {
        // While a source loads a table for a second time, the events that look it up wait. They still need the versions
        // of their own times, so the watermark is held at the time from which they wait.
        let awaited: [RelationID] = spec.isLookup == true ? spec.leftExpiry?.sources ?? [] : []
        self.watermarks = watermarks
        for table in awaited {
            if let time: Int64 = watermarks[table].flatMap(LoadWatermark.holdTime) { self.watermarks[table] = time }
        }
    }

    override func process(_ delta: Delta, port: Int, emit: (Delta) -> Void) {
        let side: AsOfSide = port == 0 ? left : right
        let rows: Delta = side.mayHaveNulls(delta) ? delta.kept { side.canMatch(delta, $0) } : delta
        if port == 0, rows.count < delta.count { showAlone(delta.kept { !side.canMatch(delta, $0) }, emit) }
        guard rows.count > 0 else { return }
        batchBytes += rows.byteCount
        if port == 0 { batches.left.append(rows) } else { batches.right.append(rows) }
    }

    override func flush(_ emit: (Delta) -> Void) {
        changeRight(emit)
        for delta in batches.left where stop?.endsWork() != true { changeLeft(delta, emit) }
        defer { abandonEpoch() }
        left.tidy()
        right.tidy()
        // Rows expire only after the flush, because a view's old rows may arrive in the operator's first epoch.
        guard let final: Int64 = Self.expiryLimit(spec.leftExpiry, watermarks) else { return }
        left.expire(through: final, kept: 0)
        if let passed: Int64 = Self.expiryLimit(spec.rightExpiry, watermarks) {
            // The newest expired right row is kept, because later left rows may need it.
            right.expire(through: min(final, passed), kept: 1)
        }
    }

    /// Also forgets the watermarks, because a later worker may roll the rows back to a snapshot.
    override func abandonEpoch() { (batches, batchBytes, watermarks) = (([], []), 0, [:]) }

    /// Finds the latest right row that can be the partner of a left row.
    private func partner(of entry: Entry, in slot: Int32) -> Entry? {
        guard slot >= 0 else { return nil }
        var end: Int = right.rows.lists.search(slot) { right.compareTimes($0, entry, of: left) < reach }
        while end > 0, right.rows.lists[slot, end - 1].value < 0 { end -= 1 }
        return end > 0 ? right.rows.lists[slot, end - 1] : nil
    }

    private func changeLeft(_ delta: Delta, _ emit: (Delta) -> Void) {
        let encoded: EncodedKeys = left.encode(delta)
        if spec.waits, spec.comparison.looksBack, delta.columns[spec.leftTime].type.storage == .int64 {
            return show(delta, partners(of: delta, in: right.find(encoded)), emit)
        }
        let entries: [Entry] = left.rows.store(delta)
        let partners: [Int32] = zip(entries, right.find(encoded)).map { partner(of: $0, in: $1)?.row ?? -1 }
        if spec.waits {
            for entry in entries { left.rows.store.remove(entry.row) }
        } else {
            for (entry, slot) in zip(entries, left.insertKeys(encoded, of: delta)) { left.add(entry, to: slot) }
        }
        show(delta, partners, emit)
    }

    /// Finds the partners of left rows that are not stored, and whose times are timestamps.
    private func partners(of delta: Delta, in slots: [Int32]) -> [Int32] {
        delta.columns[spec.leftTime].withValues(as: Int64.self) { times in
            var found: [Entry?] = slots.indices.map { row in
                partner(of: Entry(place: times[row], value: 0, row: -1), in: slots[row])
            }
            if let leftCommit: Int = spec.leftCommit, let rightCommit: Int = spec.rightCommit {
                delta.columns[leftCommit].withValues(as: Int32.self) { commits in
                    for row in found.indices where found[row]?.place == times[row] {
                        found[row] = version(in: slots[row], at: times[row], upTo: commits[row], rightCommit)
                    }
                }
            }
            return found.map { $0?.row ?? -1 }
        }
    }

    /// A key's last version before this append time, or at that time and of a transaction up to `commit`. The versions
    /// of one append lie in the order of their transactions, which the column `numbers` has.
    private func version(in slot: Int32, at time: Int64, upTo commit: Int32, _ numbers: Int) -> Entry? {
        let store: RowStore = right.rows.store
        let end: Int = right.rows.lists.search(slot) { entry in
            guard entry.place == time else { return entry.place < time }
            let number: Column = [entry.row].withUnsafeBufferPointer { store.gather(column: numbers, $0) }
            return number.withValues(as: Int32.self) { $0[0] <= commit }
        }
        return end > 0 ? right.rows.lists[slot, end - 1] : nil
    }

    private func changeRight(_ emit: (Delta) -> Void) {
        var changes: [Change] = []
        for delta in batches.right {
            let encoded: EncodedKeys = right.encode(delta)
            let slots = zip(right.insertKeys(encoded, of: delta), left.find(encoded))
            changes += zip(right.rows.store(delta), slots).map { Change(entry: $0, slot: $1.0, leftSlot: $1.1) }
        }
        let shown: [Shown] = reached(by: changes.filter { $0.leftSlot >= 0 })
        for change in changes { right.add(change.entry, to: change.slot) }
        for start in stride(from: 0, to: shown.count, by: Delta.rowsMax) {
            var (numbers, weights, before, now): ([Int32], [Int64], [Int32], [Int32]) = ([], [], [], [])
            for row in shown[start...].prefix(Delta.rowsMax) {
                let found: Int32 = partner(of: row.entry, in: row.rightSlot)?.row ?? -1
                guard found != row.partner else { continue }
                numbers.append(row.entry.row)
                weights.append(row.entry.value)
                before.append(row.partner)
                now.append(found)
            }
            guard !numbers.isEmpty else { continue }
            let columns: [Column] = numbers.withUnsafeBufferPointer { left.rows.store.gather($0) }
            let rows: Delta = Delta(columns: columns, weights: Column.bigints(weights), count: numbers.count)
            show(rows.negated(), before, emit)
            show(rows, now, emit)
        }
    }

    /// Finds the left rows whose partner may change. They reach from the time of a change up to the first row whose
    /// partner is later than the change.
    private func reached(by changes: [Change]) -> [Shown] {
        let sorted: [Change] = changes.sorted {
            $0.slot != $1.slot ? $0.slot < $1.slot : right.compareTimes($0.entry, $1.entry, of: right) < 0
        }
        var shown: [Shown] = []
        // The position behind the last row of this key that is listed.
        var listed: (slot: Int32, end: Int) = (-1, 0)
        for change in sorted {
            let first: Int = left.rows.lists.search(change.leftSlot) {
                right.compareTimes(change.entry, $0, of: left) >= reach
            }
            listed = (change.slot, listed.slot == change.slot ? max(listed.end, first) : first)
            left.rows.lists.forEach(change.leftSlot, listed.end..<Int.max) { entry in
                let found: Entry? = partner(of: entry, in: change.slot)
                if let found, right.compareTimes(found, change.entry, of: right) > 0 { return false }
                shown.append(Shown(entry: entry, rightSlot: change.slot, partner: found?.row ?? -1))
                listed.end += 1
                return true
            }
        }
        return shown
    }

    /// Emits left rows with their partners. −1 stands for none.
    private func show(_ rows: Delta, _ partners: [Int32], _ emit: (Delta) -> Void) {
        let found: [Int32] = partners.filter { $0 >= 0 }
        if found.count < rows.count, spec.isOuter { showAlone(rows.kept { partners[$0] < 0 }, emit) }
        guard !found.isEmpty else { return }
        let matched: Delta = found.count == rows.count ? rows : rows.kept { partners[$0] >= 0 }
        let store: RowStore = right.rows.store
        OutputChunker.forEach(of: found.count, longest: store.longestText) {
            store.textBytes(of: found[$0])
        } _: { chunk in
            var pairs: Delta = chunk.count == matched.count ? matched : matched.neighbours(chunk)
            pairs.columns += found[chunk].withUnsafeBufferPointer { store.gather($0) }
            emit(pairs)
        }
    }

    private func showAlone(_ rows: Delta, _ emit: (Delta) -> Void) {
        guard spec.isOuter else { return }
        let missing: [Column] = right.rows.store.types.map { Column.repeating(.null, type: $0, count: rows.count) }
        emit(Delta(columns: rows.columns + missing, weights: rows.weights, count: rows.count))
    }

    override var tables: [StateTable] { [left.table, right.table] }
    override var stateEntries: Int { left.rows.store.count + right.rows.store.count }
    override var stateBytes: Int { left.byteCount + right.byteCount + batchBytes }
}
