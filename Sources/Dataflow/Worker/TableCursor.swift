/// When a user creates a view over a table with a primary key, a *backfill* computes the view's first rows from the
/// rows that the table has. This cursor reads the rows that the table had at one moment, a batch at a time, while the
/// table goes on changing. A *hot* table is in memory, and a *cold* table on disk.
///
/// A backfill saves its progress in *checkpoints*, so that it can continue after an interruption. The cursor supplies
/// the rows that were read for such a checkpoint. When a backfill continues, the cursor skips the rows that were read
/// before, and retracts those that have changed since.
final class TableCursor {
    private enum Rest {
        /// The table keeps its replaced rows while `hold` lives.
        case hot(UpsertOperator, numbers: [Int32], hold: TableRows.Hold)
        /// The unread rows of a cold table are those whose keys have the hash `from` or a higher one.
        case cold(ColdVersion, ColdDisk, from: UInt64?)
    }

    private var rest: Rest
    private var partial = PartialRows()
    let rowCount: Int
    private let key: [Int]
    private(set) var rowsRead: Int = 0
    /// The last checkpoint lacks the hot rows from this index on, or the cold rows from `unsavedHash` on.
    private var unsavedRow: Int = 0
    private var unsavedHash: UInt64? = 0
    /// For a hot table, how often an earlier backfill has read each stored row. `gone` has the rows that it has read
    /// and that the table no longer has.
    private var times: [Int8] = []
    private var gone: [Delta] = []
    /// For a cold table, all rows that an earlier backfill has read, and the first hash that the last checkpoint lacks.
    private var earlier: (store: ColdStore, from: UInt64?)?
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

    /// Pushes the next rows, with the columns that are read. Returns false if there are none.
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

    /// Notes rows or changes that an earlier backfill has passed on. Call it before the first push.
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

    /// Makes the cursor skip the rows that the earlier backfill has read. Returns the retractions to push first, for
    /// rows that have changed since.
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
