/// A cache that speeds up `GROUP BY` on a text column with few short values, such as a country code. It remembers the
/// *slot* of each such text, which is the number of its group in a ``KeyTable``, and is valid for as long as no key is
/// removed. A text of up to 15 bytes fits into two 64-bit words, so it is found without being encoded or compared byte
/// by byte.
final class ShortTextSlots {
    private struct Entry: BitwiseCopyable {
        var low: UInt64 = 0
        /// The highest byte of this word is the text's length plus one, so only an empty entry has 0.
        var high: UInt64 = 0
        var slot: Int32 = -1
    }

    private let entries: UnsafeMutablePointer<Entry>
    private var count: Int = 0
    /// How many batches in a row had mostly texts that were not cached.
    private var failures: Int = 0

    private static var bits: Int { 13 }
    private static var countMax: Int { 3000 }

    init() {
        entries = .allocate(capacity: 1 << Self.bits)
        entries.initialize(repeating: Entry(), count: 1 << Self.bits)
    }

    deinit { entries.deallocate() }

    /// False once the texts have turned out to be too many or too long.
    var isUseful: Bool { failures < 4 }

    /// Writes the slot of each row of a text column. `find` is called for the rows whose texts are not cached.
    func slots(
        of column: Column, into slots: UnsafeMutablePointer<Int32>,
        _ find: (Column, UnsafeMutablePointer<Int32>) -> Void
    ) {
        var missed: [Int32] = []
        Self.forEachText(of: column) { row, low, high in
            let slot: Int32 = high == 0 ? -1 : entries[place(low, high)].slot
            slots[row] = slot
            if slot < 0 { missed.append(Int32(truncatingIfNeeded: row)) }
        }
        failures = 2 * missed.count > column.count ? failures + 1 : 0
        guard !missed.isEmpty else { return }
        let others: Column = missed.withUnsafeBufferPointer { column.gather($0) }
        var found: [Int32] = missed
        find(others, &found)
        Self.forEachText(of: others) { row, low, high in
            slots[Int(missed[row])] = found[row]
            guard high != 0, count < Self.countMax, entries[place(low, high)].slot < 0 else { return }
            entries[place(low, high)] = Entry(low: low, high: high, slot: found[row])
            count += 1
        }
    }

    /// Where a text is, or else the empty entry where it belongs.
    @inline(__always)
    private func place(_ low: UInt64, _ high: UInt64) -> Int {
        let hash: UInt64 = (low &* 0x9E37_79B9_7F4A_7C15 ^ high) &* 0xD6E8_FEB8_6659_FD93
        var place: Int = Int(truncatingIfNeeded: hash &>> (64 - Self.bits))
        while (entries[place].low ^ low) | (entries[place].high ^ high) != 0, entries[place].high != 0 {
            place = (place &+ 1) & (1 << Self.bits - 1)
        }
        return place
    }

    /// Passes on each row's text as two words. `high` is 0 if the text cannot be cached: it is NULL, too long, or too
    /// near the buffer's end to read 16 bytes.
    @inline(__always)
    private static func forEachText(of column: Column, _ body: (_ row: Int, _ low: UInt64, _ high: UInt64) -> Void) {
        let (lastStart, hasNulls): (Int, Bool) = ((column.bytes?.capacity ?? 0) - 16, column.validity != nil)
        column.withText { offsets, bytes in
            for row in 0..<column.count {
                let start: Int = Int(offsets[row])
                let length: Int = Int(offsets[row &+ 1]) &- start
                var (low, high): (UInt64, UInt64) = (0, 0)
                if length < 16, start <= lastStart, !hasNulls || !column.isNull(row) {
                    let mask: UInt64 = 1 &<< UInt64(truncatingIfNeeded: 8 &* length) &- 1
                    low = UnsafeRawPointer(bytes + start).loadUnaligned(as: UInt64.self) & (length < 8 ? mask : .max)
                    high = UnsafeRawPointer(bytes + start + 8).loadUnaligned(as: UInt64.self) & (length < 8 ? 0 : mask)
                    high |= UInt64(truncatingIfNeeded: length &+ 1) &<< 56
                }
                body(row, low, high)
            }
        }
    }
}
