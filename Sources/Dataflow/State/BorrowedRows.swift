// When a user changes the columns of a table with a primary key, the old and the new version of the table exist side by
// side for a while. Storing all rows twice would double the memory, so the versions share one copy. One version, the
// *lender*, stores the rows. `BorrowedRows` shows them to queries in the columns of the other version, the *borrower*.

/// Says how a version of a table finds its columns in the rows that it has handed to another version.
struct PreviousColumns {
    /// Maps from the other version's columns, followed by the dropped columns.
    let origins: ColumnOrigins
    /// The columns that the other version lacks, as they were when it took the rows. nil if there are none.
    let dropped: RowStore?

    func restore(_ rows: Delta, numbers: UnsafeBufferPointer<Int32>) -> Delta {
        origins.apply(Delta(columns: rows.columns + (dropped?.gather(numbers) ?? []), count: rows.count))
    }
}

/// The rows of a table with a key, as another version of that table shows them. That version, the borrower, stores none
/// of them.
///
/// A column that only the borrower has is a constant, except in rows whose records have a field for it. To know these
/// values, the borrower's own operator takes all records from the first one on that may have such a field.
// SAFETY: it goes only between shards on one thread.
package final class BorrowedRows: ShardRows, @unchecked Sendable {
    let own: TableRows
    let lender: TableRows
    let columns: PreviousColumns
    /// If the lender lacks some of the borrower's columns, the last epoch (step of the pipeline) at which the borrower
    /// stored the rows itself. Reads of later epochs show the rows of that epoch.
    package let lastEpoch: Int64?
    private let firstLayout: Int
    private let constants: [Int]

    package convenience init(_ own: TableRows, from lender: TableRows, as origins: ColumnOrigins) {
        self.init(own, from: lender, PreviousColumns(origins: origins, dropped: nil), lastEpoch: nil)
    }

    init(_ own: TableRows, from lender: TableRows, _ columns: PreviousColumns, lastEpoch: Int64?) {
        self.own = own
        self.lender = lender
        self.columns = columns
        self.lastEpoch = lastEpoch
        firstLayout = lender.layout
        constants = columns.origins.constants
    }

    /// False once the rows were renumbered, so that they no longer line up with their dropped columns.
    package var isReadable: Bool { columns.dropped == nil || lender.layout == firstLayout }

    package var types: [DataType] { own.types }
    package var key: [Int] { own.key }
    package var findsByKey: Bool { true }
    package var layout: Int { lender.layout }
    package var slotEnd: Int32 { lender.slotEnd }
    package var rowBytes: Int { lender.rowBytes }
    /// These indexes stay empty, so a query that would use one reads all rows.
    package let indexes = RowIndexes()
    package var cold: ColdRows? { nil }

    package func rows(asOf epoch: Int64, slots: Range<Int32>, needed: Set<Int>?, prefilter: RowPrefilter) -> [Delta] {
        let read: Set<Int>? = columns.origins.origins(of: needed?.union(key + [partition, partition + 1]))
        return shown(asOf: [epoch]) {
            lender.rows(asOf: known(epoch), slots: slots, needed: read, prefilter: RowPrefilter())
        }
    }

    package func rows(asOf epoch: Int64, key values: [Column]) -> [Delta] {
        shown(asOf: [epoch]) { lender.rows(asOf: known(epoch), key: values) }
    }

    package func rows(asOf epoch: Int64, indexed: [Int32], needed: Set<Int>?) -> (found: [Delta], others: [Delta]) {
        ([], rows(asOf: epoch, slots: 0..<Int32.max, needed: needed, prefilter: RowPrefilter()))
    }

    package func entries(in slots: Range<Int32>, columns: [Int]) -> (slots: [Int32], columns: [Column]) {
        own.entries(in: 0..<0, columns: columns)
    }

    package func changes(from: Int64, to: Int64) -> [Delta] {
        shown(asOf: [from, to]) { lender.changes(from: known(from), to: known(to)) }
    }

    private func known(_ epoch: Int64) -> Int64 { min(epoch, lastEpoch ?? .max) }

    /// The lender's rows, each of which was there at one of these epochs, in the borrower's columns.
    private func shown(asOf epochs: [Int64], _ read: () -> [Delta]) -> [Delta] {
        lender.reading(with: columns.dropped, read).map { withOwnValues(columns.origins.apply($0), asOf: epochs) }
    }

    // MARK: Values of its own

    private var partition: Int { UpsertOperator.partitionColumn(among: types) ?? 0 }

    private struct Record: Hashable {
        let partition: Int32
        let offset: Int64
    }

    /// The records that the rows have come from.
    private func records(of rows: Delta) -> [Record] {
        rows.columns[partition].withValues(as: Int32.self) { partitions in
            rows.columns[partition + 1].withValues(as: Int64.self) { offsets in
                (0..<rows.count).map { Record(partition: partitions[$0], offset: offsets[$0]) }
            }
        }
    }

    /// Replaces the constants in the rows whose records the borrower has taken itself.
    private func withOwnValues(_ rows: Delta, asOf epochs: [Int64]) -> Delta {
        guard !constants.isEmpty, rows.count > 0, own.hasHistory || own.rowCount > 0 else { return rows }
        let found: [Delta] = epochs.flatMap { epoch in own.rows(asOf: epoch, key: key.map { rows.columns[$0] }) }
        guard !found.isEmpty else { return rows }
        let places = Dictionary(zip(found.flatMap(records(of:)), Int32(rows.count)...)) { first, _ in first }
        let chosen: [Int32] = records(of: rows).enumerated().map { places[$1] ?? Int32($0) }
        var shown: Delta = rows
        for column in constants {
            let all: Column = Column.concatenating([rows.columns[column]] + found.map { $0.columns[column] })
            shown.columns[column] = chosen.withUnsafeBufferPointer { all.gather($0) }
        }
        return shown
    }

    /// Returns the present rows of all keys that the borrower's own operator has. Call it between two epochs.
    ///
    /// - Throws: if that operator has passed over a record that the lender has taken. It knows only the later records
    ///   of each key, so it can misjudge a record that is valid only on top of a certain earlier one.
    func rowsWithOwnValues() throws(GraphError) -> [Delta] {
        let now: Int64 = .max - 1
        var all: [Delta] = []
        for taken in own.rows(asOf: now, slots: 0..<own.slotEnd, needed: nil, prefilter: RowPrefilter()) {
            let present: [Delta] = rows(asOf: now, key: key.map { taken.columns[$0] })
            guard !present.contains(where: { isAhead($0, of: taken) }) else {
                throw GraphError("a table's new version lacks the values of a row, so it must read its records again")
            }
            all += present
        }
        return all
    }

    /// Whether one of the rows comes from a later record than the `taken` row of its key.
    private func isAhead(_ rows: Delta, of taken: Delta) -> Bool {
        let keys = KeyTable(encoder: KeyEncoder(types: key.map { types[$0] }, equality: .sql))
        func slots(of rows: Delta) -> [Int32] {
            var slots: [Int32] = Array(repeating: -1, count: rows.count)
            keys.findOrInsert(keys.encoder.encode(key.map { rows.columns[$0] }, count: rows.count), &slots)
            return slots
        }
        let known = Dictionary(zip(slots(of: taken), records(of: taken))) { first, _ in first }
        return zip(slots(of: rows), records(of: rows)).contains { slot, record in
            known[slot].map { $0.partition == record.partition && $0.offset < record.offset } == true
        }
    }
}
