internal import Dataflow

/// Lets queries still read the old version of a view after the new version has taken over its storage.
///
/// When a user corrects a few records, only a *slice* of a view's rows, such as those of some keys, is computed again.
/// The new version of the view then takes the old version's row store (``table``), and changes the slice in it. Queries
/// may still be reading the old version. This class gives them the old rows, while storing only the slice twice.
///
/// Rows are versioned by *epoch*, a numbered step of the pipeline. Earlier epochs are read from the table's history.
/// The old version's last epoch consists of the table's rows outside the slice and of ``slice``.
final class PreviousRows: ShardRows {
    let table: ViewTable
    /// The last epoch of the view. The changes of the slice belong to it.
    let epoch: Int64
    /// The table must keep its changes after this epoch.
    let forgotten: Int64
    let slice: ViewTable
    let prefilter: SlicePrefilter
    /// The indexes are always empty, because the shard has cleared ``ViewShard/Indexing/hasRoom``.
    var indexes: RowIndexes { slice.indexes }
    /// The changes that turn the new version's slice back into the old version's.
    var undoing: [Delta] = []
    private let firstRestores: Int

    init(_ table: ViewTable, slice rows: [Delta], _ prefilter: SlicePrefilter, epoch: Int64, forgotten: Int64) {
        self.table = table
        self.prefilter = prefilter
        self.epoch = epoch
        self.forgotten = forgotten
        (slice, firstRestores) = (ViewTable(types: table.types, key: table.key), table.restores)
        rows.forEach(slice.adopt)
    }

    /// False once the table has lost its history.
    var isReadable: Bool { table.restores == firstRestores }

    var types: [DataType] { table.types }
    var key: [Int] { table.key }
    var cold: ColdRows? { table.cold }
    var findsByKey: Bool { table.findsByKey }
    var rowBytes: Int { table.rowBytes }
    /// The layout differs from the table's, because the rows of the slice have moved to the first slot.
    var layout: Int { table.layout + 1 }
    var slotEnd: Int32 { max(table.slotEnd, 1) }

    private func outside(_ rows: [Delta]) -> [Delta] {
        rows.map { prefilter.rows(of: $0, inside: false) }.filter { $0.count > 0 }
    }

    func rows(asOf wanted: Int64, slots: Range<Int32>, needed: Set<Int>?, prefilter: RowPrefilter) -> [Delta] {
        guard wanted >= epoch else { return table.rows(asOf: wanted, slots: slots, needed: needed) }
        return outside(table.rows(asOf: epoch, slots: slots)) + (slots.contains(0) ? slice.rows(asOf: .max) : [])
    }

    func rows(asOf wanted: Int64, key values: [Column]) -> [Delta] {
        guard wanted >= epoch else { return table.rows(asOf: wanted, key: values) }
        return outside(table.rows(asOf: epoch, key: values)) + slice.rows(asOf: .max, key: values)
    }

    func rows(asOf epoch: Int64, indexed slots: [Int32], needed: Set<Int>?) -> (found: [Delta], others: [Delta]) {
        ([], rows(asOf: epoch, slots: 0..<Int32.max, needed: needed, prefilter: RowPrefilter()))
    }

    func entries(in slots: Range<Int32>, columns: [Int]) -> (slots: [Int32], columns: [Column]) {
        table.entries(in: 0..<0, columns: columns)
    }

    func changes(from: Int64, to: Int64) -> [Delta] {
        guard from < epoch else { return [] }
        guard to >= epoch else { return table.changes(from: from, to: to) }
        return Consolidation.consolidate(table.changes(from: from, to: epoch) + undoing, types: types)
    }
}
