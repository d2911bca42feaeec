/// When a user creates a view over a table with a primary key, a *backfill* computes the view's first rows from the
/// rows that the table has. This cursor reads the rows that the table had when the cursor was made, a batch at a time,
/// while the table goes on changing. It has separate code for a table in memory (*hot*) and a table on disk (*cold*).
///
/// The cursor also lets an interrupted backfill continue from its saved progress, a *checkpoint*. A saved position
/// would not do, because the table has changed by then, and its earlier contents are gone. So a checkpoint stores the
/// rows themselves that the view has received, which ``saveMore(_:)`` supplies.
///
/// The continued backfill makes a new cursor over the table's newer contents, and gives it the checkpoint's rows
/// (``noteEarlier(_:)``). The cursor then sends the view only the difference. It skips the rows that the view already
/// has, and retracts from the view the rows that the table has since replaced or deleted.
final class TableCursor {
    /// The table's contents that the cursor reads.
    private enum Rest {
        /// `numbers` are the positions of the rows in the table's row store, in the order of reading. The table keeps
        /// its replaced rows in that store while `hold` lives.
        case hot(UpsertOperator, numbers: [Int32], hold: TableRows.Hold)
        /// The unread rows of a cold table are those whose keys have the hash `from` or a higher one.
        case cold(ColdVersion, ColdDisk, from: UInt64?)
    }

    private var rest: Rest
    /// Builds batches without copying the columns that no later operator reads.
    private var partial = PartialRows()
    let rowCount: Int
    private let key: [Int]
    private(set) var rowsRead: Int = 0
    /// Where ``saveMore(_:)`` continues: at this index of `numbers` for a hot table, and at `unsavedHash` for a cold
    /// table. The rows before that point are in a checkpoint already.
    private var unsavedRow: Int = 0
    private var unsavedHash: UInt64? = 0
    /// For a hot table, by position in the row store: 1 if the view already has that row from the interrupted backfill,
    /// and 0 if not. It is a sum of weights, because a checkpoint may hold a row (+1) and also its retraction (−1).
    /// `.min` marks a position that is not among the cursor's rows.
    private var times: [Int8] = []
    /// For a hot table, the checkpoint's rows that the table no longer has.
    private var gone: [Delta] = []
    /// For a cold table, the rows of the interrupted backfill's checkpoint. The next checkpoint must have them too, and
    /// `from` is the hash at which ``saveMore(_:)`` continues to pass them on.
    private var earlier: (store: ColdStore, from: UInt64?)?
    /// For a cold table, its rows minus the checkpoint's rows. A continued backfill reads this instead of the table.
    private var difference: ColdStore?

    /// Call it between two epochs. Returns nil unless `operation` is the operator of a table with a key.
    init?(_ operation: Operator) {
        if let upsert = operation as? UpsertOperator, let hold = upsert.reader?.hold() {
            let numbers = upsert.currentRows
            rest = .hot(upsert, numbers: numbers, hold: hold)
            rowCount = numbers.count
            key = upsert.key
        } else if let cold = operation as? ColdOperator, cold.shape.isUpsert {
            rest = .cold(cold.stores[0].version, cold.disk, from: 0)
            rowCount = cold.stores[0].rowCount
            key = cold.stores[0].key
        } else {
            return nil
        }
    }

    /// Pushes the next batch of rows into the worker's operator `source`. For a hot table, columns that no later
    /// operator reads are left NULL. Returns false if no rows are left.
    func push(into worker: Worker, source: OperatorID) -> Bool {
        switch rest {
        case .hot(let upsert, let numbers, _):
            let store: RowStore = upsert.rows
            let next = Array(numbers[rowsRead...].prefix(Delta.rowsMax))
            rowsRead += next.count
            store.forEachChunk(of: next) { chunk in
                func rows(_ needs: [Need]?) -> Delta { partial.gather(next[chunk], of: store, needs) }
                guard let needs = worker.needs(of: source) else { return worker.push(rows(nil), source: source) }
                worker.push(rows(needs), source: source) { rows(nil) }
            }
            return !next.isEmpty
        case .cold(let version, let disk, let first?):
            let next = Self.read(version, first ... .max, disk) { rows in
                rowsRead += rows.count
                worker.push(rows, source: source)
            }
            rest = .cold(version, disk, from: next)
            return true
        case .cold: return false
        }
    }

    /// Passes on one batch. Returns the hash at which the next one begins, if there may be one.
    private static func read(
        _ version: ColdVersion, _ hashes: ClosedRange<UInt64>, _ disk: ColdDisk, _ body: (Delta) -> Void
    ) -> UInt64? {
        var next: UInt64?
        do throws(StateError) {
            try version.scan(hashes, rows: disk.batchRows, cutsKeys: false) { batch in
                next = batch.entries.last.flatMap { $0.hash == .max ? nil : $0.hash + 1 }
                version.codec.decode(batch) { body($1) }
                return 0
            }
        } catch { disk.fail(error) }
        return next
    }

    // MARK: Checkpoints

    /// Passes on more of the rows that were read since the last checkpoint. Returns false if there are none.
    func saveMore(_ body: (Delta) -> Void) -> Bool {
        switch rest {
        case .hot(let upsert, let numbers, _):
            let next = numbers[unsavedRow..<rowsRead].prefix(Delta.rowsMax)
            unsavedRow += next.count
            upsert.rows.batches({ add in for number in next { add(number, 1) } }, { body($1) })
            return !next.isEmpty
        case .cold(let version, let disk, let end):
            if let (store, from) = earlier {
                earlier = from.map { (store, Self.read(store.version, $0 ... .max, disk, body)) }
                return true
            }
            guard let first: UInt64 = unsavedHash, first != end else { return false }
            unsavedHash = Self.read(version, first...(end ?? 0) &- 1, disk, body) ?? end
            return true
        }
    }

    /// Takes rows from the checkpoint of an interrupted backfill. The view has received these rows or retractions
    /// already. Call it before the first push.
    func noteEarlier(_ rows: Delta) {
        switch rest {
        case .hot(let upsert, let numbers, _):
            if times.isEmpty {
                times = Array(repeating: .min, count: Int(upsert.rows.rowEnd))
                for number in numbers { times[Int(number)] = 0 }
            }
            let found: [Int32] = upsert.flushedRows(
                of: upsert.keys.encoder.encode(key.map { rows.columns[$0] }, count: rows.count))
            func isKnown(_ row: Int) -> Bool {
                times.indices.contains(Int(found[row])) && times[Int(found[row])] != .min
            }
            let known: Delta = rows.kept(isKnown)
            let stored: [Int32] = found.indices.filter(isKnown).map { found[$0] }
            var isSame = [Bool](repeating: true, count: stored.count)
            for (own, other) in zip(stored.withUnsafeBufferPointer { upsert.rows.gather($0) }, known.columns) {
                isSame.withUnsafeMutableBufferPointer { own.compareEncodings(with: other, from: 0, $0) }
            }
            for row in stored.indices where isSame[row] { times[Int(stored[row])] += Int8(known.weight(at: row)) }
            gone += [rows.kept { !isKnown($0) }, known.kept { !isSame[$0] }].filter { $0.count > 0 }
        case .cold(let version, let disk, _):
            if earlier == nil {
                earlier = (ColdStore(key: key, on: disk), 0)
                difference = earlier?.store.fork(version)
            }
            earlier?.store.add(rows)
            difference?.add(rows.negated())
        }
    }

    /// Makes the cursor skip the rows that the view already has. Returns the retractions to push first, for rows that
    /// the table has replaced or deleted since the checkpoint. For a cold table the result is empty, because the
    /// retractions are part of `difference`.
    func skipEarlier() -> [Delta] {
        switch rest {
        case .hot(let upsert, let numbers, let hold):
            guard !times.isEmpty || !gone.isEmpty else { return [] }
            let read: [Int32] = numbers.filter { times[Int($0)] == 1 }
            rest = .hot(upsert, numbers: read + numbers.filter { times[Int($0)] != 1 }, hold: hold)
            rowsRead = read.count
            times = []
            return Consolidation.consolidate(exchange(&gone, with: []), types: upsert.rows.types).map { $0.negated() }
        case .cold(_, let disk, _):
            guard let read: ColdStore = earlier?.store, let difference: ColdStore = difference.take() else { return [] }
            rest = .cold(difference.version, disk, from: 0)
            rowsRead = read.rowCount
            return []
        }
    }
}
