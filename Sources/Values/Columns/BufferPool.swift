/// When records arrive a few at a time, a worker thread computes views on many tiny batches of rows, and allocating
/// memory for each batch's columns would be a large part of the work. This pool recycles those small buffers, and the
/// Swift arrays that list a batch's columns. Nothing is returned explicitly: the pool reuses a buffer once it holds the
/// only reference.
///
/// All operators (the steps of a view's query) on a worker share one pool, so the buffers stay in the CPU's cache.
package final class BufferPool {
    static var bytesMax: Int { 1024 }

    /// Buffers of one size. Most are free again after a few others have been taken, so a short ring serves them.
    private struct Pool {
        private let bytes: Int
        private var ring: ContiguousArray<ColumnBuffer> = []
        private var next: Int = 0
        /// The buffers that were still in use when they were due for reuse, such as those of rows that wait for a
        /// barrier.
        private var held: ContiguousArray<ColumnBuffer> = []
        private var free: ContiguousArray<ColumnBuffer> = []

        private static var ringCount: Int { 32 }
        /// The most bytes that `held` and `free` track. Beyond this limit, the pool gives up a buffer that is still in
        /// use.
        private static var heldBytesMax: Int { 256 << 10 }

        init(bytes: Int) { self.bytes = bytes }

        mutating func take() -> ColumnBuffer {
            let place: Int = next
            next = (place + 1) % Self.ringCount
            if place == ring.count {
                ring.append(ColumnBuffer(allocating: bytes))
            } else if !isKnownUniquelyReferenced(&ring[place]) {
                let busy: ColumnBuffer = exchange(
                    &ring[place], with: free.popLast() ?? ColumnBuffer(allocating: bytes))
                if (held.count + free.count) * bytes < Self.heldBytesMax { held.append(busy) }
            }
            return ring[place]
        }

        mutating func reclaim(givesUpRest: Bool) {
            for place in held.indices.reversed() where isKnownUniquelyReferenced(&held[place]) {
                held.swapAt(place, held.count - 1)
                free.append(held.removeLast())
            }
            if givesUpRest { held.removeAll(keepingCapacity: true) }
        }
    }

    private var short = Pool(bytes: 64)
    private var medium = Pool(bytes: 256)
    private var long = Pool(bytes: BufferPool.bytesMax)

    /// The arrays of columns that batches may still be using, the newest last.
    private var lent: [[Column]] = []
    /// Empty arrays that keep their capacity.
    private var spare: [[Column]] = []

    /// The limits for small batches, which bound the memory that `lent` keeps alive.
    fileprivate static var rowsMax: Int { 64 }
    private static var textBytesMax: Int { 16 << 10 }
    private static var arraysMax: Int { 1024 }

    @inline(never)
    package init() {}

    func take(_ capacity: Int) -> ColumnBuffer {
        let buffer: ColumnBuffer = capacity <= 64 ? short.take() : capacity <= 256 ? medium.take() : long.take()
        buffer.capacity = capacity
        buffer.unreadRows = 0
        return buffer
    }

    fileprivate func list(_ count: Int, _ make: (Int) -> Column) -> [Column] {
        // Most batches are released by the call that made them, so the newest arrays are the likeliest to be free.
        var columns: [Column] = takeUnshared(from: max(lent.count - 4, 0)) ?? spare.popLast() ?? []
        columns.reserveCapacity(count)
        var textBytes: Int = 0
        for index in 0..<count {
            let column: Column = make(index)
            textBytes += column.bytes?.capacity ?? 0
            columns.append(column)
        }
        if textBytes <= Self.textBytesMax, lent.count < Self.arraysMax { lent.append(columns) }
        return columns
    }

    /// Takes back the arrays and buffers of all batches that have ended.
    ///
    /// - Parameter givesUpRest: whether the pool stops tracking the arrays and held buffers that are still in use.
    @inline(never)
    package func reclaim(givesUpRest: Bool) {
        var inUse: Int = lent.count
        lent.withUnsafeMutableBufferPointer { lent in
            for place in lent.indices.reversed() where Self.isUnshared(&lent[place]) {
                inUse -= 1
                lent.swapAt(place, inUse)
            }
        }
        while lent.count > inUse { spare.append(Self.emptied(lent.removeLast())) }
        if givesUpRest { lent.removeAll(keepingCapacity: true) }
        short.reclaim(givesUpRest: givesUpRest)
        medium.reclaim(givesUpRest: givesUpRest)
        long.reclaim(givesUpRest: givesUpRest)
    }

    /// Removes and empties the newest array of `lent`, from index `first` on, that no batch uses any more.
    private func takeUnshared(from first: Int) -> [Column]? {
        let isFound: Bool = lent.withUnsafeMutableBufferPointer { lent in
            for place in (first..<lent.count).reversed() where Self.isUnshared(&lent[place]) {
                lent.swapAt(place, lent.count - 1)
                return true
            }
            return false
        }
        return isFound ? Self.emptied(lent.removeLast()) : nil
    }

    private static func emptied(_ columns: consuming [Column]) -> [Column] {
        columns.removeAll(keepingCapacity: true)
        return columns
    }

    // SAFETY: an array is one reference to its storage. The standard library has no public way to ask.
    private static func isUnshared(_ columns: inout [Column]) -> Bool {
        withUnsafeMutablePointer(to: &columns) { array in
            array.withMemoryRebound(to: AnyObject.self, capacity: 1) { isKnownUniquelyReferenced(&$0.pointee) }
        }
    }
}

extension Column {
    /// Builds the array of a batch's columns. For few `rows`, the array comes from the thread's ``BufferPool``. The
    /// pool keeps a reference to the array, so changing the array copies it.
    @inline(never)
    package static func list(_ count: Int, rows: Int, _ make: (_ index: Int) -> Column) -> [Column] {
        guard count > 0, rows <= BufferPool.rowsMax else { return (0..<count).map(make) }
        return LargeBuffers.withSmall { $0.list(count, make) } ?? (0..<count).map(make)
    }

    /// A list with only this column, for a batch.
    package var alone: [Column] { Column.list(1, rows: count) { _ in self } }
}

/// Lets the initialiser of a class return an object that exists.
package protocol Reusable {}

extension Reusable {
    init(reusing object: Self) { self = object }
}
