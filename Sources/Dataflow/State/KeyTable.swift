internal import CMalloc
internal import CXXHash
import Glibc

/// A hash table that gives each key a small number, its slot. Operators such as aggregates and joins look up the slots
/// of a batch's keys, and keep each key's state in arrays that are indexed by slot.
///
/// Slots are reused after removal, and all slots are below ``slotEnd``, by which the owner sizes its arrays. For
/// incremental snapshots, the table also tracks which keys have changed or gone: each change stamps its key with a
/// *mark*, a counter that grows with each snapshot.
///
/// It uses open addressing with linear probing over raw buffers. Encoded keys of a fixed length are stored by slot.
/// Other keys share one arena, which is compacted when more than half of it is unused.
package final class KeyTable {
    package let encoder: KeyEncoder
    private var unreadColumns: [UnreadColumn] = []
    /// The number of keys.
    package private(set) var count = 0
    /// One past the highest slot ever used.
    package private(set) var slotEnd: Int32 = 0

    /// An entry of the table: the slot + 1 (0 is empty, −1 a removed entry) and the upper half of the key's hash, so
    /// that keys are compared only if they are very likely equal.
    struct Bucket: BitwiseCopyable {
        var slot: Int32
        var tag: UInt32
    }
    private var table: UnsafeMutablePointer<Bucket>
    private var mask: Int
    private var occupied = 0
    /// The larger hash table that is being built in steps; see ``growAhead(of:)``.
    private var next: NextHashTable?
    /// The least number of buckets. A rebuild shrinks the table if fewer than one in `sparseShare` buckets is in use.
    private static let (placesMin, sparseShare) = (128, 8)

    struct Entry: BitwiseCopyable {
        var hash: UInt64
        /// The number of ``changeMark`` at the last change; 0 if the snapshots of ``savedIn`` have the key as it is.
        var changed: UInt32
        var isLive: Bool
        /// The bits of the ``undos`` that have the key's former state.
        var undoBits: UInt8
        /// The ``chain`` of snapshots that have the key, though perhaps in an older state.
        var savedIn: UInt16 = 0
    }
    private(set) var entries: UnsafeMutablePointer<Entry>
    private var entryCapacity: Int
    private var freeSlots: [Int32] = []

    /// Bytes per key, if all are of one length.
    private let stride: Int?
    private var arena: UnsafeMutablePointer<UInt8>
    private var arenaCapacity: Int
    private var arenaUsed = 0
    private var arenaDead = 0
    /// Where the arena has each key, if keys have no fixed length.
    private var spans: UnsafeMutablePointer<Span>

    private struct Span: BitwiseCopyable {
        var offset: Int
        var length: Int
    }

    /// The blocks of the wide numbers in keys. Some may belong to keys that are gone.
    private var wides: [WideKey: ColumnBuffer] = [:]
    /// Unused blocks are dropped once there are this many more blocks than the keys can need.
    private static let strayWidesMax = 64

    /// The number given to changes from now on.
    private var changeMark: UInt32 = 1
    /// Changes up to this number are those of the snapshot that is being written; 0 if none is.
    private var snapshotMark: UInt32 = 0
    /// For each page of ``entries``, the mark of its last change. So a snapshot does not read the other pages, which
    /// may be on disk.
    private(set) var pageMarks = StateArray<UInt32>()
    /// The last mark that the newest snapshot covers, and the first one that those before it do not.
    private var (savedMark, firstUnsavedMark): (UInt32, UInt32) = (0, 0)
    static var pageShift: Int { 8 }
    /// Slots of removed keys that a snapshot has. Their bytes stay until the next one has said that they are gone.
    private var gone: [Int32] = []
    private var goneBytes = 0
    /// The list `gone` may have this many slots, or as many as there are keys if that is more.
    private static let goneMin = 1 << 16
    /// Whether other tables refer to keys by their slots. Then only the owner of all tables may forget snapshots.
    var isReferredTo = false
    /// The vnodes (ranges of key hashes) that have gone to other workers since the last snapshot.
    var leftVNodes: [Int] = []
    /// The kinds of blocks that a restore has read unchanged from the files of this worker's number.
    var loadedKinds: Set<StateBlock.Kind> = []
    var parts = KeyParts()
    /// See ``StateTable/prepareMove(isLeaving:)``.
    var isLeaving: Bool = false
    /// The number of the present chain of incremental snapshots, which add to each other.
    private var chain: UInt16 = 1
    /// Whether no snapshot has anything of the table.
    private(set) var isUnsaved = true
    /// Called with keys that the snapshot being written does not have yet and that are about to change.
    private var writeNow: ((UnsafeBufferPointer<Int32>) -> Void)?
    /// The undo logs, the oldest first. `undoBits` has the bits of all of them.
    var undos: [KeyUndo] = []
    var undoBits: UInt8 = 0
    /// Keys that the present batch has added. The undos learn of them at its end.
    var newSlots: [Int32] = []
    /// The first mark after the newest undo's barrier.
    var undoMark: UInt32 = 0

    let home: StateHome

    package init(encoder: KeyEncoder, in home: StateHome = .state) {
        self.home = home
        self.encoder = encoder
        stride = encoder.stride
        mask = Self.placesMin - 1
        entryCapacity = 64
        table = StateMemory.allocate(Self.placesMin)
        table.initialize(repeating: Bucket(slot: 0, tag: 0), count: Self.placesMin)
        entries = StateMemory.allocate(64)
        spans = StateMemory.allocate(encoder.stride == nil ? 64 : 1)
        arenaCapacity = encoder.stride.map { $0 * 64 } ?? 1024
        arena = StateMemory.allocate(max(arenaCapacity, 1))
        pageMarks.grow(to: 1, with: 0)
    }

    /// Copies another table, with the same keys in the same slots. `other` is not changed.
    init(copying other: KeyTable, into spare: SpareMemory?) {
        precondition(other.snapshotMark == 0 && other.undos.isEmpty, "the table is still in use")
        home = .state
        (encoder, stride, count, slotEnd) = (other.encoder, other.stride, other.count, other.slotEnd)
        (mask, occupied, entryCapacity, freeSlots) = (other.mask, other.occupied, other.entryCapacity, other.freeSlots)
        (arenaCapacity, arenaUsed, arenaDead, wides) = (
            other.arenaCapacity, other.arenaUsed, other.arenaDead, other.wides
        )
        (changeMark, gone, chain, isUnsaved) = (other.changeMark, other.gone, other.chain, other.isUnsaved)
        goneBytes = other.goneBytes
        let (end, hasSpans) = (Int(other.slotEnd), other.stride == nil)
        table = StateMemory.copy(other.table, used: mask + 1, count: mask + 1, into: spare, isHot: true)
        entries = StateMemory.copy(other.entries, used: end, count: entryCapacity, into: spare)
        spans = StateMemory.copy(
            other.spans, used: hasSpans ? end : 0, count: hasSpans ? entryCapacity : 1, into: spare)
        arena = StateMemory.copy(
            other.arena, used: other.stride.map { $0 * end } ?? other.arenaUsed, count: arenaCapacity, into: spare)
        pageMarks.copy(other.pageMarks, into: nil)
    }

    /// The blocks that a copy takes.
    @inline(__always)
    var blockSizes: [SpareMemory.Size] {
        let places = (mask + 1) * MemoryLayout<Bucket>.stride
        let end = Int(slotEnd)
        let (entry, span) = (MemoryLayout<Entry>.stride, stride == nil ? MemoryLayout<Span>.stride : 0)
        return [
            (places, places), (entryCapacity * entry, end * entry), (entryCapacity * span, end * span),
            (arenaCapacity, stride.map { $0 * end } ?? arenaUsed),
        ]
    }

    deinit {
        StateMemory.free(table, count: mask + 1, in: home)
        StateMemory.free(entries, count: entryCapacity, in: home)
        StateMemory.free(spans, count: stride == nil ? entryCapacity : 1, in: home)
        StateMemory.free(arena, count: arenaCapacity, in: home)
    }

    package var byteCount: Int { undos.reduce(ownByteCount) { $0 + $1.byteCount } }

    private var ownByteCount: Int {
        blockSizes.reduce(0) { $0 + StateMemory.bytes(used: $1.used, of: $1.bytes) }
            + (next?.capacity ?? 0) * MemoryLayout<Bucket>.stride
            + (wides.isEmpty ? 0 : wides.values.reduce(0) { $0 + $1.capacity + 64 })
    }

    /// The part of ``byteCount`` that keys have taken so far. Large blocks take no memory before they are used.
    package var usedByteCount: Int {
        let perSlot = MemoryLayout<Entry>.stride + (stride ?? MemoryLayout<Span>.stride)
        return (mask + 1) * MemoryLayout<Bucket>.stride + Int(slotEnd) * perSlot + (stride == nil ? arenaUsed : 0)
            + wides.values.reduce(0) { $0 + $1.capacity + 64 }
    }

    /// How many rows ahead the probe prefetches the table's cache lines, and half as many for the keys'.
    private static var lookAhead: Int { 32 }

    /// Writes the slot of each key; new keys get new slots.
    package func findOrInsert(_ keys: EncodedKeys, _ slots: UnsafeMutablePointer<Int32>) {
        if !keys.wides.isEmpty { keep(keys.wides) }
        WorkCount.add(keys.count)
        var row = 0
        while row < keys.count {
            // Growing moves everything, so it happens only between rows that surely fit.
            if occupied >= room {
                rebuild(places: fittingPlaces)
                continue
            }
            let end = min(keys.count, row + room - occupied)
            probe(keys, row..<end, slots, inserts: true)
            row = end
        }
        if writeNow != nil || undoBits != 0 { willChange(UnsafeBufferPointer(start: slots, count: keys.count)) }
    }

    private func keep(_ added: [WideKey: ColumnBuffer]) {
        if wides.count > encoder.types.count * count + Self.strayWidesMax {
            // Removed keys count too while a snapshot has yet to list them.
            let slots = (0..<slotEnd).filter { isHeld($0) }
            wides = encoder.encode(slots.withUnsafeBufferPointer { decode($0) }, count: slots.count).wides
        }
        wides.merge(added) { first, _ in first }
    }

    /// Writes the slot of each key; −1 if there is none.
    package func find(_ keys: EncodedKeys, _ slots: UnsafeMutablePointer<Int32>) {
        probe(keys, 0..<keys.count, slots, inserts: false)
    }

    /// The slots of all keys that begin with the bytes of the only row in `prefix`. Those bytes must be the ones that
    /// the hash covers.
    package func slots(beginningWith prefix: EncodedKeys) -> [Int32] {
        precondition(prefix.count == 1)
        return withExtendedLifetime(prefix) {
            let (hash, length) = (prefix.hashes[0], prefix.offsets[1])
            let tag = UInt32(truncatingIfNeeded: hash >> 32)
            var position = Int(truncatingIfNeeded: hash) & mask
            var slots: [Int32] = []
            while table[position].slot != 0 {
                let place = table[position]
                if place.slot > 0, place.tag == tag, self.length(of: place.slot - 1) >= length,
                    memcmp(bytes(of: place.slot - 1), prefix.bytes, length) == 0
                {
                    slots.append(place.slot - 1)
                }
                position = (position + 1) & mask
            }
            return slots
        }
    }

    private func probe(_ keys: EncodedKeys, _ rows: Range<Int>, _ slots: UnsafeMutablePointer<Int32>, inserts: Bool) {
        switch stride {
        case 9:
            probe(keys, rows, slots, inserts) {
                $0.loadUnaligned(as: UInt64.self) == $1.loadUnaligned(as: UInt64.self)
                    && $0.load(fromByteOffset: 8, as: UInt8.self) == $1.load(fromByteOffset: 8, as: UInt8.self)
            }
        case 5:
            probe(keys, rows, slots, inserts) {
                $0.loadUnaligned(as: UInt32.self) == $1.loadUnaligned(as: UInt32.self)
                    && $0.load(fromByteOffset: 4, as: UInt8.self) == $1.load(fromByteOffset: 4, as: UInt8.self)
            }
        case let stride? where (8...24).contains(stride):
            // Three words, which may overlap.
            let (middle, last): (Int, Int) = ((stride - 8) / 2, stride - 8)
            probe(keys, rows, slots, inserts) { stored, key in
                func differs(_ offset: Int) -> UInt64 {
                    (stored + offset).loadUnaligned(as: UInt64.self) ^ (key + offset).loadUnaligned(as: UInt64.self)
                }
                return differs(0) | differs(middle) | differs(last) == 0
            }
        case let stride?: probe(keys, rows, slots, inserts) { memcmp($0, $1, stride) == 0 }
        case nil: probeText(keys, rows, slots, inserts)
        }
    }

    /// Searches for keys of a fixed length.
    @inline(__always)
    private func probe(
        _ keys: EncodedKeys, _ rows: Range<Int>, _ slots: UnsafeMutablePointer<Int32>, _ inserts: Bool,
        _ isEqual: (UnsafeRawPointer, UnsafeRawPointer) -> Bool
    ) {
        let stride = stride ?? 0
        let (table, mask, hashes, count) = (table, mask, keys.hashes, keys.count)
        let bytes = UnsafeRawPointer(keys.bytes)
        for row in rows {
            if row &+ Self.lookAhead < count {
                cache_prefetch(table + Int(truncatingIfNeeded: hashes[row &+ Self.lookAhead]) & mask)
                let soon = hashes[row &+ Self.lookAhead / 2]
                let next = table[Int(truncatingIfNeeded: soon) & mask]
                // Another key's bytes are not needed. The first ones stand in for them, so that there is no branch.
                let slot = next.tag == UInt32(truncatingIfNeeded: soon >> 32) ? next.slot &- 1 : 0
                cache_prefetch(arena + Int(slot) &* stride)
            }
            let hash = hashes[row]
            let tag = UInt32(truncatingIfNeeded: hash >> 32)
            let key = bytes + row &* stride
            var position = Int(truncatingIfNeeded: hash) & mask
            var reusable = -1
            var found: Int32 = -1
            while true {
                let place = table[position]
                if place.slot == 0 { break }
                if place.slot < 0 {
                    if reusable < 0 { reusable = position }
                } else if place.tag == tag, isEqual(UnsafeRawPointer(arena + Int(place.slot &- 1) &* stride), key) {
                    found = place.slot &- 1
                    break
                }
                position = (position &+ 1) & mask
            }
            if found < 0, inserts { found = insert(hash, keys, row, at: position, reusing: reusable) }
            slots[row] = found
        }
    }

    /// Searches for keys of different lengths.
    private func probeText(
        _ keys: EncodedKeys, _ rows: Range<Int>, _ slots: UnsafeMutablePointer<Int32>, _ inserts: Bool
    ) {
        let (table, mask, hashes, count) = (table, mask, keys.hashes, keys.count)
        // Most keys are in one of their first two places. Slot 0 stands in for the others.
        func likelySlot(_ hash: UInt64) -> Int {
            let (position, tag): (Int, UInt32) = (Int(truncatingIfNeeded: hash), UInt32(truncatingIfNeeded: hash >> 32))
            let place: Bucket = table[(position &+ (table[position & mask].tag == tag ? 0 : 1)) & mask]
            return max(Int(place.slot) &* (place.tag == tag ? 1 : 0) &- 1, 0)
        }
        // A small table is in the cache.
        let prefetchEnd: Int = slotEnd > 1024 ? count &- Self.lookAhead : 0
        for row in rows {
            // Finding a key takes three memory accesses: the table's entry, the key's span, its bytes.
            if row < prefetchEnd {
                cache_prefetch(table + Int(truncatingIfNeeded: hashes[row &+ Self.lookAhead]) & mask)
                cache_prefetch(spans + likelySlot(hashes[row &+ Self.lookAhead / 2]))
                let span: Span = spans[likelySlot(hashes[row &+ Self.lookAhead / 4])]
                cache_prefetch(arena + span.offset)
                cache_prefetch(arena + (span.offset &+ span.length))
            }
            let hash = hashes[row]
            let tag = UInt32(truncatingIfNeeded: hash >> 32)
            let start = keys.offsets[row]
            let length = keys.offsets[row &+ 1] &- start
            var position = Int(truncatingIfNeeded: hash) & mask
            var reusable = -1
            var found: Int32 = -1
            while true {
                let place = table[position]
                if place.slot == 0 { break }
                if place.slot < 0 {
                    if reusable < 0 { reusable = position }
                } else if place.tag == tag {
                    let span = spans[Int(place.slot &- 1)]
                    if span.length == length, memcmp(arena + span.offset, keys.bytes + start, length) == 0 {
                        found = place.slot &- 1
                        break
                    }
                }
                position = (position &+ 1) & mask
            }
            if found < 0, inserts { found = insert(hash, keys, row, at: position, reusing: reusable) }
            slots[row] = found
        }
    }

    /// Takes a slot for a key that was not found, at the end of its probe.
    @inline(never)
    private func insert(_ hash: UInt64, _ keys: EncodedKeys, _ row: Int, at position: Int, reusing reusable: Int)
        -> Int32
    {
        let start = keys.offsets[row]
        let slot = makeEntry(hash, keys.bytes + start, keys.offsets[row + 1] - start)
        if reusable < 0 { occupied += 1 }
        table[reusable < 0 ? position : reusable] = Bucket(slot: slot + 1, tag: UInt32(truncatingIfNeeded: hash >> 32))
        count += 1
        if let next, slot < next.end { next.add(slot, hash: hash) }
        return slot
    }

    /// Frees a slot in use.
    package func remove(_ slot: Int32) {
        let entry = entries[Int(slot)]
        precondition(slot < slotEnd && entry.isLive, "slot \(slot) is free")
        var position = Int(truncatingIfNeeded: entry.hash) & mask
        while table[position].slot != slot + 1 { position = (position + 1) & mask }
        // A removed entry in front of an empty one needs no mark.
        if table[(position + 1) & mask].slot == 0 {
            table[position].slot = 0
            occupied -= 1
        } else {
            table[position].slot = -1
        }
        if let coming: NextHashTable = next, slot < coming.end {
            if coming.removed > coming.capacity / 8 { next = nil } else { coming.remove(slot, hash: entry.hash) }
        }
        entries[Int(slot)].isLive = false
        count -= 1
        guard entry.savedIn == chain else { return free(slot) }
        gone.append(slot)
        if stride == nil { goneBytes += spans[Int(slot)].length }
        if hasMostlyGone, !isReferredTo { forgetSnapshots() }
    }

    private func free(_ slot: Int32) {
        entries[Int(slot)].savedIn = 0
        freeSlots.append(slot)
        if stride == nil {
            arenaDead += spans[Int(slot)].length
            if arenaDead > 4096, arenaDead * 2 > arenaUsed, !isLeaving { packArena() }
        }
    }

    /// Prefetches what ``prepareRemoval(of:)`` will read.
    @inline(__always)
    package func prepareEntry(of slot: Int32) { cache_prefetch(entries + Int(slot)) }

    /// Prefetches the cache line that ``remove(_:)`` of this slot will read.
    @inline(__always)
    package func prepareRemoval(of slot: Int32) {
        cache_prefetch(table + Int(truncatingIfNeeded: entries[Int(slot)].hash) & mask)
    }

    package func isLive(_ slot: Int32) -> Bool { slot < slotEnd && entries[Int(slot)].isLive }

    package func hash(of slot: Int32) -> UInt64 { entries[Int(slot)].hash }

    /// The key's bytes; valid until the table changes.
    package func bytes(of slot: Int32) -> UnsafePointer<UInt8> {
        UnsafePointer(arena + (stride.map { $0 * Int(slot) } ?? spans[Int(slot)].offset))
    }

    func length(of slot: Int32) -> Int { stride ?? spans[Int(slot)].length }

    /// The keys of slots in use, as columns.
    package func decode(_ slots: UnsafeBufferPointer<Int32>, needed: Set<Int>? = nil) -> [Column] {
        WorkCount.add(slots.count)
        return encoder.decode(
            slots.count, needed: needed, wides: wides, unread: { unreadColumn($0, count: slots.count) }
        ) {
            bytes(of: slots[$0])
        }
    }

    /// Small batches share the columns that nobody reads, because making one costs as much as decoding one. nil for a
    /// large batch.
    private func unreadColumn(_ index: Int, count: Int) -> Column? {
        guard count <= 32 else { return nil }
        if unreadColumns.isEmpty { unreadColumns = encoder.types.map { UnreadColumn($0) } }
        return unreadColumns[index].column(count: count)
    }

    /// All slots in use, or those in a range; ascending.
    package func liveSlots(in range: Range<Int32>? = nil) -> [Int32] {
        let range = range.map { $0.clamped(to: 0..<slotEnd) } ?? 0..<slotEnd
        WorkCount.add(range.count)
        if range.count <= 2 * count { return Self.select(range) { entries[Int($0)].isLive } }
        var slots: [Int32] = []
        slots.reserveCapacity(min(count, range.count))
        for slot in range where entries[Int(slot)].isLive { slots.append(slot) }
        return slots
    }

    /// Notes that the slot's value changed.
    @inline(__always)
    package func noteChange(_ slot: Int32) {
        entries[Int(slot)].changed = changeMark
        pageMarks[Int(slot) >> Self.pageShift] = changeMark
    }

    /// Notes that the values of these slots changed.
    package func noteChanges(_ slots: UnsafeBufferPointer<Int32>) {
        let (entries, mark) = (entries, changeMark)
        pageMarks.withElements { pages in
            for slot in slots { (entries[Int(slot)].changed, pages[Int(slot) >> Self.pageShift]) = (mark, mark) }
        }
    }

    // MARK: snapshots

    /// Whether snapshots or undo logs track changes. If so, code that changes a key's state must report the key.
    @inline(__always)
    var isTracked: Bool { !isUnsaved || snapshotMark != 0 || undoBits != 0 }

    /// Whether snapshots have the key as it is, but for the changes in a ``RowJournal``.
    @inline(__always)
    func isSaved(_ slot: Int32) -> Bool { entries[Int(slot)].changed == 0 && entries[Int(slot)].savedIn == chain }

    /// Whether rewriting all keys takes less space than listing the keys that were removed.
    var hasMostlyGone: Bool { snapshotMark == 0 && gone.count > max(count, Self.goneMin) }

    /// Begins a snapshot of all that has changed since the last one; returns the keys that have gone.
    ///
    /// The table may change while it is written: `writeNow` gets the keys that change before they were written.
    func beginSnapshot(writeNow: @escaping (UnsafeBufferPointer<Int32>) -> Void) -> [Int32] {
        precondition(snapshotMark == 0, "two snapshots of one table at once")
        (snapshotMark, self.writeNow) = (advanceMark() - 1, writeNow)
        (firstUnsavedMark, savedMark) = (isUnsaved ? 0 : savedMark + 1, snapshotMark)
        defer { (gone, goneBytes) = ([], 0) }
        return gone
    }

    /// Slots of a range that are still to be written.
    func unwrittenSlots(in range: Range<Int32>) -> [Int32] {
        let (range, step) = (range.clamped(to: 0..<slotEnd), Int32(1) << Self.pageShift)
        var slots: [Int32] = []
        for start in Swift.stride(from: range.lowerBound & -step, to: range.upperBound, by: Int(step))
        where pageMarks[Int(start) >> Self.pageShift] >= firstUnsavedMark {
            slots += Self.select(range.clamped(to: start..<start + step)) { isUnwritten($0) }
        }
        return slots
    }

    /// Hints that these keys will be read soon.
    func prefetch(_ slots: UnsafeBufferPointer<Int32>) {
        for slot in slots where length(of: slot) > 0 { memory_touch(bytes(of: slot), length(of: slot)) }
    }

    @inline(__always)
    private func isUnwritten(_ slot: Int32) -> Bool {
        let entry = entries[Int(slot)]
        return entry.isLive && (entry.changed == 0 ? entry.savedIn != chain : entry.changed <= snapshotMark)
    }

    /// Whether the key's bytes are still needed.
    private func isHeld(_ slot: Int32) -> Bool { entries[Int(slot)].isLive || entries[Int(slot)].savedIn == chain }

    /// Returns the slots among `slots` that are still to be written, each once. They count as written from now on.
    func take(_ slots: some Collection<Int32>) -> [Int32] {
        Self.select(slots) { slot in
            guard slot >= 0, isUnwritten(slot) else { return false }
            entries[Int(slot)].changed = 0
            entries[Int(slot)].savedIn = chain
            return true
        }
    }

    /// Call this before the state of these keys changes. A slot of −1 is ignored.
    func willChange(_ slots: UnsafeBufferPointer<Int32>) {
        if undoBits != 0 { remember(slots) }
        guard let writeNow else { return }
        let taken = take(slots)
        if !taken.isEmpty { taken.withUnsafeBufferPointer { writeNow($0) } }
    }

    /// Call this before the state of all keys changes.
    func willChangeAll() { if writeNow != nil { liveSlots().withUnsafeBufferPointer { willChange($0) } } }

    /// Frees the slots of removed keys for reuse, once a snapshot has recorded that these keys are gone.
    func release(_ told: ArraySlice<Int32>) { for slot in told { free(slot) } }

    /// Notes that these keys are about to leave with their vnodes. The next snapshot lists the vnodes, not each key.
    func leave(_ slots: [Int32], vnodes: [Int]) {
        for slot in slots { entries[Int(slot)].savedIn = 0 }
        leftVNodes = Set(leftVNodes + vnodes).sorted()
    }

    /// Notes that the snapshot is completely written.
    func endSnapshot() { (snapshotMark, writeNow, isUnsaved) = (0, nil, false) }

    /// Marks all keys as unsaved, so that the next snapshot is whole. The time does not grow with the number of keys.
    func forgetSnapshots() {
        precondition(snapshotMark == 0, "a snapshot is being written")
        guard !isUnsaved else { return }
        isUnsaved = true
        // The chain's number changes below, so the bytes of removed keys are no longer needed.
        freeSlots += gone
        arenaDead += goneBytes
        (gone, goneBytes) = ([], 0)
        chain &+= 1
        guard chain == 0 else { return }
        chain = 1
        for slot in 0..<Int(slotEnd) { entries[slot].savedIn = 0 }
    }

    /// Marks all keys as saved in their present state.
    func countAsSaved() {
        _ = beginSnapshot { _ in }
        for start in Swift.stride(from: 0, to: slotEnd, by: Delta.rowsMax) {
            _ = take(unwrittenSlots(in: start..<start + Int32(Delta.rowsMax)))
        }
        endSnapshot()
    }

    /// Begins a new number for changes and returns it.
    func advanceMark() -> UInt32 {
        changeMark += 1
        return changeMark
    }

    /// Adds keys that an older file will fill. Until then, they have no mark.
    func expect(_ keys: EncodedKeys) {
        var slots = [Int32](repeating: -1, count: keys.count)
        findOrInsert(keys, &slots)
        for slot in slots { entries[Int(slot)].changed = 0 }
    }

    /// The number at the last change of a slot.
    func mark(of slot: Int32) -> UInt32 { entries[Int(slot)].changed }

    // MARK: memory

    private func makeEntry(_ hash: UInt64, _ key: UnsafeMutablePointer<UInt8>, _ length: Int) -> Int32 {
        let slot: Int32
        if !freeSlots.isEmpty {
            slot = freeSlots.removeLast()
            parts.noteReuse(of: slot)
        } else {
            slot = slotEnd
            slotEnd += 1
            if Int(slotEnd) > entryCapacity { growEntries() }
        }
        entries[Int(slot)] = Entry(hash: hash, changed: changeMark, isLive: true, undoBits: undoBits)
        pageMarks[Int(slot) >> Self.pageShift] = changeMark
        if undoBits != 0 { newSlots.append(slot) }
        if let stride {
            (arena + Int(slot) * stride).update(from: key, count: stride)
            return slot
        }
        if arenaUsed + length > arenaCapacity { growArena(to: max(arenaCapacity * 2, arenaUsed + length)) }
        (arena + arenaUsed).update(from: key, count: length)
        spans[Int(slot)] = Span(offset: arenaUsed, length: length)
        arenaUsed += length
        return slot
    }

    private func growEntries() {
        entries = StateMemory.grow(entries, from: entryCapacity, to: entryCapacity * 2, in: home)
        if let stride {
            arenaUsed = entryCapacity * stride
            growArena(to: entryCapacity * 2 * stride)
        } else {
            spans = StateMemory.grow(spans, from: entryCapacity, to: entryCapacity * 2, in: home)
        }
        entryCapacity *= 2
        pageMarks.grow(to: entryCapacity >> Self.pageShift + 1, with: 0)
    }

    private func growArena(to capacity: Int) {
        arena = StateMemory.grow(arena, from: arenaCapacity, to: capacity, in: home)
        arenaCapacity = capacity
    }

    /// The number of keys that fit before the table is rebuilt.
    var room: Int { (mask + 1) * (next == nil ? 5 : 6) / 8 }

    /// Makes room for this number of keys in one step.
    func reserve(_ keys: Int) {
        var places = mask + 1
        while places * 5 / 8 < keys { places *= 2 }
        if places > mask + 1 { rebuild(places: places) }
    }

    /// Prepares for `coming` keys from a move. A full table accepts some more keys, and builds a share of its next hash
    /// table for them.
    func growAhead(of coming: Int) {
        guard home == .state, next != nil || occupied + coming >= room else { return }
        let new: NextHashTable =
            next ?? NextHashTable(capacity: (count + coming) * 3 > mask ? 2 * (mask + 1) : mask + 1)
        next = new
        guard new.advance(by: min(1, Double(coming) / Double(max(room - occupied - coming, 1))), self) else { return }
        new.replace(&table, count: mask + 1)
        mask = new.capacity - 1
        occupied = count + new.removed
        next = nil
    }

    /// The number of buckets after a rebuild: doubled if keys fill the table, reduced if few are in use, else the same.
    private var fittingPlaces: Int {
        var places = count * 2 > mask + 1 ? (mask + 1) * 2 : mask + 1
        while places > Self.placesMin, count * Self.sparseShare < places { places /= 2 }
        return places
    }

    private func rebuild(places capacity: Int) {
        next = nil
        if capacity != mask + 1 {
            StateMemory.free(table, count: mask + 1, in: home)
            table = StateMemory.allocate(capacity, isHot: home == .state, in: home)
        }
        table.initialize(repeating: Bucket(slot: 0, tag: 0), count: capacity)
        mask = capacity - 1
        // The worker does nothing else meanwhile, so a large table must not wait for memory at each key.
        let (table, mask, entries, end) = (table, mask, entries, Int(slotEnd))
        for slot in 0..<end {
            if slot &+ Self.lookAhead < end {
                cache_prefetch(table + Int(truncatingIfNeeded: entries[slot &+ Self.lookAhead].hash) & mask)
            }
            guard entries[slot].isLive else { continue }
            let hash = entries[slot].hash
            var position = Int(truncatingIfNeeded: hash) & mask
            while table[position].slot != 0 { position = (position &+ 1) & mask }
            table[position] = Bucket(
                slot: Int32(truncatingIfNeeded: slot &+ 1), tag: UInt32(truncatingIfNeeded: hash >> 32))
        }
        occupied = count
    }

    private func packArena() {
        let live = arenaUsed - arenaDead
        let capacity = max(live + live / 2, 1024)
        let packed = StateMemory.allocate(capacity, of: UInt8.self, in: home)
        var used = 0
        for slot in 0..<slotEnd where isHeld(slot) {
            let span = spans[Int(slot)]
            (packed + used).update(from: arena + span.offset, count: span.length)
            spans[Int(slot)].offset = used
            used += span.length
        }
        StateMemory.free(arena, count: arenaCapacity, in: home)
        (arena, arenaCapacity) = (packed, capacity)
        arenaUsed = used
        arenaDead = 0
    }
}
