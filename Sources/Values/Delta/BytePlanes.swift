/// A fast encoding that shrinks columns in snapshots, the saved state of views. In a column of counts, sums or times,
/// most bytes are the same in all values, such as the high bytes of small integers. So this stores the first value
/// whole, and then only the byte positions ("places") that vary. A *plane* holds the byte at one such position of every
/// value.
///
/// ```
/// first value | count: u8 | the places of the bytes that vary: u8 × count | for each place, that byte of all values
/// ```
/// Leaving out the constant bytes is much faster than compressing them.
enum BytePlanes {
    /// The numbers of values for which this encoding is used. With fewer values, it saves nothing. The upper limit
    /// bounds the memory that a few bytes can make a reader allocate.
    static let counts = 16...(1 << 16)
    static let widths = 1...255

    /// Appends `count` values of `width` bytes, which begin `stride` bytes apart.
    static func pack(_ values: UnsafeRawPointer, count: Int, width: Int, stride: Int, to bytes: inout [UInt8]) {
        let places =
            width >= 8
            ? varying(UInt64.self, values, count, width, stride) : varying(UInt8.self, values, count, width, stride)
        bytes.append(contentsOf: UnsafeRawBufferPointer(start: values, count: width))
        bytes.append(UInt8(places.count))
        bytes.append(contentsOf: places)
        let start = bytes.count
        bytes.append(contentsOf: repeatElement(0, count: places.count * count))
        bytes.withUnsafeMutableBufferPointer { bytes in
            for (index, place) in places.enumerated() {
                let source = values.assumingMemoryBound(to: UInt8.self) + Int(place)
                let plane = bytes.baseAddress.unsafelyUnwrapped + start + index * count
                for row in 0..<count { plane[row] = source[row &* stride] }
            }
        }
    }

    @inline(__always)
    private static func varying<Word: FixedWidthInteger & BitwiseCopyable>(
        _: Word.Type, _ values: UnsafeRawPointer, _ count: Int, _ width: Int, _ stride: Int
    ) -> [UInt8] {
        let size = MemoryLayout<Word>.size
        var places: [UInt8] = []
        for next in Swift.stride(from: 0, to: width, by: size) {
            // The last word may overlap the one before it.
            let start = min(next, width - size)
            let words = values + start
            let first = words.loadUnaligned(as: Word.self)
            var changed: Word = 0
            for row in 0..<count {
                changed |= words.loadUnaligned(fromByteOffset: row &* stride, as: Word.self) ^ first
            }
            for place in next..<start + size where (changed >> (8 * (place - start))) & 0xFF != 0 {
                places.append(UInt8(place))
            }
        }
        return places
    }

    /// Reverses `pack`, and returns the values without padding. Each entry of `places` must be an index into `first`.
    static func unpack(
        first: UnsafeRawBufferPointer, places: UnsafeRawBufferPointer, planes: UnsafeRawBufferPointer, count: Int
    ) -> ColumnBuffer {
        let (width, size) = (first.count, first.count * count)
        let values = ColumnBuffer(capacity: size)
        UnsafeMutableRawBufferPointer(start: values.base, count: width).copyMemory(from: first)
        var filled = width
        while filled < size {
            (values.base + filled).copyMemory(from: values.base, byteCount: min(filled, size - filled))
            filled *= 2
        }
        for (index, place) in places.enumerated() {
            let (target, start) = (values.base.assumingMemoryBound(to: UInt8.self) + Int(place), index * count)
            for row in 0..<count { target[row &* width] = planes[start &+ row] }
        }
        return values
    }
}
