/// Code that runs for every batch of rows often needs a short list, such as the indexes of the rows that pass a filter,
/// and an `Array` would allocate each time. This growable list of plain values takes its memory from the thread's
/// ``BufferPool`` of recycled buffers, so a short list needs no allocation.
///
/// There is no copy-on-write: copies of a list share their memory, so only the newest copy may be changed.
package struct PooledList<Element: BitwiseCopyable>: RandomAccessCollection {
    private var buffer: ColumnBuffer?
    private var capacity: Int = 0
    package private(set) var endIndex: Int = 0

    package init() {}

    package var startIndex: Int { 0 }

    private var base: UnsafeMutablePointer<Element>? { buffer?.base.assumingMemoryBound(to: Element.self) }

    package subscript(index: Int) -> Element {
        precondition(index >= 0 && index < endIndex)
        return base.unsafelyUnwrapped[index]
    }

    @inline(__always)
    package mutating func append(_ element: Element) {
        if endIndex == capacity { grow() }
        base.unsafelyUnwrapped[endIndex] = element
        endIndex &+= 1
    }

    package mutating func append(contentsOf elements: some Sequence<Element>) {
        for element in elements { append(element) }
    }

    package mutating func removeLast(_ count: Int) {
        precondition(count >= 0 && count <= endIndex)
        endIndex -= count
    }

    package func withElements<Result>(_ body: (UnsafeBufferPointer<Element>) -> Result) -> Result {
        withExtendedLifetime(buffer) { body(UnsafeBufferPointer(start: base, count: endIndex)) }
    }

    private mutating func grow() {
        capacity = Swift.max(16, 2 * capacity)
        let grown = ColumnBuffer(capacity: capacity * MemoryLayout<Element>.stride)
        if let buffer { grown.base.copyMemory(from: buffer.base, byteCount: endIndex * MemoryLayout<Element>.stride) }
        buffer = grown
    }
}

extension Column {
    /// The same values, but NULL in these rows.
    package func settingNull(_ rows: PooledList<Int32>) -> Column {
        if rows.isEmpty { return self }
        let others = Validity(uninitialized: count) { words in
            words.initialize(repeating: ~0)
            // Clear the bits after the last row. Whole words are stored, and earlier versions of Dataprism wrote zeros
            // in these bits.
            words[words.count - 1] >>= 64 * words.count - count
            for row in rows { words[Int(row >> 6)] &= ~(1 << UInt64(row & 63)) }
        }
        return masked(by: others)
    }
}
