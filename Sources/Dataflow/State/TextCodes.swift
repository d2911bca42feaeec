internal import CXXHash
import Glibc

// Two compact forms in which a `RowStore` refers to its texts: a location in the column's heap, and a dictionary code
// of one byte for columns with few distinct values.

/// Where a ``RowStore``'s heap has a text value.
struct TextLocation: BitwiseCopyable {
    // Three 32-bit fields take 12 bytes, where two words would take 16.
    private var low, high, size: UInt32

    init(offset: Int, length: Int) {
        (low, high, size) = (
            UInt32(truncatingIfNeeded: offset), UInt32(truncatingIfNeeded: offset >> 32), UInt32(length)
        )
    }

    var offset: Int { Int(high) << 32 | Int(low) }
    var length: Int { Int(size) }
}

/// A dictionary encoding for a text column with few distinct values, such as states or countries. Each of the first few
/// distinct texts gets a code of one byte.
struct TextCodes: BitwiseCopyable {
    /// The location of each code's text. Codes that are not in use have the empty text.
    let places: UnsafeMutablePointer<TextLocation>
    /// A hash table of the codes, in which −1 marks an empty entry.
    private let table: UnsafeMutablePointer<Int16>
    private var count: Int = 0

    private static var countMax: Int { 256 }
    private static var lengthMax: Int { 128 }
    private static var tableCount: Int { 2 * countMax }
    /// The most bytes that all coded texts take together.
    static var heapBytesMax: Int { countMax * lengthMax }
    static var byteCount: Int { countMax * MemoryLayout<TextLocation>.stride + 2 * tableCount }

    init() {
        (places, table) = (.allocate(capacity: Self.countMax), .allocate(capacity: Self.tableCount))
        places.initialize(repeating: TextLocation(offset: 0, length: 0), count: Self.countMax)
        table.initialize(repeating: -1, count: Self.tableCount)
    }

    func free() {
        places.deallocate()
        table.deallocate()
    }

    /// Returns the code of a text. A new text is appended to the heap, which must have room. Returns nil if the text is
    /// too long, or if no code is left.
    @inline(__always)
    mutating func code(
        of text: UnsafePointer<UInt8>, _ length: Int, _ heap: UnsafeMutablePointer<UInt8>, used: inout Int
    ) -> UInt8? {
        guard length <= Self.lengthMax else { return nil }
        let hash: UInt64 = length == 1 ? UInt64(text[0]) : xxh3_inline(text, length)
        var position: Int = Int(truncatingIfNeeded: hash) & (Self.tableCount - 1)
        while table[position] >= 0 {
            let place: TextLocation = places[Int(table[position])]
            if place.length == length,
                length == 1 ? heap[place.offset] == text[0] : memcmp(heap + place.offset, text, length) == 0
            {
                return UInt8(truncatingIfNeeded: table[position])
            }
            position = (position &+ 1) & (Self.tableCount - 1)
        }
        guard count < Self.countMax else { return nil }
        memcpy(heap + used, text, length)
        (places[count], table[position]) = (TextLocation(offset: used, length: length), Int16(count))
        (used, count) = (used + length, count + 1)
        return UInt8(count - 1)
    }
}
