/// Holds copies of rows or bytes that have to wait until they are processed. The copies count against a separate memory
/// budget for such *backlogs*, and go to memory-mapped files beyond that budget, so a long queue cannot exhaust the
/// node's memory. ``HeldRows`` below is a list of row batches that uses such an area once it grows large.
///
/// A returned copy keeps its block alive, so it may outlive the area. Use one `BacklogArea` value at a time, because
/// copies of the struct share a block.
package struct BacklogArea: Sendable {
    // SAFETY: each part of the memory is written once, before it is shared.
    private final class Block: @unchecked Sendable {
        let base: UnsafeMutableRawPointer
        let capacity: Int

        init(capacity: Int) {
            self.capacity = capacity
            base = StateMemory.growRaw(nil, from: 0, to: capacity, in: .backlog)
        }

        deinit { StateMemory.freeRaw(base, bytes: capacity, in: .backlog) }
    }

    private var block: Block?
    /// The bytes in use of the newest block, and the size of all blocks.
    private var (used, total): (Int, Int) = (0, 0)

    /// Fewer bytes than this are not worth a copy.
    package static let bytesMin: Int = 8 << 20
    /// The alignment of columns. Loops may read this many bytes beyond a column's end.
    private static let alignment: Int = 64

    package init() {}

    package mutating func keep(_ bytes: UnsafeRawBufferPointer) -> ColumnBuffer {
        let size: Int = (bytes.count / Self.alignment + 1) * Self.alignment
        let block: Block
        if let newest: Block = self.block, used + size <= newest.capacity {
            block = newest
        } else {
            // Each block on disk is an open file, so there are few.
            block = Block(capacity: max(size, StateMemory.mappedBytesMin, total / 4))
            (self.block, used, total) = (block, 0, total + block.capacity)
        }
        defer { used += size }
        UnsafeMutableRawBufferPointer(start: block.base + used, count: bytes.count).copyMemory(from: bytes)
        return ColumnBuffer(block.base + used, capacity: bytes.count, owner: block)
    }

    package mutating func keep(_ delta: Delta) -> Delta {
        Delta(columns: delta.columns.map { keep($0) }, weights: delta.weights.map { keep($0) }, count: delta.count)
    }

    /// Copies a column. The blocks of wide numbers are not copied, because the values point into them.
    private mutating func keep(_ column: Column) -> Column {
        Column(
            type: column.type, count: column.count, validity: column.validity, values: keep(column.values),
            bytes: column.bytes.map { keep($0) }, wides: column.wides)
    }

    private mutating func keep(_ buffer: ColumnBuffer) -> ColumnBuffer {
        withExtendedLifetime(buffer) { keep(UnsafeRawBufferPointer(start: buffer.base, count: buffer.capacity)) }
    }

    /// Returns the same rows. If they are many, they are held within the budget of backlogs.
    package static func holding(_ deltas: consuming [Delta]) -> [Delta] {
        guard deltas.reduce(0, { $0 + $1.byteCount }) >= bytesMin else { return deltas }
        var area: BacklogArea = BacklogArea()
        for index in deltas.indices { deltas[index] = area.keep(deltas[index]) }
        return deltas
    }
}

/// Collects batches of rows. With `isLimited`, all but the first few megabytes count against the budget of backlogs.
struct HeldRows {
    private(set) var all: [Delta] = []
    private var area: BacklogArea = BacklogArea()
    private var room: Int
    /// A reusable buffer in which ``consolidate(types:)`` encodes a few short rows to compare them.
    private var encoded: EncodedKeys?

    init(isLimited: Bool = true) { room = isLimited ? BacklogArea.bytesMin : .max }

    mutating func append(_ rows: Delta) {
        room -= rows.byteCount
        all.append(room > 0 ? rows : area.keep(rows))
    }

    /// Removes all rows, and keeps the capacity of a short array. Afterwards the value acts as if `isLimited` were set.
    mutating func removeAll() {
        guard room > 0, all.count <= 32 else { return self = HeldRows() }
        all.removeAll(keepingCapacity: true)
        room = BacklogArea.bytesMin
    }

    /// Leaves out the changes that undo each other.
    mutating func consolidate(types: [DataType]) {
        guard all.contains(where: { $0.weights != nil }) else { return }
        if all.count == 1, all[0].count == 1 { return }
        if room > 0, all.reduce(0, { $0 + $1.count }) <= Consolidation.fewRows {
            let keys: EncodedKeys = encoded ?? EncodedKeys()
            let net: Delta = Consolidation.consolidate(few: all.count == 1 ? all[0] : Delta(joining: all), types, keys)
            encoded = keys.offsets[keys.count] <= 4 << 10 ? keys : nil
            all.removeAll(keepingCapacity: true)
            if net.count > 0 { all.append(net) }
            return
        }
        let net: [Delta] = Consolidation.consolidate(all, types: types)
        self = HeldRows()
        for rows in net { append(rows) }
    }
}

extension ViewTable {
    /// The rows at the end of an epoch, within the budget of backlogs if they are many.
    package func backlog(asOf epoch: Int64) -> [Delta] {
        guard usedByteCount >= BacklogArea.bytesMin else { return rows(asOf: epoch) }
        var (area, kept): (BacklogArea, [Delta]) = (BacklogArea(), [])
        forEachPart(asOf: epoch) { kept.append(area.keep($0)) }
        return kept
    }
}
