// Writes and restores the snapshot of an `Arrangement`, the stored rows of one side of a join. While rows have only
// been added, a snapshot writes just the new rows. To find them, each row is stamped with an *era*, a number that grows
// with each snapshot.

internal import CMalloc

extension Arrangement {
    /// Tracks the new rows of an arrangement whose stored rows have never changed.
    ///
    /// A snapshot writes only the new rows, in the order in which they lie in memory. A snapshot that went key by key
    /// would write all rows of a key again whenever the key gets a new row.
    final class Growth {
        /// The era that new rows get. Each barrier that a snapshot or an undo log refers to begins another era.
        private(set) var era: UInt32 = 1
        /// Snapshots have the rows up to this era. 0 if they have none.
        private(set) var savedEra: UInt32 = 0
        /// A lower bound for the numbers of the rows that no snapshot has.
        private var firstUnsaved: Int32 = 0
        /// The number of rows that no snapshot has. It is valid only while ``savedEra`` is not 0, because undoing drops
        /// rows.
        private var unsavedCount = 0
        /// Finishes the snapshot that is being written, because stored rows are about to change.
        var writeRest: (() -> Void)?

        /// Returns the era of these new rows.
        func add(_ numbers: UnsafeBufferPointer<Int32>) -> UInt32 {
            firstUnsaved = numbers.reduce(firstUnsaved, min)
            unsavedCount += numbers.count
            return era
        }

        /// Notes that some of the rows that no snapshot has may have been removed.
        func noteRemoval() { unsavedCount = .min / 2 }

        /// Returns the era that has ended.
        func endEra() -> UInt32 {
            era += 1
            return era - 1
        }

        /// Begins a snapshot. Returns the eras of the rows to write, the lowest number that such a row may have, and
        /// whether all rows from that number up to `end` are new.
        func beginSnapshot(end: Int32) -> (eras: ClosedRange<UInt32>, first: Int32, isDense: Bool) {
            let isDense = savedEra > 0 && Int(end) - Int(firstUnsaved) == unsavedCount
            let found = (savedEra + 1...endEra(), firstUnsaved, isDense)
            (savedEra, firstUnsaved, unsavedCount) = (found.0.upperBound, .max, 0)
            return found
        }

        func forgetSnapshots() { (savedEra, firstUnsaved) = (0, 0) }
    }

    /// The rows by key. If the arrangement counts partners, each row has its number of partners as a last column.
    var table: StateTable {
        var table = StateTable(
            keys: keys, key: key, types: types,
            write: { [self] slots, body in
                rows.batches { add in
                    for (index, slot) in slots.enumerated() {
                        if index % Self.chainsMax == 0 { prefetchChains(slots[index...].prefix(Self.chainsMax)) }
                        var current = heads[Int(slot)]
                        while current >= 0 {
                            add(current, links[Int(current)].weight)
                            current = links[Int(current)].next
                        }
                    }
                } _: { numbers, delta in
                    body(0, withPartners(delta, numbers))
                }
            }, read: { [self] (rows, _) throws(StateError) in try read(rows) })
        table.store = rows
        table.journal = notes.journal
        table.rowCount = count(of:upTo:)
        table.growing = growth == nil ? nil : self
        return table
    }

    private func withPartners(_ rows: Delta, _ numbers: UnsafeBufferPointer<Int32>) -> Delta {
        var rows = rows
        if isTallied { rows.columns.append(Column.bigints(numbers.map { tallies[Int($0)].partners })) }
        return rows
    }

    /// The numbers of those rows in a range that came in these eras, and the slots of their keys.
    func added(in range: Range<Int32>, eras: ClosedRange<UInt32>) -> (numbers: [Int32], slots: [Int32]) {
        let links = links
        let numbers = KeyTable.select(range) { links[Int($0)].weight != 0 && eras.contains(links[Int($0)].era) }
        return (numbers, numbers.map { links[Int($0)].slot })
    }

    /// Returns the added rows with these numbers.
    func added(_ numbers: UnsafeBufferPointer<Int32>) -> Delta {
        withPartners(Delta(columns: rows.gather(numbers), count: numbers.count), numbers)
    }

    /// The number of chains that are prefetched at once, and the number of links of each chain.
    private static var chainsMax: Int { 64 }

    /// Prefetches several chains side by side. Followed one after the other, each link would wait for memory alone.
    private func prefetchChains(_ slots: Slice<UnsafeBufferPointer<Int32>>) {
        withUnsafeTemporaryAllocation(of: Int32.self, capacity: Self.chainsMax) { ends in
            var count = 0
            for slot in slots where heads[Int(slot)] >= 0 {
                ends[count] = heads[Int(slot)]
                count += 1
            }
            for _ in 0..<Self.chainsMax where count > 1 {
                for index in 0..<count { memory_touch(links + Int(ends[index]), MemoryLayout<Link>.size) }
                var left = 0
                for index in 0..<count {
                    ends[left] = links[Int(ends[index])].next
                    left &+= ends[left] >= 0 ? 1 : 0
                }
                count = left
            }
        }
    }

    private func read(_ rows: Delta) throws(StateError) {
        encode(rows)
        guard isTallied else { return add(rows) }
        guard rows.columns.count == types.count + 1, rows.columns[types.count].type == .bigint else {
            throw StateError("rows of a join have no partners")
        }
        var (rows, shown) = (rows, [UInt8](repeating: 0, count: rows.count))
        var partners = rows.columns.removeLast().withValues(as: Int64.self) { Array($0) }
        add(rows, partners: &partners, shown: &shown)
    }
}
