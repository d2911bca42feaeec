internal import Dataflow

// A table keeps the records that it has refused, with the reason, as *dead letters* that users can query. Each worker
// holds its part of them in a `ViewShard`. This file removes dead letters from there, when the log has deleted their
// records or a user dismisses them.

/// A shard that holds the dead letters of a table. The first two columns of a dead letter are the partition and the
/// offset of its record.
extension ViewShard {
    /// Removes the dead letters of records below these offsets, by partition.
    func dropDeadLetters(below ends: [Int: Int64]) {
        guard firstOffsets?.contains(where: { $0.value < ends[$0.key] ?? 0 }) != false else { return }
        var (first, area, gone): ([Int: Int64], BacklogArea, [Delta]) = ([:], BacklogArea(), [])
        let isLarge: Bool = table.usedByteCount >= BacklogArea.bytesMin
        table.forEachPart(asOf: .max) { rows in
            let old: Delta = rows.columns[0].withValues(as: Int32.self) { partitions in
                rows.columns[1].withValues(as: Int64.self) { offsets in
                    rows.kept { row in
                        let (partition, offset): (Int, Int64) = (Int(partitions[row]), offsets[row])
                        if offset < ends[partition] ?? 0 { return true }
                        first[partition] = min(first[partition] ?? .max, offset)
                        return false
                    }
                }
            }
            if old.count > 0 { gone.append(isLarge ? area.keep(old.negated()) : old.negated()) }
        }
        for delta in gone { apply(delta) }
        firstOffsets = first
    }

    /// Removes the dead letters of these records. With `remembers`, queries at earlier versions still see them.
    func dismiss(_ dismissed: OffsetSet, remembers: Bool = true) {
        let gone: [Delta] = newestRows { rows in
            rows.columns[0].withValues(as: Int32.self) { partitions in
                rows.columns[1].withValues(as: Int64.self) { offsets in
                    rows.kept { dismissed.contains(offsets[$0], in: Int(partitions[$0])) }
                }
            }
        }
        for delta in gone { if remembers { apply(delta.negated()) } else { adopt(delta.negated()) } }
    }
}
