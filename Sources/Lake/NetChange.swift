package import Dataflow

/// Dataprism writes the changes of a view to an Iceberg table in batches. A change is a row with a *weight*: positive
/// if the row is added, and negative if it is removed. This type reduces a batch to what the table needs: the rows to
/// add, and the hashes of the keys of the rows to remove. A row that is both added and removed in the batch cancels
/// out. ``check(_:fields:)`` refuses values that Iceberg cannot hold.
package struct NetChange {
    package private(set) var added: [Delta] = []
    package private(set) var removed: [RowHash] = []

    /// Throws if an added row has a value that its Iceberg field cannot hold, such as a numeric NaN.
    package static func check(_ changes: [Delta], fields: [LakeField]) throws {
        for delta in changes {
            for (field, column) in zip(fields, delta.columns) where field.digits != nil || field.elementID != 0 {
                var lost: Set<Int> = []
                _ = field.stored(column, lost: &lost)
                guard let row: Int = lost.filter({ delta.weight(at: $0) > 0 }).min() else { continue }
                throw LakeError(
                    .lasting,
                    "column \"\(field.name)\" has the value \(TextFormat.string(column.datum(at: row)).prefix(100)), which Iceberg "
                        + "cannot hold. Correct the row and say ALTER SINK … RESUME, or cast the column to text")
            }
        }
    }

    /// - Parameter key: the columns that the hashes are of.
    package init(_ changes: [Delta], fields: [LakeField], key: [Int]) {
        var lost: Set<Int> = []
        let stored: [Delta] = changes.filter { $0.count > 0 }.map { delta in
            Delta(
                columns: zip(fields, delta.columns).map { $0.stored($1, lost: &lost) }, weights: delta.weights,
                count: delta.count)
        }
        // One worker thread may remove a row that another adds, so the removals of all batches are collected first.
        var going: [RowHash: (key: RowHash, count: Int64)] = [:]
        for delta in stored where delta.weights != nil {
            let own: Delta = delta.kept { delta.weight(at: $0) < 0 }
            let keys: [RowHash] = RowHash.of(key.map { own.columns[$0] }, count: own.count)
            for (row, hash) in RowHash.of(own.columns, count: own.count).enumerated() {
                going[hash, default: (keys[row], 0)].count -= own.weight(at: row)
            }
        }
        for delta in stored {
            let hashes: [RowHash] = going.isEmpty ? [] : RowHash.of(delta.columns, count: delta.count)
            var rows: [Int32] = []
            for row in 0..<delta.count where delta.weight(at: row) > 0 {
                let undone: Int64 = going.isEmpty ? 0 : min(going[hashes[row]]?.count ?? 0, delta.weight(at: row))
                if undone > 0 { going[hashes[row]]?.count -= undone }
                rows += repeatElement(Int32(row), count: Int(delta.weight(at: row) - undone))
            }
            let all: Delta = Delta(columns: delta.columns, count: delta.count)
            if !rows.isEmpty {
                added.append(rows.elementsEqual(0..<Int32(all.count)) ? all : rows.withUnsafeBufferPointer(all.gather))
            }
        }
        removed = going.values.flatMap { repeatElement($0.key, count: Int($0.count)) }
    }
}
