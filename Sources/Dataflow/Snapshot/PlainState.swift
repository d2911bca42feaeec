/// A fast path for saving and restoring simple operator state, such as the counts and sums of an aggregate's groups.
/// Such state lies in arrays with a fixed number of 64-bit words for each *slot* (the number of a group's key).
///
/// This type describes one such array, and copies several arrays to and from a `bytea` column of a snapshot. The bytes
/// are the same as ``StateBytes`` writes slot by slot, but copying array by array is several times faster.
struct PlainState {
    let base: UnsafeMutableRawPointer
    /// The size of a slot's state in bytes, which is a multiple of 8.
    let size: Int
    let stride: Int

    /// A `bytea` column with the bytes of all arrays for each slot.
    static func column(_ slots: UnsafeBufferPointer<Int32>, of arrays: [PlainState]) -> Column {
        let width = arrays.reduce(0) { $0 + $1.size }
        let offsets = ColumnBuffer(capacity: (slots.count + 1) * 4)
        let ends = offsets.base.assumingMemoryBound(to: UInt32.self)
        for row in 0...slots.count { ends[row] = UInt32(truncatingIfNeeded: row &* width) }
        let bytes = ColumnBuffer(capacity: slots.count * width)
        forWords(slots, arrays, width) { word, place in
            bytes.base.storeBytes(of: word.load(as: UInt64.self), toByteOffset: place, as: UInt64.self)
        }
        return Column(type: .bytea, count: slots.count, validity: nil, values: offsets, bytes: bytes)
    }

    /// Copies such a column back into the arrays. Returns false if its values have another length.
    static func read(_ column: Column, into slots: UnsafeBufferPointer<Int32>, of arrays: [PlainState]) -> Bool {
        let width = arrays.reduce(0) { $0 + $1.size }
        return column.withText { offsets, bytes in
            guard (0..<slots.count + 1).allSatisfy({ Int(offsets[$0]) == $0 &* width }) else { return false }
            forWords(slots, arrays, width) { word, place in
                word.storeBytes(of: UnsafeRawPointer(bytes + place).loadUnaligned(as: UInt64.self), as: UInt64.self)
            }
            return true
        }
    }

    /// Passes on each word of these slots, with its place among the column's bytes.
    @inline(__always)
    private static func forWords(
        _ slots: UnsafeBufferPointer<Int32>, _ arrays: [PlainState], _ width: Int,
        _ body: (_ word: UnsafeMutableRawPointer, _ place: Int) -> Void
    ) {
        var start = 0
        for array in arrays {
            for offset in Swift.stride(from: 0, to: array.size, by: 8) {
                let (words, stride) = (array.base + offset, array.stride)
                for row in 0..<slots.count { body(words + Int(slots[row]) &* stride, start &+ row &* width) }
                start += 8
            }
        }
    }
}
