/// The raw memory behind a ``Column``, which holds one column's values for a batch of rows. A buffer is
/// reference-counted, so that columns can share it without copying. It is aligned to 16 bytes, and to 64 unless it is
/// small. The file also has ``Validity``, the bitmap that says which rows are NULL.
///
/// The creator fills the buffer. While a ``Column`` holds the buffer, its bytes never change.
// SAFETY: only its creator writes the memory and the properties, before the buffer is shared. So threads may read it at
// once. `BufferPool` hands it to the next creator only when nobody else has a reference.
package final class ColumnBuffer: Reusable, @unchecked Sendable {
    package let base: UnsafeMutableRawPointer
    /// How many bytes may be used.
    @exclusivity(unchecked) package internal(set) var capacity: Int
    /// The number of rows that the buffer can serve, if it belongs to an ``UnreadColumn``. Otherwise 0.
    @exclusivity(unchecked) var unreadRows: Int = 0
    /// The object that owns the memory, or nil if the buffer has allocated the memory itself.
    private let owner: AnyObject?

    /// Wraps memory that `owner` keeps valid and unchanged for as long as `owner` lives.
    package init(_ memory: UnsafeMutableRawPointer, capacity: Int, owner: AnyObject) {
        (base, self.capacity, self.owner) = (memory, capacity, owner)
    }

    /// Creates a buffer of `capacity` uninitialised bytes. A small buffer comes from the thread's pool, if there is
    /// one.
    @inline(never)
    package convenience init(capacity: Int) {
        let kept: ColumnBuffer? = capacity <= BufferPool.bytesMax ? LargeBuffers.withSmall { $0.take(capacity) } : nil
        self.init(reusing: kept ?? ColumnBuffer(allocating: capacity))
    }

    init(allocating capacity: Int) {
        self.capacity = capacity
        owner = nil
        // The allocator has no fast path for wider alignments.
        base = UnsafeMutableRawPointer.allocate(byteCount: max(capacity, 1), alignment: capacity < 1024 ? 16 : 64)
        if capacity >= LargeBuffers.bytesMin { LargeBuffers.note(self) }
    }

    deinit {
        if owner == nil { base.deallocate() }
    }
}

/// Which rows of a column are not NULL. There is one bit for each row, the least significant first, and 1 means a
/// value.
package struct Validity: Sendable {
    /// `(count + 63) / 64` words. Bits after `count` are undefined.
    package let words: ColumnBuffer
    package let count: Int

    /// Creates a bitmap by calling `isValid` for each row.
    package init(count: Int, _ isValid: (Int) -> Bool) {
        self.init(uninitialized: count) { words in
            for word in 0..<words.count {
                var bits: UInt64 = 0
                let start = word * 64
                let end = min(start + 64, count)
                // The loop avoids a branch, which the CPU would mispredict when NULLs lie at random positions.
                for row in start..<end { bits |= (isValid(row) ? 1 : 0) &<< UInt64(truncatingIfNeeded: row) }
                words[word] = bits
            }
        }
    }

    /// The first `count` bits of `words`.
    package init(words: ColumnBuffer, count: Int) {
        self.words = words
        self.count = count
    }

    /// Creates a bitmap. `fill` must write all its words.
    package init(uninitialized count: Int, _ fill: (UnsafeMutableBufferPointer<UInt64>) -> Void) {
        self.count = count
        let wordCount = (count + 63) / 64
        words = ColumnBuffer(capacity: wordCount * 8)
        fill(UnsafeMutableBufferPointer(start: words.base.assumingMemoryBound(to: UInt64.self), count: wordCount))
    }

    package func isValid(_ row: Int) -> Bool {
        let word = words.base.load(fromByteOffset: (row >> 6) &* 8, as: UInt64.self)
        return (word >> UInt64(row & 63)) & 1 == 1
    }

    package var nullCount: Int {
        (0..<(count + 63) / 64).reduce(count) { nulls, word in
            let bits: UInt64 = words.base.load(fromByteOffset: word * 8, as: UInt64.self)
            return nulls - (bits << max(word * 64 + 64 - count, 0)).nonzeroBitCount
        }
    }

    /// The rows that are valid in both. nil means that all are valid, both here and in the result.
    package static func and(_ first: Validity?, _ second: Validity?) -> Validity? {
        guard let first else { return second }
        guard let second else { return first }
        precondition(first.count == second.count)
        return Validity(uninitialized: first.count) { words in
            for word in 0..<words.count {
                words[word] =
                    first.words.base.load(fromByteOffset: word &* 8, as: UInt64.self)
                    & second.words.base.load(fromByteOffset: word &* 8, as: UInt64.self)
            }
        }
    }
}
