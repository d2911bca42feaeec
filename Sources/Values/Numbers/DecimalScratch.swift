import Glibc

/// A `numeric` with more than 38 digits (a "wide" number) does not fit into a ``Decimal``, which then only points to a
/// block of digits without owning it. When arithmetic produces such a number, something must own the block until the
/// number is copied into a column. This per-thread arena does that, and frees its blocks when a scope ends.
///
/// Call any function that may compute such numbers within ``scoped(_:)``. A number that is needed afterwards must be
/// stored in a column before that call returns.
package enum DecimalScratch {
    private final class Blocks {
        var list: [UnsafeMutableRawPointer] = []

        func release(to count: Int) {
            for block in list[count...] { block.deallocate() }
            list.removeLast(list.count - count)
        }

        deinit { release(to: 0) }
    }

    private static let key: pthread_key_t = {
        var key = pthread_key_t()
        let result = pthread_key_create(&key) { if let blocks = $0 { Unmanaged<Blocks>.fromOpaque(blocks).release() } }
        precondition(result == 0, "no key for the threads' wide numbers: error \(result)")
        return key
    }()

    /// This thread's wide numbers, if it has made any.
    @inline(__always)
    private static var blocks: Blocks? {
        pthread_getspecific(key).map { Unmanaged<Blocks>.fromOpaque($0).takeUnretainedValue() }
    }

    /// The number of wide numbers.
    package static var count: Int { blocks?.list.count ?? 0 }

    /// Allocates a block; the end of the innermost scope frees it.
    package static func allocate(_ bytes: Int) -> UnsafeMutableRawPointer {
        let block = UnsafeMutableRawPointer.allocate(byteCount: bytes, alignment: 16)
        if let blocks {
            blocks.list.append(block)
        } else {
            let blocks = Blocks()
            blocks.list.append(block)
            pthread_setspecific(key, Unmanaged.passRetained(blocks).toOpaque())
        }
        return block
    }

    /// Makes a number of a copy of a block that is stored elsewhere.
    package static func copy(_ block: UnsafeRawBufferPointer) -> Decimal {
        let copy = allocate(block.count)
        copy.copyMemory(from: block.baseAddress.unsafelyUnwrapped, byteCount: block.count)
        return Decimal(wideAt: copy)
    }

    /// Calls `body` and then frees the wide numbers that it has made.
    @inline(__always)
    package static func scoped<Result>(_ body: () throws -> Result) rethrows -> Result {
        let before = count
        defer { release(to: before) }
        return try body()
    }

    @inline(__always)
    package static func release(to count: Int) {
        if let blocks, blocks.list.count > count { blocks.release(to: count) }
    }
}
