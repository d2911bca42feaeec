/// The small buffers that a worker's operators have filled, and their arrays of columns. Each is used again once nobody
/// else holds it.
///
/// The operators share them, so they stay in the processor's cache.
package final class KeptBuffers {
    static var bytesMax: Int { 1024 }

    /// It grows when it finds no free buffer.
    private struct Ring {
        let bytes: Int
        let countMax: Int
        private var buffers: ContiguousArray<ColumnBuffer> = []
        private var next: Int = 0

        /// If so many in a row are in use and it is full, the last one is left to its holder.
        private static var triesMax: Int { 6 }

        init(countMax: Int, bytes: Int) { (self.countMax, self.bytes) = (countMax, bytes) }

        mutating func take() -> ColumnBuffer {
            for _ in 0..<min(Self.triesMax, buffers.count) {
                next = next + 1 < buffers.count ? next + 1 : 0
                if isKnownUniquelyReferenced(&buffers[next]) { return buffers[next] }
            }
            let made = ColumnBuffer(allocating: bytes)
            if buffers.count < countMax { buffers.insert(made, at: next) } else { buffers[next] = made }
            return made
        }
    }

    // The counts share no factor with the tries, so that each place is renewed in turn.
    private var short = Ring(countMax: 97, bytes: 64)
    private var medium = Ring(countMax: 23, bytes: 256)
    private var long = Ring(countMax: 11, bytes: KeptBuffers.bytesMax)

    /// Arrays that batches may still have, the newest last.
    private var lent: [[Column]] = []
    /// These are empty, but keep their room.
    private var spare: [[Column]] = []

    /// Limits for what `lent` keeps alive.
    fileprivate static var rowsMax: Int { 64 }
    private static var textBytesMax: Int { 16 << 10 }
    private static var arraysMax: Int { 256 }

    package init() {}

    func take(_ capacity: Int) -> ColumnBuffer {
        let buffer: ColumnBuffer =
            capacity <= short.bytes ? short.take() : capacity <= medium.bytes ? medium.take() : long.take()
        buffer.capacity = capacity
        buffer.unreadRows = 0
        return buffer
    }

    fileprivate func list(_ count: Int, _ make: (Int) -> Column) -> [Column] {
        // Most batches end with the call that has made them.
        reclaim(from: max(lent.count - 4, 0))
        var columns: [Column] = spare.popLast() ?? []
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

    /// Takes back the arrays of all batches that have ended, which frees their buffers too.
    ///
    /// - Parameter givesUpRest: the others stay with their holders for good.
    package func reclaim(givesUpRest: Bool) {
        reclaim(from: 0)
        if givesUpRest { lent.removeAll(keepingCapacity: true) }
    }

    private func reclaim(from first: Int) {
        var place: Int = lent.count
        while place > first {
            place -= 1
            guard Self.isUnshared(&lent[place]) else { continue }
            var columns: [Column] = lent.remove(at: place)
            columns.removeAll(keepingCapacity: true)
            spare.append(columns)
        }
    }

    // SAFETY: an array is one reference to its storage. The standard library has no public way to ask.
    private static func isUnshared(_ columns: inout [Column]) -> Bool {
        withUnsafeMutablePointer(to: &columns) { array in
            array.withMemoryRebound(to: AnyObject.self, capacity: 1) { isKnownUniquelyReferenced(&$0.pointee) }
        }
    }
}

extension Column {
    /// The columns of a batch. If it has few `rows`, an operator gets an array of ``KeptBuffers``, so changing that copies it.
    @inline(never)
    package static func list(_ count: Int, rows: Int, _ make: (_ index: Int) -> Column) -> [Column] {
        guard count > 0, rows <= KeptBuffers.rowsMax, let kept: KeptBuffers = LargeBuffers.current?.small else {
            return (0..<count).map(make)
        }
        return kept.list(count, make)
    }
}

/// Lets the initialiser of a class return an object that exists.
package protocol Reusable {}

extension Reusable {
    init(reusing object: Self) { self = object }
}
