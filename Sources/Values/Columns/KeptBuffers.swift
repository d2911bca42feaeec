/// The small buffers that a worker's operators have filled. Each is used again once no column holds it.
///
/// The operators share them, so they stay in the processor's cache.
package final class KeptBuffers {
    static var bytesMax: Int { 256 }

    private struct Ring {
        let bytes: Int
        private var buffers: ContiguousArray<ColumnBuffer?>
        private var next: Int = 0

        /// If so many in a row are in use, the last one is left to its holder.
        private static var triesMax: Int { 6 }

        init(count: Int, bytes: Int) {
            self.bytes = bytes
            buffers = ContiguousArray(repeating: nil, count: count)
        }

        mutating func take() -> ColumnBuffer {
            for _ in 0..<Self.triesMax {
                next = next + 1 < buffers.count ? next + 1 : 0
                if isKnownUniquelyReferenced(&buffers[next]), let free: ColumnBuffer = buffers[next] { return free }
            }
            let made = ColumnBuffer(allocating: bytes)
            buffers[next] = made
            return made
        }
    }

    // The counts share no factor with the tries, so that each place is renewed in turn.
    private var short = Ring(count: 97, bytes: 64)
    private var long = Ring(count: 23, bytes: KeptBuffers.bytesMax)

    package init() {}

    func take(_ capacity: Int) -> ColumnBuffer {
        let buffer: ColumnBuffer = capacity <= short.bytes ? short.take() : long.take()
        buffer.capacity = capacity
        buffer.unreadRows = 0
        return buffer
    }
}

/// Lets the initialiser of a class return an object that exists.
package protocol Reusable {}

extension Reusable {
    init(reusing object: Self) { self = object }
}
