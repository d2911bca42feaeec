internal import CXXHash

/// The stored rows of one side of a streaming join. When a row arrives on one side, the join must find its *partners*
/// among all earlier rows of the other side, so each side keeps its rows in this hash table, by the join's key. Each
/// key has a *slot* (its number in a ``KeyTable``), and a linked chain of rows. Each row has a *weight*, its number of
/// copies, and a change with a negative weight retracts copies.
///
/// The class stores changes, finds partners, and drops expired rows. For joins that must know whether a row has any
/// partner, such as outer joins, it also counts each row's partners (``Tally``). For joins with inequalities, it keeps
/// an interval index. It reports its changes to snapshots.
final class Arrangement {
    let rows: RowStore
    let encoded = EncodedKeys()
    let types: [DataType]
    let key: [Int]
    /// Columns of the key that must not be NULL.
    private let strict: [Int]
    private let expiry: Expiry?
    let keys: KeyTable
    /// The first row of each key slot's chain; −1 for none.
    private(set) var heads: UnsafeMutablePointer<Int32>
    private var headCapacity = 64
    /// For each row, the next and previous row of its chain (−1 for none), its key's slot and its weight.
    private(set) var links: UnsafeMutablePointer<Link>
    private var linkCapacity = 64
    /// Finds rows by their full contents. Insertions do not need this index, so it gets a key's rows only when the
    /// key's first retraction arrives.
    private var index: ContentIndex?
    /// For each key slot, whether the index has its rows.
    private var indexedKeys = StateArray<Bool>()
    /// The rows that are about to be added to `index`. The array keeps its capacity.
    private var unindexed: [Int32] = []
    private var pace = ExpiryPace()
    /// The interval index of a join with inequalities. It has the rows of the keys that are ``isRanged(_:)``.
    private let ranges: SpanIndex?
    /// The rows that are about to be added to `ranges`.
    private var unranged: [(number: Int32, slot: Int32)] = []
    let notes: RowJournal.Notes
    /// Removed rows that stay in the store, because `notes` may still refer to them.
    private var leaving: [Int32] = []
    /// For each key slot, how often a search has found its chain long. Slots beyond the array's end count as 0.
    private var longWalks: ContiguousArray<UInt8> = []
    /// Whether a search has met a key with many rows.
    private(set) var hasLargeKeys: Bool = false
    /// A key gets an interval index after `longWalksMax` walks along a chain longer than `shortChainMax`. Before that,
    /// the index would cost more than the walks.
    private static let (shortChainMax, longWalksMax): (Int, UInt8) = (32, 3)
    /// Tracks new rows for snapshots. nil once a stored row has changed or gone, or if rows expire.
    private(set) var growth: Growth?

    /// Whether its rows have nothing but their key. Each key then has one row, whose weight is the key's count.
    let isCounting: Bool

    /// Whether each row's partners on the other side of a join are counted.
    let isTallied: Bool
    private(set) var tallies: UnsafeMutablePointer<Tally>
    /// Rows whose partners have changed since the last ``settle(_:)``. Some may be gone, or be listed twice.
    private var touched: [Int32] = []
    /// The arrays of ``settle(_:)``. They are empty, but keep their room.
    private var settled: ([Int32], [Bool]) = ([], [])

    /// How many partners a row has on the other side of a join, and whether the output shows it as having one. The row
    /// can change its weight or disappear at any time. Something must be emitted only when `isShown` differs from
    /// ``hasPartner``.
    struct Tally: BitwiseCopyable {
        /// The sum of the partners' weights. It may be negative within an epoch.
        var partners: Int64
        /// Whether the output shows the row as having a partner.
        var isShown: Bool
        var isTouched: Bool

        init(partners: Int64) {
            self.partners = partners
            isShown = partners > 0
            isTouched = false
        }

        var hasPartner: Bool { partners > 0 }
    }

    struct Link: BitwiseCopyable {
        var next: Int32
        var previous: Int32
        var slot: Int32
        /// The ``Growth/era`` in which the row came.
        var era: UInt32 = 0
        var weight: Int64
    }

    init(
        types: [DataType], key: [Int], strict: [Int], expiry: Expiry?, isTallied: Bool, isCounting: Bool = false,
        spans: JoinSpans? = nil, journal: RowJournal? = nil
    ) {
        ranges = spans.map { SpanIndex($0) }
        self.types = types
        self.key = key
        self.strict = strict
        self.expiry = expiry
        self.isTallied = isTallied
        self.isCounting = isCounting
        growth = expiry == nil && !isCounting ? Growth() : nil
        tallies = StateMemory.allocate(isTallied ? 64 : 0)
        rows = RowStore(types: types)
        heads = StateMemory.allocate(64)
        heads.initialize(repeating: -1, count: 64)
        links = StateMemory.allocate(64)
        keys = KeyTable(encoder: KeyEncoder(types: key.map { types[$0] }, equality: .sql))
        journal?.keys = keys
        notes = RowJournal.Notes(journal ?? RowJournal(keys), rows)
    }

    deinit {
        StateMemory.free(heads, count: headCapacity)
        StateMemory.free(links, count: linkCapacity)
        StateMemory.free(tallies, count: isTallied ? linkCapacity : 0)
    }

    /// The memory that an arrangement without rows may keep for later ones.
    private static let emptyBytesMax = 1 << 20

    /// Returns a new arrangement if this arrangement has no rows but much memory, and otherwise `self`. Call it only
    /// between epochs (steps of the pipeline).
    func renewedIfEmpty() -> Arrangement {
        rows.count == 0 && byteCount > Self.emptyBytesMax ? renewed() : self
    }

    /// A new arrangement without rows.
    func renewed() -> Arrangement {
        Arrangement(
            types: types, key: key, strict: strict, expiry: expiry, isTallied: isTallied, isCounting: isCounting,
            spans: ranges?.spans, journal: notes.journal)
    }

    /// Makes room for all slots and row numbers in use.
    private func grow() {
        if headCapacity < Int(keys.slotEnd) {
            let capacity = max(Int(keys.slotEnd), headCapacity * 2)
            heads = StateMemory.grow(heads, from: headCapacity, to: capacity)
            (heads + headCapacity).initialize(repeating: -1, count: capacity - headCapacity)
            headCapacity = capacity
        }
        if linkCapacity < Int(rows.rowEnd) {
            let capacity = max(Int(rows.rowEnd), linkCapacity * 2)
            links = StateMemory.grow(links, from: linkCapacity, to: capacity)
            if isTallied { tallies = StateMemory.grow(tallies, from: linkCapacity, to: capacity) }
            linkCapacity = capacity
        }
    }

    /// Whether adding the batch that was just encoded may merge stored rows which have not been settled.
    func mustSettle(before delta: Delta) -> Bool {
        guard !touched.isEmpty, delta.weights != nil || index != nil, rows.count > index?.count ?? 0 else {
            return false
        }
        return withUnsafeTemporaryAllocation(of: Int32.self, capacity: delta.count) { slots in
            keys.find(encoded, slots.baseAddress.unsafelyUnwrapped)
            return slots.prefix(delta.count).contains { $0 >= 0 && !isIndexed($0) && count(of: $0, upTo: 1) > 1 }
        }
    }

    var byteCount: Int {
        let stride: Int = MemoryLayout<Link>.stride + (isTallied ? MemoryLayout<Tally>.stride : 0)
        let lists: Int = headCapacity * 4 + StateMemory.bytes(used: Int(rows.rowEnd), of: linkCapacity, stride: stride)
        return rows.byteCount + keys.byteCount + lists + (index?.byteCount ?? 0) + indexedKeys.byteCount
            + (ranges?.byteCount ?? 0) + longWalks.capacity + notes.ownByteCount
    }

    /// The rows of a batch that can have partners.
    func withoutNullKeys(_ delta: Delta) -> Delta {
        guard strict.contains(where: { delta.columns[$0].validity != nil }) else { return delta }
        return delta.kept { row in strict.allSatisfy { !delta.columns[$0].isNull(row) } }
    }

    /// The rows of a batch that never have partners, because their key has a NULL.
    func withNullKeys(_ delta: Delta) -> Delta {
        delta.kept { row in strict.contains { delta.columns[$0].isNull(row) } }
    }

    /// Encodes the key columns of a batch into ``encoded``.
    func encode(_ delta: Delta) {
        keys.encoder.encode(key, of: delta, into: encoded)
    }

    /// Finds the stored rows for each row of a batch, whose keys the other side has just encoded. Calls `body` with
    /// pairs (row of the batch, stored row) and the stored rows' weights, at most ``Delta/rowsMax`` at a time. Pairs
    /// that the join's inequalities rule out may be missing.
    func match(
        _ batch: Delta, of side: Arrangement, until stop: StopFlag?,
        _ body: (UnsafeBufferPointer<Int32>, UnsafeBufferPointer<Int32>, UnsafeBufferPointer<Int64>) -> Void
    ) {
        guard rows.count > 0 else { return }
        let other: EncodedKeys = side.encoded
        // The pairs of a few rows fit on the stack.
        let room: Int = other.count <= 16 && !hasLargeKeys && ranges?.spans.isPlanned != true ? 120 : Delta.rowsMax
        withUnsafeTemporaryAllocation(of: Int32.self, capacity: other.count + 2 * room) { memory in
            withUnsafeTemporaryAllocation(of: Int64.self, capacity: room) { weights in
                let base = memory.baseAddress.unsafelyUnwrapped
                let batchRows: UnsafeMutablePointer<Int32> = base
                let stored: UnsafeMutablePointer<Int32> = base + room
                let slots: UnsafeMutablePointer<Int32> = base + 2 * room
                keys.find(other, slots)
                if isTallied { willChange(UnsafeBufferPointer(start: slots, count: other.count)) }
                var count = 0
                func pass() {
                    body(
                        UnsafeBufferPointer(start: batchRows, count: count),
                        UnsafeBufferPointer(start: stored, count: count),
                        UnsafeBufferPointer(rebasing: weights[0..<count]))
                    count = 0
                }
                let (heads, links, matched, hasRanges) = (heads, links, other.count, ranges != nil)
                var searched: [Int32] = []
                let isLarge: Bool = rows.count > 8192 && ranges?.spans.isPlanned != true
                for row in 0..<matched {
                    if row % 64 == 0, isLarge {
                        prefetchChains(min(64, matched &- row)) {
                            slots[row &+ $0] < 0 ? -1 : heads[Int(slots[row &+ $0])]
                        } next: {
                            UnsafeRawPointer(links + Int($0)).assumingMemoryBound(to: Int32.self)
                        }
                    }
                    guard slots[row] >= 0 else { continue }
                    if hasRanges, isRanged(slots[row]) {
                        searched.append(Int32(truncatingIfNeeded: row))
                        continue
                    }
                    var (current, length): (Int32, Int) = (heads[Int(slots[row])], 0)
                    while current >= 0 {
                        length &+= 1
                        batchRows[count] = Int32(truncatingIfNeeded: row)
                        stored[count] = current
                        weights[count] = links[Int(current)].weight
                        count &+= 1
                        current = links[Int(current)].next
                        if count == room {
                            pass()
                            if stop?.endsWork() == true { return }
                        }
                    }
                    if length > Self.shortChainMax { noteLongWalk(slots[row]) }
                }
                if !searched.isEmpty {
                    ranges?.search(side.probes(searched, of: batch, slots, prefix: ranges?.prefix ?? [])) {
                        place, row in
                        (batchRows[count], stored[count], weights[count]) = (place, row, links[Int(row)].weight)
                        count &+= 1
                        guard count == room else { return true }
                        pass()
                        return stop?.endsWork() != true
                    }
                }
                if count > 0 { pass() }
            }
        }
    }

    // MARK: ranges

    var hasSpans: Bool { ranges != nil }

    private func isRanged(_ slot: Int32) -> Bool {
        ranges?.spans.isPlanned == true || Int(slot) < longWalks.count && longWalks[Int(slot)] == Self.longWalksMax
    }

    private func noteLongWalk(_ slot: Int32) {
        hasLargeKeys = true
        guard ranges != nil else { return }
        while longWalks.count <= Int(slot) { longWalks.append(0) }
        longWalks[Int(slot)] += 1
        var current: Int32 = isRanged(slot) ? heads[Int(slot)] : -1
        while current >= 0 {
            unranged.append((current, slot))
            if unranged.count == Delta.rowsMax { addRanges() }
            current = links[Int(current)].next
        }
        addRanges()
    }

    private func addRanges() { if !unranged.isEmpty { ranges?.insert(exchange(&unranged, with: []), of: rows) } }

    /// Builds the searches for these rows of a batch of this side. `slots` has the other side's slot for each row of
    /// the batch.
    private func probes(_ places: [Int32], of batch: Delta, _ slots: UnsafePointer<Int32>, prefix: [UInt8])
        -> ContiguousArray<SpanIndex.Probe>
    {
        guard let own: JoinSpans = ranges?.spans else { return [] }
        let spans: ContiguousArray<JoinSpans.Span> = own.spans(
            batch.columns, count: batch.count, isStored: false, prefix: prefix)
        var probes: ContiguousArray<SpanIndex.Probe> = ContiguousArray(
            places.lazy.map { SpanIndex.Probe(place: $0, slot: slots[Int($0)], span: spans[Int($0)]) })
        if own.isBoundary, batch.weights != nil { own.narrow(&probes, of: batch) }
        return probes
    }

    // MARK: storing

    /// Stores a batch whose keys ``encode(_:)`` has just encoded.
    ///
    /// If partners are counted, `partners` has the number of each row's partners, and `shown` gets 1 for each row that
    /// counts as having one. See also ``mustSettle(before:)``.
    func add(
        _ delta: Delta, partners: UnsafeMutablePointer<Int64>? = nil, shown: UnsafeMutablePointer<UInt8>? = nil
    ) {
        guard !isCounting else { return addCounts(delta) { _, _ in } }
        if let expiry {
            pace.note(delta.columns[expiry.column])
        }
        withUnsafeTemporaryAllocation(of: Int32.self, capacity: delta.count * 3) { memory in
            let base = memory.baseAddress.unsafelyUnwrapped
            let (slots, indices, numbers) = (base, base + delta.count, base + 2 * delta.count)
            keys.findOrInsert(encoded, slots)
            grow()
            for row in 0..<delta.count { indices[row] = Int32(row) }
            if delta.weights == nil,
                index == nil || !delta.isSmall && !(0..<delta.count).contains(where: { isIndexed(slots[$0]) })
            {
                rows.insert(
                    delta.columns, rows: UnsafeBufferPointer(start: indices, count: delta.count), numbers: numbers)
                grow()
                if let ranges, ranges.spans.isPlanned || hasLargeKeys {
                    for row in 0..<delta.count where isRanged(slots[row]) {
                        unranged.append((numbers[row], slots[row]))
                    }
                }
                chain(numbers, slots, delta.count)
                if let partners, let shown {
                    for row in 0..<delta.count {
                        tallies[Int(numbers[row])] = Tally(partners: partners[row])
                        shown[row] = partners[row] > 0 ? 1 : 0
                    }
                }
                guard notes.journal.isOpen else {
                    return keys.noteChanges(UnsafeBufferPointer(start: slots, count: delta.count))
                }
                for row in 0..<delta.count { note(numbers[row], weight: 1) }
                return
            }
            merge(delta, slots, indices, numbers, partners, shown)
        }
        removeEmptied()
    }

    /// ``add(_:partners:shown:)`` for an arrangement that ``isCounting``.
    ///
    /// - Parameter crossed: gets each row of the batch with which a count becomes positive (true), or ceases to be.
    func addCounts(_ delta: Delta, crossed: (_ row: Int32, _ isPositive: Bool) -> Void) {
        withUnsafeTemporaryAllocation(of: Int32.self, capacity: delta.count * 3) { memory in
            guard let slots: UnsafeMutablePointer<Int32> = memory.baseAddress else { return }
            let firsts: UnsafeMutablePointer<Int32> = slots + delta.count
            let numbers: UnsafeMutablePointer<Int32> = firsts + delta.count
            keys.findOrInsert(encoded, slots)
            grow()
            var newKeys: Int = 0
            for row in 0..<delta.count where heads[Int(slots[row])] < 0 {
                // This placeholder keeps the key's further rows in this batch from counting as new.
                heads[Int(slots[row])] = 0
                firsts[newKeys] = Int32(row)
                newKeys += 1
            }
            rows.insert(delta.columns, rows: UnsafeBufferPointer(start: firsts, count: newKeys), numbers: numbers)
            grow()
            for place in 0..<newKeys {
                let slot: Int32 = slots[Int(firsts[place])]
                heads[Int(slot)] = -1
                link(numbers[place], to: slot, weight: 0)
            }
            for row in 0..<delta.count {
                let number: Int32 = heads[Int(slots[row])]
                let wasPositive: Bool = links[Int(number)].weight > 0
                links[Int(number)].weight += delta.weight(at: row)
                note(number, weight: delta.weight(at: row))
                if (links[Int(number)].weight > 0) != wasPositive { crossed(Int32(row), !wasPositive) }
            }
            for row in 0..<delta.count where delta.weights != nil {
                let number: Int32 = heads[Int(slots[row])]
                guard number >= 0, links[Int(number)].weight == 0 else { continue }
                unlink(number)
                drop(number)
            }
        }
        removeEmptied()
    }

    /// Key slots that lost their last row while the batch was merged.
    private var emptied: [Int32] = []

    private func merge(
        _ delta: Delta, _ slots: UnsafeMutablePointer<Int32>, _ indices: UnsafeMutablePointer<Int32>,
        _ numbers: UnsafeMutablePointer<Int32>, _ partners: UnsafeMutablePointer<Int64>?,
        _ shown: UnsafeMutablePointer<UInt8>?
    ) {
        endGrowth()
        let index: ContentIndex = index(keys: UnsafeBufferPointer(start: slots, count: delta.count))
        var found: ContentIndex.Found = index.find(delta.columns, count: delta.count)
        defer { index.reuse(found) }
        // Rows that are probably new are stored together. A number that no row takes is given back.
        numbers.update(repeating: -1, count: delta.count)
        withUnsafeTemporaryAllocation(of: Int32.self, capacity: 2 * delta.count) { memory in
            guard let new: UnsafeMutablePointer<Int32> = memory.baseAddress else { return }
            let ready = new + delta.count
            var count = 0
            for row in 0..<delta.count where found.stored[Int(found.groups[row])] < 0 {
                new[count] = Int32(row)
                count += 1
            }
            rows.insert(delta.columns, rows: UnsafeBufferPointer(start: new, count: count), numbers: ready)
            grow()
            for place in 0..<count {
                numbers[Int(new[place])] = ready[place]
                links[Int(ready[place])].weight = 0
            }
        }
        for row in 0..<delta.count {
            let group = Int(found.groups[row])
            let weight = delta.weight(at: row)
            let stored: Int32 = found.stored[group]
            if weight == 0 || stored >= 0, numbers[row] >= 0 { rows.remove(numbers[row]) }
            if weight == 0 {
                if let shown { shown[row] = 2 }
                // The key may be new. It is dropped after the batch unless other rows need it.
                emptied.append(slots[row])
                continue
            }
            if stored >= 0 {
                if let shown { shown[row] = tallies[Int(stored)].isShown ? 1 : 0 }
                links[Int(stored)].weight += weight
                note(stored, weight: weight)
                guard links[Int(stored)].weight == 0 else { continue }
                unlink(stored)
                drop(stored)
                index.remove(stored, hash: found.hashes[group])
                found.stored[group] = -1
                continue
            }
            if numbers[row] < 0 {
                rows.insert(
                    delta.columns, rows: UnsafeBufferPointer(start: indices + row, count: 1), numbers: numbers + row)
                grow()
            }
            if isRanged(slots[row]) { unranged.append((numbers[row], slots[row])) }
            link(numbers[row], to: slots[row], weight: weight)
            if let partners, let shown {
                tallies[Int(numbers[row])] = Tally(partners: partners[row])
                shown[row] = partners[row] > 0 ? 1 : 0
            }
            note(numbers[row], weight: weight)
            index.insert(numbers[row], hash: found.hashes[group])
            found.stored[group] = numbers[row]
        }
    }

    private func isIndexed(_ slot: Int32) -> Bool { Int(slot) < indexedKeys.count && indexedKeys[Int(slot)] }

    /// Indexes the rows of these keys by their contents, and merges equal ones.
    private func index(keys slots: UnsafeBufferPointer<Int32>) -> ContentIndex {
        let made: ContentIndex = index ?? ContentIndex(rows)
        index = made
        indexedKeys.grow(to: Int(keys.slotEnd), with: false)
        for slot in slots where !exchange(&indexedKeys[Int(slot)], with: true) {
            var current: Int32 = heads[Int(slot)]
            while current >= 0 {
                unindexed.append(current)
                current = links[Int(current)].next
            }
        }
        guard !unindexed.isEmpty else { return made }
        TableRows.forEachBatch(of: unindexed) { numbers in
            var found: ContentIndex.Found = made.find(rows.gather(numbers), count: numbers.count)
            for (number, group) in zip(numbers, found.groups) {
                if found.stored[Int(group)] >= 0 {
                    links[Int(found.stored[Int(group)])].weight += links[Int(number)].weight
                    unlink(number)
                    drop(number)
                } else {
                    made.insert(number, hash: found.hashes[Int(group)])
                    found.stored[Int(group)] = number
                }
            }
            made.reuse(found)
        }
        unindexed.removeAll(keepingCapacity: unindexed.count <= Delta.rowsMax)
        return made
    }

    /// Ends a change: removes the keys that have lost their last row.
    private func removeEmptied() {
        addRanges()
        notes.flush()
        if !leaving.isEmpty {
            rows.remove(all: leaving)
            leaving.removeAll(keepingCapacity: leaving.count <= Delta.rowsMax)
        }
        for (index, slot) in emptied.enumerated() {
            if index + 8 < emptied.count { keys.prepareRemoval(of: emptied[index + 8]) }
            guard keys.isLive(slot), heads[Int(slot)] < 0 else { continue }
            keys.remove(slot)
            if isIndexed(slot) { indexedKeys[Int(slot)] = false }
            if Int(slot) < longWalks.count { longWalks[Int(slot)] = 0 }
        }
        emptied.removeAll(keepingCapacity: true)
    }

    private func link(_ number: Int32, to slot: Int32, weight: Int64) {
        let head = heads[Int(slot)]
        links[Int(number)] = Link(next: head, previous: -1, slot: slot, weight: weight)
        if head >= 0 { links[Int(head)].previous = number }
        heads[Int(slot)] = number
    }

    /// Drops a row that has been unlinked.
    private func drop(_ number: Int32) {
        if isRanged(links[Int(number)].slot) {
            addRanges()
            ranges?.remove(number, slot: links[Int(number)].slot)
        }
        if notes.isEmpty { rows.remove(number) } else { leaving.append(number) }
    }

    /// Records a row's change for snapshots. Nothing is recorded while the row's tally is touched, because the journal
    /// has then retracted the whole row, and ``settle(_:)`` adds it again.
    @inline(__always)
    private func note(_ number: Int32, weight: Int64) {
        let slot: Int32 = links[Int(number)].slot
        guard notes.takes(slot, rows: count(of: slot, upTo: notes.journal.largeRows)) else { return }
        guard isTallied else { return notes.add(number, weight: weight, of: slot) }
        let tally: Tally = tallies[Int(number)]
        if !tally.isTouched { notes.add(number, weight: weight, of: slot, tally: tally.partners) }
    }

    /// Counts the rows of a key, and stops counting beyond `limit`.
    func count(of slot: Int32, upTo limit: Int) -> Int {
        var count: Int = 0
        var current: Int32 = heads[Int(slot)]
        while current >= 0, count <= limit {
            count += 1
            current = links[Int(current)].next
        }
        return count
    }

    /// Links rows of weight 1.
    private func chain(_ numbers: UnsafeMutablePointer<Int32>, _ slots: UnsafeMutablePointer<Int32>, _ count: Int) {
        let (heads, links) = (heads, links)
        let era = growth?.add(UnsafeBufferPointer(start: numbers, count: count)) ?? 0
        for row in 0..<count {
            if row &+ 8 < count {
                cache_prefetch(heads + Int(slots[row &+ 8]))
            }
            let (number, slot) = (numbers[row], slots[row])
            let head = heads[Int(slot)]
            links[Int(number)] = Link(next: head, previous: -1, slot: slot, era: era, weight: 1)
            if head >= 0 { links[Int(head)].previous = number }
            heads[Int(slot)] = number
        }
    }

    private func unlink(_ number: Int32) {
        let link = links[Int(number)]
        if link.next >= 0 { links[Int(link.next)].previous = link.previous }
        if link.previous >= 0 { links[Int(link.previous)].next = link.next } else { heads[Int(link.slot)] = link.next }
        links[Int(number)].weight = 0
        if heads[Int(link.slot)] < 0 { emptied.append(link.slot) }
    }

    // MARK: tallies

    /// Counts new partners of stored rows; `weight` gives the weight of the partner at a position of the list.
    func tally(_ stored: UnsafeBufferPointer<Int32>, weight: (Int) -> Int64) {
        let isNoted: Bool = isNoted
        for index in 0..<stored.count {
            let number = Int(stored[index])
            if !tallies[number].isTouched {
                if isNoted { note(stored[index], weight: -links[number].weight) }
                tallies[number].isTouched = true
                touched.append(stored[index])
            }
            tallies[number].partners += weight(index)
        }
    }

    /// Passes on the rows that, since the last call, have found a first partner (true) or lost their last one.
    func settle(_ body: (Delta, UnsafeBufferPointer<Bool>) -> Void) {
        guard !touched.isEmpty else { return }
        var (changed, appeared): ([Int32], [Bool]) = exchange(&settled, with: ([], []))
        defer {
            changed.removeAll(keepingCapacity: changed.count <= Delta.rowsMax)
            appeared.removeAll(keepingCapacity: appeared.count <= Delta.rowsMax)
            settled = (changed, appeared)
        }
        let isNoted: Bool = isNoted
        for number in touched {
            let hasPartner = tallies[Int(number)].hasPartner
            let weight: Int64 = links[Int(number)].weight
            if exchange(&tallies[Int(number)].isTouched, with: false), isNoted, weight != 0 {
                note(number, weight: weight)
            }
            // A removed row has weight zero, and a row that reuses its number already shows what it should.
            guard tallies[Int(number)].isShown != hasPartner, weight != 0 else { continue }
            tallies[Int(number)].isShown = hasPartner
            changed.append(number)
            appeared.append(hasPartner)
        }
        touched.removeAll(keepingCapacity: true)
        notes.flush()
        rows.forEachChunk(of: changed) { chunk in
            let columns = changed[chunk].withUnsafeBufferPointer { rows.gather($0) }
            let weights = Column(type: .bigint, count: chunk.count) { (out: UnsafeMutableBufferPointer<Int64>) in
                for (row, number) in changed[chunk].enumerated() { out[row] = links[Int(number)].weight }
            }
            appeared[chunk].withUnsafeBufferPointer {
                body(Delta(columns: columns, weights: weights, count: chunk.count), $0)
            }
        }
    }

    // MARK: changes and removals

    /// Ends the tracking of added rows. From now on, snapshots write the arrangement key by key.
    func endGrowth() {
        growth?.writeRest?()
        growth = nil
    }

    /// Tells snapshots that rows of these keys may get or lose partners, or expire. A slot of −1 is ignored.
    private func willChange(_ slots: UnsafeBufferPointer<Int32>) {
        if growth != nil, slots.contains(where: { $0 >= 0 }) { endGrowth() }
        if keys.isTracked { keys.willChange(slots) }
    }

    private var isNoted: Bool { keys.isTracked || notes.journal.isCopying }

    /// Drops the rows whose expiry column is at most `limit`.
    func expire(through limit: Int64) {
        guard let expiry, pace.isDue(limit: limit, entries: rows.count) else { return }
        pace.begin()
        var expired: [Int32] = []
        for number in 0..<rows.rowEnd where links[Int(number)].weight != 0 {
            let time = rows.timestamp(column: expiry.column, row: number)
            if time > limit { pace.keep(time) } else { expired.append(number) }
        }
        if keys.isTracked { expired.map { links[Int($0)].slot }.withUnsafeBufferPointer { willChange($0) } }
        // Backwards, so that the numbers are used again in ascending order.
        for place in expired.indices.reversed() {
            if place >= 8 { index?.prepareRemoval(of: expired[place - 8]) }
            if isNoted { note(expired[place], weight: -links[Int(expired[place])].weight) }
            remove(expired[place])
        }
        removeEmptied()
    }

    /// Drops all rows of a key.
    func drop(key slot: Int32) {
        while heads[Int(slot)] >= 0 { remove(heads[Int(slot)]) }
        removeEmptied()
    }

    /// Drops the rows that came after an era.
    func drop(after era: UInt32) {
        for number in (0..<rows.rowEnd).reversed() where links[Int(number)].weight != 0 && links[Int(number)].era > era
        {
            remove(number)
        }
        removeEmptied()
    }

    private func remove(_ number: Int32) {
        unlink(number)
        drop(number)
        if isIndexed(links[Int(number)].slot) { index?.remove(number) }
    }
}
