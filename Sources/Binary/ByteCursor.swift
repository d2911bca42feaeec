// The bounds-checked reader that parsers of binary formats share, and the error that it throws for truncated input.

/// The error type of a format, which the cursor throws if the bytes end too early.
package protocol CursorError: Error {
    /// Makes the error for a read of `wanted` bytes, which may be negative, when only `remaining` bytes were left.
    static func cut(wanted: Int, remaining: Int) -> Self
}

/// Reads a binary format from its start, and trusts no length. Each format extends it with its own fields.
package struct ByteCursor<Bytes: RandomAccessCollection<UInt8>, Failure: CursorError> where Bytes.Index == Int {
    package let bytes: Bytes
    @usableFromInline var next: Int

    @inlinable package init(_ bytes: Bytes, at position: Int = 0) {
        self.bytes = bytes
        next = position
    }

    @inlinable package var position: Int { next }
    @inlinable package var remaining: Int { bytes.endIndex &- next }
    @inlinable package var isAtEnd: Bool { remaining == 0 }

    /// Advances by `count` bytes, and returns their indices.
    @inlinable @inline(__always) @discardableResult
    package mutating func skip(_ count: Int) throws(Failure) -> Range<Int> {
        guard count >= 0, count <= remaining else { throw .cut(wanted: count, remaining: remaining) }
        defer { next &+= count }
        return Range(uncheckedBounds: (next, next &+ count))
    }

    @inlinable @inline(__always)
    package mutating func byte() throws(Failure) -> UInt8 { bytes[try skip(1).lowerBound] }

    @inlinable package mutating func array(_ count: Int) throws(Failure) -> [UInt8] { Array(bytes[try skip(count)]) }

    @inlinable package mutating func text(_ count: Int) throws(Failure) -> String {
        String(decoding: bytes[try skip(count)], as: UTF8.self)
    }

    /// Reads a big-endian number of at most eight bytes.
    @inlinable @inline(__always)
    package mutating func big(_ count: Int) throws(Failure) -> UInt64 {
        var number: UInt64 = 0
        for place in try skip(count) { number = number &<< 8 | UInt64(bytes[place]) }
        return number
    }

    /// Reads a little-endian number of at most eight bytes.
    @inlinable @inline(__always)
    package mutating func little(_ count: Int) throws(Failure) -> UInt64 {
        var number: UInt64 = 0
        for place in try skip(count).reversed() { number = number &<< 8 | UInt64(bytes[place]) }
        return number
    }

    @inlinable @inline(__always)
    package mutating func big<Number: FixedWidthInteger>(_: Number.Type = Number.self) throws(Failure) -> Number {
        Number(truncatingIfNeeded: try big(MemoryLayout<Number>.size))
    }

    @inlinable @inline(__always)
    package mutating func little<Number: FixedWidthInteger>(_: Number.Type = Number.self) throws(Failure) -> Number {
        Number(truncatingIfNeeded: try little(MemoryLayout<Number>.size))
    }
}

extension ByteCursor where Bytes == UnsafeRawBufferPointer {
    @inlinable package var rest: Bytes { Bytes(rebasing: bytes[next...]) }

    @inlinable @inline(__always)
    package mutating func take(_ count: Int) throws(Failure) -> Bytes { Bytes(rebasing: bytes[try skip(count)]) }
}
