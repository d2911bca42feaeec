internal import Dataflow

/// Notices `ALTER TYPE … ADD VALUE` on an enum column whose changes are being captured. PostgreSQL's stream does not
/// report a new label, so a row with an unknown label is the first sign of it. ``RowEncoder`` shows each row to this
/// type, and the capture reads the table's description again when a new label has appeared.
struct KnownLabels {
    private var columns: [(field: Int, labels: [[UInt8]])]
    private var hasNewLabel: Bool = false

    init(of fields: [TableBinding.Field] = []) {
        columns = fields.enumerated().compactMap { index, field in
            guard field.own.modifier?.upstreamType != nil, field.remote.type == .text,
                let type: UpstreamType = field.remote.ownType?.upstreamType, type.kind == .postgresEnum
            else { return nil }
            return (index, type.labels.map { Array($0.utf8) })
        }
    }

    mutating func look(at cells: UnsafeMutablePointer<RowEncoder.Cell>) {
        for place in columns.indices {
            let cell: RowEncoder.Cell = cells[columns[place].field]
            guard cell.count >= 0,
                !columns[place].labels.contains(where: { $0.count == cell.count && $0.elementsEqual(cell.bytes) })
            else { continue }
            columns[place].labels.append(Array(cell.bytes))
            hasNewLabel = true
        }
    }

    /// Whether a row has had an unknown label since the last call. The table should be described again then.
    mutating func takeUpdates() -> Bool { exchange(&hasNewLabel, with: false) }
}
