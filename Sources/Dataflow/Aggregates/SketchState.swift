/// The state of an approximate count of distinct values, which needs far less memory than keeping every value. An
/// earlier step hashes each value to one of a bounded number of *cells* (see ``SketchFunctions``). This class only
/// counts the distinct cells that each group has hit. A later step, the function `sketch_count`, estimates the number
/// of distinct values from that count. Rows cannot be retracted.
final class SketchState: AggregateState {
    private struct Group {
        var count: Int64 = 0
        /// The cells that were hit: a sorted list while they are few, and later a bitmap with one bit for each cell.
        var words: [UInt32] = []

        private static let listedMax: Int64 = 256

        mutating func add(_ cell: UInt32) {
            if count > Self.listedMax {
                let word = Int(cell / 32)
                if word >= words.count { words += repeatElement(0, count: word + 1 - words.count) }
                if words[word] & 1 << (cell % 32) == 0 { count += 1 }
                words[word] |= 1 << (cell % 32)
                return
            }
            let place: Int = words.firstIndex { $0 >= cell } ?? words.count
            guard place == words.count || words[place] != cell else { return }
            words.insert(cell, at: place)
            count += 1
            guard count > Self.listedMax else { return }
            // Turn the list into a bitmap. The highest cell goes first, so that the bitmap grows only once. Adding the
            // cells again counts them twice, so the count is set back.
            for cell in exchange(&words, with: []).reversed() { add(cell) }
            count = Self.listedMax + 1
        }
    }

    private var groups: [Group] = []
    private var wordCount: Int = 0

    override func grow(to end: Int) { groups += repeatElement(Group(), count: max(end - groups.count, 0)) }

    private func change(_ slot: Int32, _ body: (inout Group) -> Void) {
        wordCount -= groups[Int(slot)].words.capacity
        body(&groups[Int(slot)])
        wordCount += groups[Int(slot)].words.capacity
    }

    override func update(
        _ slots: UnsafeBufferPointer<Int32>, _ argument: Column?, _ weights: UnsafeBufferPointer<Int64>?
    ) {
        argument?.withValues(as: Int32.self) { cells in
            for row in slots.indices where weights?[row] != 0 { change(slots[row]) { $0.add(UInt32(cells[row])) } }
        }
    }

    override func results(_ slots: UnsafeBufferPointer<Int32>, _ failures: inout [RowError]) -> Column {
        Column.bigints(slots.map { groups[Int($0)].count })
    }

    override func clear(_ slot: Int32) { change(slot) { $0 = Group() } }

    /// Saves a group's state to a snapshot or loads it from one, depending on the direction of `bytes`.
    override func pass(_ slot: Int32, _ bytes: inout StateBytes) {
        change(slot) { group in
            bytes.pass(&group.count)
            bytes.pass(&group.words, empty: 0) { $1.pass(&$0) }
        }
    }

    override var byteCount: Int { groups.capacity * MemoryLayout<Group>.stride + 4 * wordCount }
}
