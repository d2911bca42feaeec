// Helps operators to emit an update as the retraction of the old row and the insertion of the new row. One function
// finds the rows that have not changed, and the other interleaves old and new values in one column.

internal import Glibc

/// One flag for each row.
typealias Flags = UnsafeMutableBufferPointer<Bool>

extension Column {
    /// Clears `isSame[row]` if the row prints differently from row `start + row` of `other`, which has the same type.
    func compareEncodings(with other: Column, from start: Int, _ isSame: Flags) {
        switch type.storage {
        case .uint8: compare(UInt8.self, other, start, isSame) { $0 == $1 }
        case .int16: compare(Int16.self, other, start, isSame) { $0 == $1 }
        case .int32: compare(Int32.self, other, start, isSame) { $0 == $1 }
        case .int64: compare(Int64.self, other, start, isSame) { $0 == $1 }
        case .float32:
            compare(Float.self, other, start, isSame) { $0.bitPattern == $1.bitPattern || $0.isNaN && $1.isNaN }
        case .float64:
            compare(Double.self, other, start, isSame) { $0.bitPattern == $1.bitPattern || $0.isNaN && $1.isNaN }
        case .decimal: compare(Decimal.self, other, start, isSame) { $0 == $1 }
        case .interval: compare(Interval.self, other, start, isSame) { $0 == $1 }
        case .uuid: compare(UUIDValue.self, other, start, isSame) { $0 == $1 }
        case .bytes:
            withText { ends, mine in
                other.withText { otherEnds, theirs in
                    compare(other, start, isSame) { row, otherRow in
                        let length = Int(ends[row + 1] - ends[row])
                        return length == otherEnds[otherRow + 1] - otherEnds[otherRow]
                            && memcmp(mine + Int(ends[row]), theirs + Int(otherEnds[otherRow]), length) == 0
                    }
                }
            }
        }
    }

    @inline(__always)
    private func compare<Value: FixedWidthValue>(
        _: Value.Type, _ other: Column, _ start: Int, _ isSame: Flags, _ isEqual: (Value, Value) -> Bool
    ) {
        withValues(as: Value.self) { mine in
            other.withValues(as: Value.self) { theirs in compare(other, start, isSame) { isEqual(mine[$0], theirs[$1]) }
            }
        }
    }

    @inline(__always)
    private func compare(_ other: Column, _ start: Int, _ isSame: Flags, _ isEqual: (Int, Int) -> Bool) {
        let hasNulls = validity != nil || other.validity != nil
        for row in isSame.indices where isSame[row] {
            let otherRow = start &+ row
            isSame[row] =
                hasNulls && (isNull(row) || other.isNull(otherRow))
                ? isNull(row) == other.isNull(otherRow) : isEqual(row, otherRow)
        }
    }

    /// The rows with these numbers. `~n` stands for row n of `old`.
    func gather(_ rows: UnsafeBufferPointer<Int32>, old: Column) -> Column {
        let valid: Validity? =
            validity == nil && old.validity == nil
            ? nil : Validity(count: rows.count) { rows[$0] < 0 ? !old.isNull(Int(~rows[$0])) : !isNull(Int(rows[$0])) }
        guard bytes == nil else { return gatherText(rows, old: old, valid) }
        let size = type.storage.stride
        let made = ColumnBuffer(capacity: rows.count * size)
        for (place, row) in rows.enumerated() {
            let source = row < 0 ? old.values.base + Int(~row) * size : values.base + Int(row) * size
            (made.base + place * size).copyMemory(from: source, byteCount: size)
        }
        let column = Column(type: type, count: rows.count, validity: valid, values: made, bytes: nil)
        return withExtendedLifetime((self, old)) { wides == nil && old.wides == nil ? column : column.owningWides() }
    }

    private func gatherText(_ rows: UnsafeBufferPointer<Int32>, old: Column, _ valid: Validity?) -> Column {
        withText { newEnds, newBytes in
            old.withText { oldEnds, oldBytes in
                func text(_ row: Int32) -> (start: UnsafePointer<UInt8>, length: UInt32) {
                    let ends = row < 0 ? oldEnds : newEnds
                    let place = Int(row < 0 ? ~row : row)
                    return ((row < 0 ? oldBytes : newBytes) + Int(ends[place]), ends[place + 1] - ends[place])
                }
                let heap = ColumnBuffer(capacity: rows.reduce(0) { $0 + Int(text($1).length) })
                let offsets = ColumnBuffer(capacity: 4 * (rows.count + 1))
                let ends = offsets.base.assumingMemoryBound(to: UInt32.self)
                ends[0] = 0
                for (place, row) in rows.enumerated() {
                    let value = text(row)
                    (heap.base + Int(ends[place])).copyMemory(from: value.start, byteCount: Int(value.length))
                    ends[place + 1] = ends[place] + value.length
                }
                return Column(type: type, count: rows.count, validity: valid, values: offsets, bytes: heap)
            }
        }
    }
}
