internal import CMalloc
import Glibc

/// The allocator for the state of operators and views, whose blocks grow over a long time.
///
/// A large block is a separate mapping, so that growing it moves page tables instead of bytes. It uses huge pages if
/// the kernel has them. Batches use smaller blocks, which the system's allocator keeps for the next batches. Large
/// blocks that exceed the budget of a ``StateDisk`` are mappings of files.
enum StateMemory {
    /// Blocks of at least this size are separate mappings.
    static let mappedBytesMin = 4 << 20
    /// How much free memory the allocator keeps at the end of a thread's heap instead of giving it back to the kernel.
    private static let keptBytesMax: Int32 = 1 << 20
    static let pageBytes = 4096

    /// Set once for the process. Otherwise the allocator would change both limits whenever a block is freed.
    private static let isTuned: Bool = memory_set_limits(Int32(mappedBytesMin), keptBytesMax) == 1

    static func tune() { _ = isTuned }

    /// Allocates a block for `count` elements, aligned to at least 16 bytes and not initialised.
    /// `isHot` says that all its parts are needed equally often, so it never goes to disk.
    static func allocate<Element: BitwiseCopyable>(
        _ count: Int, of _: Element.Type = Element.self, isHot: Bool = false, in home: StateHome = .state
    ) -> UnsafeMutablePointer<Element> {
        growRaw(nil, from: 0, to: count * MemoryLayout<Element>.stride, isHot: isHot, in: home)
            .assumingMemoryBound(to: Element.self)
    }

    /// A block for `count` elements that begins with the first `used` ones of another.
    static func copy<Element: BitwiseCopyable>(
        _ block: UnsafeMutablePointer<Element>, used: Int, count: Int, into spare: SpareMemory?, isHot: Bool = false
    ) -> UnsafeMutablePointer<Element> {
        let copy =
            spare?.take(bytes: count * MemoryLayout<Element>.stride)?.assumingMemoryBound(to: Element.self)
            ?? allocate(count, of: Element.self, isHot: isHot)
        copy.update(from: block, count: used)
        return copy
    }

    /// Grows a block from `oldCount` elements to `count`, which must not be less. Its elements stay; the new ones are
    /// not initialised. The block may move.
    static func grow<Element: BitwiseCopyable>(
        _ block: UnsafeMutablePointer<Element>?, from oldCount: Int, to count: Int, in home: StateHome = .state
    ) -> UnsafeMutablePointer<Element> {
        let stride = MemoryLayout<Element>.stride
        let raw = block.map { UnsafeMutableRawPointer($0) }
        return growRaw(raw, from: oldCount * stride, to: count * stride, in: home).assumingMemoryBound(to: Element.self)
    }

    /// Like ``grow(_:from:to:)``, in bytes.
    static func growRaw(
        _ block: UnsafeMutableRawPointer?, from oldBytes: Int, to bytes: Int, isHot: Bool = false,
        in home: StateHome = .state
    ) -> UnsafeMutableRawPointer {
        tune()
        guard bytes >= mappedBytesMin else {
            guard let grown = realloc(block, max(bytes, 1)) else { preconditionFailure("no memory for \(bytes) bytes") }
            return grown
        }
        let mapped = oldBytes >= mappedBytesMin ? block : nil
        let disk: StateDisk = home.disk
        let isOnDisk = mapped.map(disk.has) == true
        if isOnDisk, let mapped, let grown = disk.grow(mapped, to: pages(bytes)) { return grown }
        let own = isOnDisk || memory_is_overflow(mapped) ? nil : mapped
        let more = pages(bytes) - (own == nil ? 0 : pages(oldBytes))
        // Only half of the growth is charged, because a block that doubles fills slowly.
        let isAdmitted: Bool = memory_charge(own == nil ? more : more / 2)
        if !isHot, !isAdmitted || !disk.fitsInMemory(more),
            let file = disk.map(pages(bytes), beginningWith: UnsafeRawBufferPointer(start: block, count: oldBytes))
        {
            if let block { freeRaw(block, bytes: oldBytes, in: home) }
            return file
        }
        if !isAdmitted, let moved: UnsafeMutableRawPointer = memory_overflow(bytes) {
            guard let block else { return moved }
            moved.copyMemory(from: block, byteCount: oldBytes)
            freeRaw(block, bytes: oldBytes, in: home)
            return moved
        }
        let mapping =
            own == nil
            ? mmap(nil, pages(bytes), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)
            : memory_remap(own, pages(oldBytes), pages(bytes))
        guard let mapping, mapping != MAP_FAILED else { preconditionFailure("no memory for \(bytes) bytes") }
        disk.countMemory(more)
        // Advises for the whole mapping: otherwise it would become several, which cannot be moved. A kernel without
        // huge pages refuses, which does no harm.
        madvise(mapping, pages(bytes), MADV_HUGEPAGE)
        if own == nil, let block {
            mapping.copyMemory(from: block, byteCount: oldBytes)
            freeRaw(block, bytes: oldBytes, in: home)
        }
        return mapping
    }

    /// Frees a block of this many elements.
    static func free<Element: BitwiseCopyable>(
        _ block: UnsafeMutablePointer<Element>, count: Int, in home: StateHome = .state
    ) {
        freeRaw(UnsafeMutableRawPointer(block), bytes: count * MemoryLayout<Element>.stride, in: home)
    }

    static func freeRaw(_ block: UnsafeMutableRawPointer, bytes: Int, in home: StateHome = .state) {
        guard bytes >= mappedBytesMin, !memory_is_overflow(block) else { return Glibc.free(block) }
        if home.disk.free(block) { return }
        munmap(block, pages(bytes))
        home.disk.countMemory(-pages(bytes))
    }

    /// The memory of a block whose first elements are `used`. A large one gets its pages only when they are written.
    static func bytes(used: Int, of capacity: Int, stride: Int = 1) -> Int {
        let hugePage: Int = 2 << 20
        guard capacity * stride >= mappedBytesMin else { return capacity * stride }
        return min(capacity * stride, (used * stride + hugePage - 1) & -hugePage)
    }

    private static func pages(_ bytes: Int) -> Int { (bytes + pageBytes - 1) & ~(pageBytes - 1) }
}
