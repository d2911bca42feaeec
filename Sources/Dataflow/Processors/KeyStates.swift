/// Stores the state of a ``KeyedProcessor``, a user's function that handles the rows of each key in order. For each
/// key, it has some bytes that only the processor understands, and the time of the key's next timer.
final class KeyStates {
    private struct Entry {
        /// A short state is stored inline, in these words.
        var words: (UInt64, UInt64, UInt64) = (0, 0, 0)
        var length: UInt32 = 0
        /// The row of a long state in ``long``; −1 for none.
        var row: Int32 = -1
        var wake: Int64 = .max
        /// The time under which ``timers`` lists the key. It may be before ``wake``, so that postponing a timer costs
        /// nothing.
        var queued: Int64 = .max
    }

    let keys: KeyTable
    private var entries: StateArray<Entry> = StateArray()
    private let long: RowStore = RowStore(types: [.bytea])
    private var timers: TimeHeap = TimeHeap()
    private let encoded: EncodedKeys = EncodedKeys()

    private static let shortBytesMax: Int = 24

    init(keyTypes: [DataType]) { keys = KeyTable(encoder: KeyEncoder(types: keyTypes, equality: .sql)) }

    var byteCount: Int {
        keys.byteCount + entries.byteCount + long.byteCount + timers.byteCount
    }

    /// Writes the slot of each key. New keys have no state.
    func find(_ columns: [Column], count: Int, _ slots: UnsafeMutablePointer<Int32>) {
        keys.encoder.encode(columns, count: count, into: encoded)
        keys.findOrInsert(encoded, slots)
        entries.grow(to: Int(keys.slotEnd), with: Entry())
    }

    func wake(of slot: Int32) -> Int64 { entries[Int(slot)].wake }

    func stateBytes(of slot: Int32) -> Int { Int(entries[Int(slot)].length) }

    /// Returns the keys with a timer up to this time, each once. The caller must give all of them new states.
    func due(through limit: Int64) -> [Int32] {
        var slots: [Int32] = []
        while let item: TimeHeap.Item = timers.pop(through: limit) {
            guard entries[Int(item.number)].queued == item.time else { continue }
            entries[Int(item.number)].queued = .max
            let wake: Int64 = wake(of: item.number)
            if wake <= limit, wake != .max { slots.append(item.number) } else { queue(item.number) }
        }
        slots.withUnsafeBufferPointer { keys.willChange($0) }
        return slots
    }

    /// The states of these keys, as bytea.
    func states(of slots: UnsafeBufferPointer<Int32>) -> Column {
        entries.prefetch(slots)
        let offsets: ColumnBuffer = ColumnBuffer(capacity: (slots.count + 1) * 4)
        let starts: UnsafeMutablePointer<UInt32> = offsets.base.assumingMemoryBound(to: UInt32.self)
        var rows: [Int32] = []
        starts[0] = 0
        for place in 0..<slots.count {
            let entry: Entry = entries[Int(slots[place])]
            starts[place + 1] = starts[place] + entry.length
            if entry.row >= 0 { rows.append(entry.row) }
        }
        let gathered: Column = rows.withUnsafeBufferPointer { long.gather(column: 0, $0) }
        if rows.count == slots.count { return gathered }
        let bytes: ColumnBuffer = ColumnBuffer(capacity: Int(starts[slots.count]) + Self.shortBytesMax)
        gathered.withText { _, first in
            var next: UnsafePointer<UInt8> = first
            for place in 0..<slots.count {
                let entry: Entry = entries[Int(slots[place])]
                let target: UnsafeMutableRawPointer = bytes.base + Int(starts[place])
                if entry.row < 0 {
                    target.storeBytes(of: entry.words, as: (UInt64, UInt64, UInt64).self)
                } else {
                    target.copyMemory(from: next, byteCount: Int(entry.length))
                    next += Int(entry.length)
                }
            }
        }
        return Column(type: .bytea, count: slots.count, validity: nil, values: offsets, bytes: bytes)
    }

    func set(_ states: Column, wakes: [Int64], of slots: UnsafeBufferPointer<Int32>) {
        keys.noteChanges(slots)
        var places: [Int32] = []
        states.withText { offsets, bytes in
            for place in 0..<slots.count {
                var entry: Entry = entries[Int(slots[place])]
                if entry.row >= 0 { long.remove(entry.row) }
                (entry.row, entry.length) = (-1, offsets[place + 1] - offsets[place])
                entry.wake = entry.length == 0 ? .max : wakes[place]
                if entry.length > Self.shortBytesMax {
                    places.append(Int32(place))
                } else {
                    let state: UnsafeRawBufferPointer = UnsafeRawBufferPointer(
                        start: bytes + Int(offsets[place]), count: Int(entry.length))
                    withUnsafeMutableBytes(of: &entry.words) { $0.copyMemory(from: state) }
                }
                entries[Int(slots[place])] = entry
                queue(slots[place])
            }
        }
        var rows: [Int32] = Array(repeating: 0, count: places.count)
        if !places.isEmpty { places.withUnsafeBufferPointer { long.insert([states], rows: $0, numbers: &rows) } }
        for (place, row) in zip(places, rows) { entries[Int(slots[Int(place)])].row = row }
    }

    func remove(_ slots: [Int32]) {
        for slot in slots {
            if entries[Int(slot)].row >= 0 { long.remove(entries[Int(slot)].row) }
            entries[Int(slot)] = Entry()
        }
        dropEmpty(slots)
    }

    /// Removes the keys among `slots` that have no state.
    func dropEmpty(_ slots: some Sequence<Int32>) {
        for slot in slots where entries[Int(slot)].length == 0 {
            entries[Int(slot)] = Entry()
            keys.remove(slot)
        }
        guard timers.items.count > 2 * keys.count + 4096 else { return }
        // Most items name timers that are gone.
        timers = TimeHeap()
        for slot in keys.liveSlots() {
            entries[Int(slot)].queued = .max
            queue(slot)
        }
    }

    private func queue(_ slot: Int32) {
        let wake: Int64 = wake(of: slot)
        guard wake < entries[Int(slot)].queued else { return }
        entries[Int(slot)].queued = wake
        timers.push(slot, at: wake)
    }
}
