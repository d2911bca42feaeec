internal import Synchronization

/// During a recovery, a worker copies the rows of its views in memory, to roll the copies back to the last snapshot.
/// The workers pause meanwhile. This class shortens that pause by allocating the blocks of ``StateMemory`` for the
/// copies ahead of time.
///
/// Most of a copy's time goes into getting pages from the kernel, above all in a virtual machine. That can be done
/// before the pause, a little at a time.
package final class SpareMemory: Sendable {
    /// The size of a block, and how much of it the copy will fill.
    package typealias Size = (bytes: Int, used: Int)

    // SAFETY: only the holder of the lock uses the memory, until the block is taken out.
    private struct Block: @unchecked Sendable {
        let base: UnsafeMutableRawPointer
        let size: Size
        var ready = 0
    }

    private let blocks: Mutex<[Block]>
    private static let stepBytes = 1 << 20

    /// Allocates blocks of these sizes. Small blocks are left out, and so are blocks that would go to disk.
    package init(_ sizes: [Size]) {
        var blocks: [Block] = []
        for size in sizes where size.bytes >= StateMemory.mappedBytesMin && StateDisk.shared.fitsInMemory(size.bytes) {
            blocks.append(Block(base: StateMemory.growRaw(nil, from: 0, to: size.bytes), size: size))
        }
        self.blocks = Mutex(blocks)
    }

    deinit { for block in blocks.withLock({ $0 }) { StateMemory.freeRaw(block.base, bytes: block.size.bytes) } }

    package var count: Int { blocks.withLock { $0.count } }

    /// Touches some more pages, so that the kernel provides them. Returns false once all pages are there.
    package func advance() -> Bool {
        blocks.withLock { blocks in
            guard let index = blocks.firstIndex(where: { $0.ready < $0.size.used }) else { return false }
            let block = blocks[index]
            blocks[index].ready = min(block.ready + Self.stepBytes, block.size.used)
            for offset in stride(from: block.ready, to: blocks[index].ready, by: StateMemory.pageBytes) {
                block.base.storeBytes(of: 0, toByteOffset: offset, as: UInt8.self)
            }
            return true
        }
    }

    /// Hands out a block of exactly this size, which the caller must free. Returns nil if there is none, as when the
    /// table to be copied has grown.
    func take(bytes: Int) -> UnsafeMutableRawPointer? {
        blocks.withLock { blocks in blocks.firstIndex { $0.size.bytes == bytes }.map { blocks.remove(at: $0) } }?.base
    }
}
