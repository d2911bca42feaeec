/// Blocks of ``StateMemory`` for copies that will be made during a pause.
///
/// Most of a copy's time goes into getting pages from the kernel, above all in a virtual machine. That can be done
/// before the pause, a little at a time. One thread uses it at a time.
package final class SpareMemory {
    /// The size of a block, and how much of it the copy will fill.
    package typealias Size = (bytes: Int, used: Int)

    private var blocks: [(base: UnsafeMutableRawPointer, size: Size, ready: Int)] = []
    private static let stepBytes = 1 << 20

    /// Small blocks are left out, and so are those that would go to disk.
    package init(_ sizes: [Size]) {
        for size in sizes where size.bytes >= StateMemory.mappedBytesMin && StateDisk.shared.fitsInMemory(size.bytes) {
            blocks.append((StateMemory.growRaw(nil, from: 0, to: size.bytes), size, 0))
        }
    }

    deinit { for block in blocks { StateMemory.freeRaw(block.base, bytes: block.size.bytes) } }

    package var count: Int { blocks.count }

    /// Gets some more pages; false once all are there.
    package func advance() -> Bool {
        guard let index = blocks.firstIndex(where: { $0.ready < $0.size.used }) else { return false }
        let (base, size, ready) = blocks[index]
        blocks[index].ready = min(ready + Self.stepBytes, size.used)
        for offset in stride(from: ready, to: blocks[index].ready, by: StateMemory.pageBytes) {
            base.storeBytes(of: 0, toByteOffset: offset, as: UInt8.self)
        }
        return true
    }

    /// A block of just this size, which the caller must free. nil if there is none: the table may have grown.
    func take(bytes: Int) -> UnsafeMutableRawPointer? {
        blocks.firstIndex { $0.size.bytes == bytes }.map { blocks.remove(at: $0).base }
    }
}
