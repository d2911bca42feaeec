/// Reads the rows that a table with a key had at one moment, a batch at a time, while the table goes on changing.
final class TableCursor {
    private enum Rest {
        /// The table keeps its replaced rows while `hold` lives.
        case hot(RowStore, numbers: [Int32], hold: TableRows.Hold)
        /// The rows whose keys have this hash or a higher one.
        case cold(ColdVersion, ColdDisk, from: UInt64?)
    }

    private var rest: Rest
    private var partial = PartialRows()
    let rowCount: Int
    private(set) var rowsRead: Int = 0

    /// Between two epochs. nil unless it is the operator of such a table.
    init?(_ operation: Operator) {
        if let upsert = operation as? UpsertOperator, let hold = upsert.reader?.hold() {
            let numbers = upsert.currentRows
            rest = .hot(upsert.rows, numbers: numbers, hold: hold)
            rowCount = numbers.count
        } else if let cold = operation as? ColdOperator, cold.shape.isUpsert {
            rest = .cold(cold.stores[0].version, cold.disk, from: 0)
            rowCount = cold.stores[0].rowCount
        } else {
            return nil
        }
    }

    /// Pushes the next rows, with the columns that are read. Returns false if there are none.
    func push(into worker: Worker, source: OperatorID) -> Bool {
        switch rest {
        case .hot(let store, let numbers, _):
            let next = Array(numbers[rowsRead...].prefix(Delta.rowsMax))
            rowsRead += next.count
            store.forEachPiece(of: next) { piece in
                func rows(_ needs: [Need]?) -> Delta { partial.gather(next[piece], of: store, needs) }
                guard let needs = worker.needs(of: source) else { return worker.push(rows(nil), source: source) }
                worker.push(rows(needs), source: source) { rows(nil) }
            }
            return !next.isEmpty
        case .cold(let version, let disk, let first?):
            var next: UInt64?
            do throws(StateError) {
                try version.scan(first ... .max, rows: disk.batchRows, cutsKeys: false) { batch in
                    next = batch.entries.last.flatMap { $0.hash == .max ? nil : $0.hash + 1 }
                    rowsRead += batch.entries.count
                    version.codec.decode(batch) { worker.push($1, source: source) }
                    return 0
                }
            } catch { disk.fail(error) }
            rest = .cold(version, disk, from: next)
            return true
        case .cold: return false
        }
    }
}
