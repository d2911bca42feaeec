/// An in-memory secondary index, with which queries read ranges or the first rows of an order. It covers one *shard*, a
/// worker's share of a view or table. It lists the rows' numbers (*slots*) in the order of some columns, and has a copy
/// of these columns.
///
/// The index consists of sorted chunks. Each entry begins with 64 bits that sort like its first column, so most
/// comparisons touch no other memory. A new index first collects all rows, and then sorts them at once (``IndexSort``).
package final class RowIndex {
    /// The index's order, in terms of the shard's columns.
    let keys: [SortKey]
    /// The index has the rows of the slots below this number. It is `.max` once the index has all rows.
    var slotEnd: Int32 = 0
    /// The same order, in terms of the columns of ``values``.
    let order: [SortKey]
    let values: RowStore
    /// Set for a full-text index (`@@`), which then has all entries.
    let words: WordIndex?
    private var stage: Stage = .collecting
    /// The changes since the sort began. Removed entries keep their values until the sort ends.
    private var changes: [(entry: Entry, isAdded: Bool)] = []
    private var chunks: [[Entry]] = []
    /// The first entry of each chunk.
    private var firsts: [Entry] = []
    /// The entry of each slot. Its row is −1 if it has none.
    private var entries: StateArray<Entry> = StateArray()
    /// False once a value had no prefix. From then on, only values are compared.
    private(set) var hasPrefixes: Bool = true
    /// Whether equal prefixes mean equal keys, except for the least and the greatest.
    private let isExact: Bool

    private enum Stage {
        case collecting
        case sorting(IndexSort)
        case complete
    }

    struct Entry: BitwiseCopyable {
        var prefix: Int64
        /// The entry's row in ``values``.
        var row: Int32
        var slot: Int32
    }

    private typealias Position = (chunk: Int, place: Int)

    private static let chunkMax: Int = 254

    /// One end of a range: values of the first keys, as columns of one row.
    struct End {
        var values: [Column]
        /// Whether rows with these values are outside.
        var isStrict: Bool = false
    }

    init(keys: [SortKey], types: [DataType]) {
        self.keys = keys
        words = keys[0].words.map(WordIndex.init)
        if words != nil { stage = .complete }
        order = keys.enumerated().map { SortKey(column: $0, descending: $1.descending, nullsFirst: $1.nullsFirst) }
        values = RowStore(types: keys.map { types[$0.column] })
        isExact = keys.count == 1 && [.uint8, .int16, .int32, .int64].contains(values.types[0].storage)
    }

    var byteCount: Int {
        var count: Int = entries.capacity + chunks.count * (Self.chunkMax + 4)
        if case .sorting(let sort) = stage { count += sort.capacity + 2 * changes.count }
        return values.byteCount + count * MemoryLayout<Entry>.stride + (words?.byteCount ?? 0)
    }

    // MARK: Building

    var isComplete: Bool { if case .complete = stage { slotEnd == .max } else { false } }

    /// How many rows are not sorted yet. nil until all rows are collected.
    var unsorted: Int? {
        switch stage {
        case .collecting: nil
        case .sorting(let sort): sort.remaining
        case .complete: isComplete ? 0 : nil
        }
    }

    /// Sorts some more of the rows. Once all rows are collected, call it until the index is complete.
    func sortOn() {
        if case .collecting = stage {
            var all: [Entry] = []
            all.reserveCapacity(entries.count)
            for slot in 0..<entries.count where entries[slot].row >= 0 { all.append(entries[slot]) }
            stage = .sorting(IndexSort(all, hasPrefixes: hasPrefixes))
        }
        guard case .sorting(let sort) = stage else { return }
        sort.advance(self)
        guard sort.remaining == 0 else { return }
        stage = .complete
        for (entry, isAdded) in exchange(&changes, with: []) { if isAdded { insert(entry) } else { takeOut(entry) } }
    }

    /// Adds entries that come behind all others, in their order.
    func append(_ sorted: ArraySlice<Entry>) {
        var rest: ArraySlice<Entry> = sorted
        while !rest.isEmpty {
            let room: Int = Self.chunkMax - (chunks.last?.count ?? Self.chunkMax)
            let taken: ArraySlice<Entry> = rest.prefix(room > 0 ? room : Self.chunkMax)
            if room > 0 { chunks[chunks.count - 1] += taken } else { insertChunk(taken, at: chunks.count) }
            rest = rest.dropFirst(taken.count)
        }
    }

    // MARK: Changes

    /// Adds the slots that the index does not have yet. `columns` have the keys of their rows.
    func add(_ slots: UnsafeBufferPointer<Int32>, keys columns: [Column]) {
        if let words { return words.add(slots, below: slotEnd, columns[0]) }
        guard let last: Int32 = slots.max() else { return }
        entries.grow(to: Int(min(last, slotEnd)) + 1, with: Entry(prefix: 0, row: -1, slot: 0))
        var numbers: [Int32] = Array(repeating: 0, count: slots.count)
        RowPrefilter.all(0..<Int32(slots.count)).withUnsafeBufferPointer {
            values.insert(columns, rows: $0, numbers: &numbers)
        }
        let prefixes: [Int64] = self.prefixes(of: columns[0])
        for (place, slot) in slots.enumerated() {
            guard slot < slotEnd, entries[Int(slot)].row < 0 else {
                values.remove(numbers[place])
                continue
            }
            entries[Int(slot)] = Entry(prefix: prefixes[place], row: numbers[place], slot: slot)
            switch stage {
            case .collecting: break
            case .sorting: changes.append((entries[Int(slot)], true))
            case .complete: insert(entries[Int(slot)])
            }
        }
    }

    func insert(_ entry: Entry) {
        let (chunk, place): Position = position { precedes($0, entry) }
        // An entry behind a full last chunk starts a new chunk, so that rows which come in order leave full chunks.
        guard !chunks.isEmpty, chunk < chunks.count - 1 || place < Self.chunkMax else {
            return insertChunk([entry], at: chunks.count)
        }
        guard chunks[chunk].count < Self.chunkMax else {
            insertChunk(chunks[chunk][(Self.chunkMax / 2)...], at: chunk + 1)
            chunks[chunk].removeLast(Self.chunkMax - Self.chunkMax / 2)
            return insert(entry)
        }
        chunks[chunk].insert(entry, at: place)
        if place == 0 { firsts[chunk] = entry }
    }

    private func insertChunk(_ content: ArraySlice<Entry>, at place: Int) {
        var chunk: [Entry] = []
        // The first chunk reserves no capacity, so that a small index stays small.
        if !chunks.isEmpty { chunk.reserveCapacity(Self.chunkMax) }
        chunk += content
        firsts.insert(chunk[0], at: place)
        chunks.insert(chunk, at: place)
    }

    func remove(_ slot: Int32) {
        words?.remove(slot)
        guard slot < entries.count, entries[Int(slot)].row >= 0 else { return }
        let entry: Entry = entries[Int(slot)]
        entries[Int(slot)].row = -1
        switch stage {
        case .collecting: values.remove(entry.row)
        case .sorting: changes.append((entry, false))
        case .complete: takeOut(entry)
        }
    }

    private func takeOut(_ entry: Entry) {
        let (chunk, behind): Position = position { !precedes(entry, $0) }
        precondition(
            behind > 0 && chunks[chunk][behind - 1].slot == entry.slot, "the index has lost slot \(entry.slot)")
        chunks[chunk].remove(at: behind - 1)
        values.remove(entry.row)
        if let first: Entry = chunks[chunk].first {
            firsts[chunk] = first
            guard chunk > 0, chunks[chunk - 1].count + chunks[chunk].count <= Self.chunkMax / 2 else { return }
            let rest: [Entry] = chunks[chunk]
            chunks[chunk - 1] += rest
        }
        chunks.remove(at: chunk)
        firsts.remove(at: chunk)
    }

    // MARK: Order

    @inline(__always)
    func precedes(_ a: Entry, _ b: Entry) -> Bool {
        if hasPrefixes {
            if a.prefix != b.prefix { return a.prefix < b.prefix }
            if isExact, a.prefix != .min, a.prefix != .max { return a.slot < b.slot }
        }
        let result: Int = values.compare(by: order, a.row, b.row)
        return result != 0 ? result < 0 : a.slot < b.slot
    }

    /// The place behind the last entry that `isBefore`. That entry is in the same chunk.
    @inline(__always)
    private func position(_ isBefore: (Entry) -> Bool) -> Position {
        guard !chunks.isEmpty else { return (0, 0) }
        func count(in entries: UnsafeBufferPointer<Entry>) -> Int {
            var (low, high): (Int, Int) = (0, entries.count)
            while low < high {
                let middle: Int = (low &+ high) &>> 1
                if isBefore(entries[middle]) { low = middle &+ 1 } else { high = middle }
            }
            return low
        }
        let chunk: Int = max(firsts.withUnsafeBufferPointer { count(in: $0) } - 1, 0)
        return (chunk, chunks[chunk].withUnsafeBufferPointer { count(in: $0) })
    }

    /// Maps values to numbers whose order never contradicts the sort key. Different values may get the same number. For
    /// texts and uuids, the number is the eight bytes after the first `words` words.
    func prefixes(of column: Column, key: Int = 0, after words: Int = 0) -> [Int64] {
        func map<Value: FixedWidthValue>(_ prefix: (Value) -> Int64) -> [Int64] {
            column.withValues(as: Value.self) { values in
                values.indices.map { column.isNull($0) ? 0 : prefix(values[$0]) }
            }
        }
        var made: [Int64]
        switch column.type.storage {
        case .uint8: made = map { (value: UInt8) in Int64(value) }
        case .int16: made = map { (value: Int16) in Int64(value) }
        case .int32: made = map { (value: Int32) in Int64(value) }
        case .int64: made = map { (value: Int64) in value }
        case .float32: made = map { (value: Float) in Self.prefix(Double(value)) }
        case .float64: made = map { (value: Double) in Self.prefix(value) }
        case .decimal: made = map { (value: Decimal) in prefix(value) }
        case .bytes where column.type == .text || column.type == .bytea:
            made = column.withText { offsets, bytes in
                (0..<column.count).map { row in
                    var word: UInt64 = 0
                    let start: Int = Int(offsets[row]) + 8 * words
                    for place in start..<start + 8 {
                        word = word << 8 | (place < Int(offsets[row + 1]) ? UInt64(bytes[place]) : 0)
                    }
                    return Int64(bitPattern: word) ^ .min
                }
            }
        case .uuid: made = map { (value: UUIDValue) in Int64(bitPattern: words == 0 ? value.high : value.low) ^ .min }
        case .bytes, .interval: made = Array(repeating: 0, count: column.count)
        }
        let first: SortKey = keys[key]
        for row in made.indices {
            made[row] =
                column.isNull(row) ? (first.nullsFirst ? .min : .max) : first.descending ? ~made[row] : made[row]
        }
        return made
    }

    private static func prefix(_ value: Double) -> Int64 {
        guard !value.isNaN else { return .max }
        let magnitude: Int64 = Int64(value.magnitude.bitPattern)
        return value < 0 ? -magnitude : magnitude
    }

    /// The number in ten thousandths.
    private func prefix(_ value: Decimal) -> Int64 {
        guard value.isNarrow else {
            hasPrefixes = false
            return 0
        }
        let shift: Int = Int(value.scale) - 4
        return Int64(
            clamping: shift > 0
                ? value.mantissa / Decimal.powers[shift]
                : Int128(Int64(clamping: value.mantissa)) * Decimal.powers[-shift])
    }

    // MARK: Reading

    /// Returns the first `count` slots between two ends, or the last if `isReversed`, and whether these are all.
    ///
    /// All slots that equal the last of them in the first `tied` keys follow. Returns nil if that makes more than
    /// `most`.
    func slots(
        from start: End, to end: End, isReversed: Bool, count: Int, tied: Int, most: Int
    ) -> (slots: [Int32], isAll: Bool)? {
        let (first, last): (Position, Position) = (
            position(of: start, isStart: true), position(of: end, isStart: false)
        )
        guard first < last else { return ([], true) }
        let (ties, step): ([SortKey], Int) = (Array(order.prefix(tied)), isReversed ? -1 : 1)
        var (found, boundary): ([Int32], Int32) = ([], -1)
        for chunk in stride(
            from: isReversed ? last.chunk : first.chunk, through: isReversed ? first.chunk : last.chunk, by: step)
        {
            let low: Int = chunk == first.chunk ? first.place : 0
            let high: Int = (chunk == last.chunk ? last.place : chunks[chunk].count) - 1
            for place in stride(from: isReversed ? high : low, through: isReversed ? low : high, by: step) {
                let entry: Entry = chunks[chunk][place]
                if boundary >= 0, values.compare(by: ties, entry.row, boundary) != 0 { return (found, false) }
                guard found.count < most else { return nil }
                found.append(entry.slot)
                if found.count == count { boundary = entry.row }
            }
        }
        return (found, true)
    }

    /// The slots whose first keys equal one of these rows, which all differ. nil if they are more than `most`.
    func slots(beginningWith wanted: [Column], most: Int) -> [Int32]? {
        let count: Int = wanted[0].count
        guard count > 0, !chunks.isEmpty else { return [] }
        let own: [Int64]? = comparablePrefixes(of: wanted[0])
        var found: [Int32] = []
        /// Returns false if there are too many.
        func add(where compare: (Entry) -> Int) -> Bool {
            var (chunk, place): Position = position { compare($0) < 0 }
            while chunk < chunks.count {
                for entry in chunks[chunk][place...] {
                    guard compare(entry) == 0 else { return true }
                    guard found.count < most else { return false }
                    found.append(entry.slot)
                }
                chunk += 1
                place = 0
            }
            return true
        }
        if let own, wanted.count == 1, own.allSatisfy(isWholeValue) {
            return own.allSatisfy { prefix in add { $0.prefix == prefix ? 0 : $0.prefix < prefix ? -1 : 1 } }
                ? found : nil
        }
        let columns: [Column] = wanted + values.types[wanted.count...].map { Column(nulls: count, of: $0) }
        var rows: [Int32] = Array(repeating: 0, count: count)
        RowPrefilter.all(0..<Int32(count)).withUnsafeBufferPointer { values.insert(columns, rows: $0, numbers: &rows) }
        defer { for row in rows { values.remove(row) } }
        let keys: [SortKey] = Array(order.prefix(wanted.count))
        for (number, row) in rows.enumerated() {
            let fits: Bool = add { entry in
                if let prefix: Int64 = own?[number], entry.prefix != prefix { return entry.prefix < prefix ? -1 : 1 }
                return values.compare(by: keys, entry.row, row)
            }
            guard fits else { return nil }
        }
        return found
    }

    /// nil if the entries cannot be compared with these values by their prefixes.
    private func comparablePrefixes(of column: Column) -> [Int64]? {
        // A wide number has no prefix, and asking for one would make the index give up all its prefixes.
        hasPrefixes && column.type.storage != .decimal ? prefixes(of: column) : nil
    }

    /// Whether all entries with this prefix have the same first key.
    private func isWholeValue(_ prefix: Int64) -> Bool {
        let storage = values.types[0].storage
        return (storage == .int32 || storage == .int64) && prefix != .min && prefix != .max
    }

    private func position(of end: End, isStart: Bool) -> Position {
        guard !end.values.isEmpty else { return position { _ in !isStart } }
        let prefix: Int64? = comparablePrefixes(of: end.values[0])?[0]
        if let prefix, end.values.count == 1, isWholeValue(prefix) {
            return position { $0.prefix < prefix || $0.prefix == prefix && end.isStrict == isStart }
        }
        let columns: [Column] = end.values + values.types[end.values.count...].map { Column(nulls: 1, of: $0) }
        var row: Int32 = 0
        withUnsafePointer(to: Int32(0)) {
            values.insert(columns, rows: UnsafeBufferPointer(start: $0, count: 1), numbers: &row)
        }
        defer { values.remove(row) }
        let keys: [SortKey] = Array(order.prefix(end.values.count))
        return position { entry in
            if let prefix, entry.prefix != prefix { return entry.prefix < prefix }
            let result: Int = values.compare(by: keys, entry.row, row)
            return result < 0 || result == 0 && end.isStrict == isStart
        }
    }
}

/// The indexes of one shard.
package final class RowIndexes {
    private var all: [RowIndex] = []

    package var isEmpty: Bool { all.isEmpty }
    package var byteCount: Int { all.reduce(0) { $0 + $1.byteCount } }

    /// Returns the index with this order, and creates an empty index if there is none.
    func index(_ keys: [SortKey], types: [DataType]) -> RowIndex {
        if let known: RowIndex = all.first(where: { $0.keys == keys }) { return known }
        all.append(RowIndex(keys: keys, types: types))
        return all[all.count - 1]
    }

    /// Whether there is an index with this order, even if it lacks rows.
    package func has(_ keys: [SortKey]) -> Bool { all.contains { $0.keys == keys } }

    /// nil unless the index with this order has all rows in their places.
    func complete(_ keys: [SortKey]) -> RowIndex? { all.first { $0.keys == keys && $0.isComplete } }

    /// Drops all but those with these orders.
    package func clear(except kept: [[SortKey]] = []) { all.removeAll { !kept.contains($0.keys) } }

    func keep(where isKept: ([SortKey]) -> Bool) { all.removeAll { !isKept($0.keys) } }

    /// Adds rows to all indexes. `column` gives a column of the slots' rows.
    func add(_ slots: UnsafeBufferPointer<Int32>, _ column: (Int) -> Column) {
        for index in all { index.add(slots, keys: index.keys.map { column($0.column) }) }
    }

    func remove(_ slots: some Sequence<Int32>) {
        for index in all { for slot in slots { index.remove(slot) } }
    }
}
