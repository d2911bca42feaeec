internal import Dataflow
internal import Glibc
package import Reading

/// Turns a batch of changed rows into the bytes that a sink writes, in the sink's format, such as JSON or CSV.
/// Connectors use it to make their files, requests and messages. A large batch is cut into *slices* of limited size,
/// which are formatted one at a time (``SinkRows``). It also describes the rows that a target has refused, and can put
/// parent rows before their children, for a table that refers to itself.
///
/// The same changes give the same bytes, whatever the number of workers, so a batch that is repeated after a crash is
/// identical. For this, rows are divided into slices by the hash of their key, and sorted. The rows of an ordered sink
/// follow their ``EventOrder``.
package struct SinkText {
    private let sink: SinkDefinition
    private let writer: any RowWriter
    /// Writes the keys of messages. It knows all columns, including those that only the key has.
    private let keyWriter: any RowWriter
    /// Whether each row becomes a message with a key.
    private let isMessages: Bool
    /// Whether a removed row needs only its key.
    private let hasTombstones: Bool
    private let changes: [Delta]
    /// The places of all rows, one slice after the other.
    private var places: [(delta: Int32, row: Int32)] = []
    /// Where each slice's places begin, and the end of the last.
    private var starts: [Int] = [0]
    /// For an ordered sink, the number of each place in the order. Rows that tie share it.
    private var ranks: [Int32] = []

    /// - Parameter rowsMax: about how many rows a slice has.
    package init(_ batch: SinkBatch, of sink: SinkDefinition, _ format: any RecordFormat, rowsMax: Int) {
        self.init(batch, of: sink, format, slices: Self.sliceCount(batch.rowCount, rowsMax: rowsMax))
    }

    package static func sliceCount(_ rows: Int, rowsMax: Int) -> Int { max(1, (rows + rowsMax - 1) / rowsMax) }

    /// - Parameter isMessages: whether each row becomes a message. If rows have a key, the transport then expresses a
    ///   removal itself, and the format need not.
    package init(
        _ batch: SinkBatch, of sink: SinkDefinition, _ format: any RecordFormat, slices count: Int,
        isMessages: Bool = false, repeatsOldBatch: Bool = false, hasTombstones: Bool = false
    ) {
        self.hasTombstones = hasTombstones
        let written: [Int] = sink.messageValue
        var output = FormatOutput(
            columns: written.map { sink.columns[$0] }, key: sink.key.compactMap(written.firstIndex),
            hasRemovals: !sink.isAppendOnly && !(isMessages && !sink.key.isEmpty),
            isMessages: isMessages)
        output.repeatsOldBatch = repeatsOldBatch
        output.options = OptionValues(sink.name, sink.options, format.description.output?.options ?? [])
        guard let writer = format.writer(output) else {
            preconditionFailure("format \(format.description.name) describes an output, but has no writer")
        }
        (self.sink, self.writer, self.isMessages) = (sink, writer, isMessages)
        var keyed = FormatOutput(columns: sink.columns, key: sink.messageKey, hasRemovals: false, isMessages: true)
        keyed.options = output.options
        keyWriter = keyed.key == output.key && keyed.columns == output.columns ? writer : format.writer(keyed) ?? writer
        changes = repeatsOldBatch ? batch.changes : Self.withoutReplaced(batch.changes, sink)
        if sink.isOrdered == true { cut(into: count) } else { hash(into: count) }
    }

    private mutating func cut(into count: Int) {
        let rows: [EventOrder.Row] = EventOrder(changes, of: sink).rows
        let total = Int(SinkBatch.count(changes))
        places = rows.map(\.place)
        var before: Int = 0
        for (index, row) in rows.enumerated() {
            let ties: Bool = index > 0 && row.ties(with: rows[index - 1])
            ranks.append(ties ? ranks[index - 1] : Int32(index))
            while !ties, starts.count < count, starts.count * total <= before * count { starts.append(index) }
            before += Int(changes[Int(row.place.delta)].weight(at: Int(row.place.row)).magnitude)
        }
        starts += repeatElement(rows.count, count: count + 1 - starts.count)
    }

    private mutating func hash(into count: Int) {
        let columns = sink.messageKey.isEmpty ? Array(sink.columns.indices) : sink.messageKey
        let encoder = KeyEncoder(types: columns.map { sink.columns[$0].type }, equality: .exact)
        var sizes = [Int](repeating: 0, count: count)
        var slices: [[Int32]] = []
        for delta in changes {
            let keys = encoder.encode(columns.map { delta.columns[$0] }, count: delta.count)
            let slice = (0..<delta.count).map { Int32(keys.hash(at: $0) % UInt64(count)) }
            for number in slice { sizes[Int(number)] += 1 }
            slices.append(slice)
        }
        for size in sizes { starts.append(starts[starts.count - 1] + size) }
        var next = starts
        places = Array(repeating: (0, 0), count: starts[count])
        for (index, slice) in slices.enumerated() {
            for (row, number) in slice.enumerated() {
                places[next[Int(number)]] = (Int32(index), Int32(row))
                next[Int(number)] += 1
            }
        }
    }

    package var sliceCount: Int { starts.count - 1 }

    /// Leaves out a removed row if its key comes back in another spelling, as 1.0 and 1.00. Otherwise the removal could
    /// follow the new row, and remove that.
    private static func withoutReplaced(_ changes: [Delta], _ sink: SinkDefinition) -> [Delta] {
        let isAmbiguous: Bool = !sink.isAppendOnly && sink.key.contains { sink.columns[$0].type.hasSeveralEncodings }
        return isAmbiguous ? withoutRemovalsOfAddedKeys(changes, sink) : changes
    }

    static func withoutRemovalsOfAddedKeys(_ changes: [Delta], _ sink: SinkDefinition) -> [Delta] {
        let encoder = KeyEncoder(types: sink.key.map { sink.columns[$0].type }, equality: .sql)
        let keys = changes.map { delta in encoder.encode(sink.key.map { delta.columns[$0] }, count: delta.count) }
        func key(_ delta: Int, _ row: Int) -> Key { Key(keys[delta], row) }
        return withExtendedLifetime(keys) {
            var added: Set<Key> = []
            for (index, delta) in changes.enumerated() {
                for row in 0..<delta.count where delta.weight(at: row) > 0 { added.insert(key(index, row)) }
            }
            return changes.enumerated().map { index, delta in
                let kept = (0..<Int32(delta.count)).filter {
                    delta.weight(at: Int($0)) > 0 || !added.contains(key(index, Int($0)))
                }
                return kept.count == delta.count ? delta : kept.withUnsafeBufferPointer { delta.gather($0) }
            }
        }
    }

    /// An encoded key. It points into its ``EncodedKeys``, and is valid only as long as they live.
    struct Key: Hashable {
        private let bytes: UnsafeBufferPointer<UInt8>

        init(_ keys: EncodedKeys, _ row: Int) {
            bytes = UnsafeBufferPointer(
                start: keys.bytes + keys.offsets[row], count: keys.offsets[row + 1] - keys.offsets[row])
        }

        static func == (a: Key, b: Key) -> Bool { a.bytes.elementsEqual(b.bytes) }
        func hash(into hasher: inout Hasher) { hasher.combine(bytes: UnsafeRawBufferPointer(bytes)) }
    }

    /// Begins a file or request.
    package func file() -> SinkFile { SinkFile(header: writer.header, packer: writer.packer()) }

    /// The rows of a slice, in order. Unless they are messages, each has the format's line end.
    ///
    /// If the row of a key has changed, only the new row is included.
    package func rows(ofSlice slice: Int) -> SinkRows {
        var rows = SinkRows(hasKey: !sink.key.isEmpty)
        let key: [Int] = sink.messageKey
        let written: [Int] = sink.messageValue
        let keyFormat: KeyFormat? = isMessages ? sink.keyFormat : .json
        let keyNames = key.map { sink.columns[$0].name }
        let rowEnd: [UInt8] = writer.rowEnd
        // A Dataprism table that reads CSV takes a line of empty fields for a row only if the file begins with such a
        // line. So rows of only NULLs are written first.
        let leadsWithNulls: Bool = !ranks.isEmpty && !isMessages && sink.options["format"] == "csv"
        // Places that follow each other are mostly of one delta.
        var last: (delta: Int32, key: [Column], value: [Column], weights: Column?) = (-1, [], [], nil)
        rows.entries.reserveCapacity(starts[slice + 1] - starts[slice])
        for index in starts[slice]..<starts[slice + 1] {
            let place = places[index]
            if last.delta != place.delta {
                let delta: Delta = changes[Int(place.delta)]
                last = (place.delta, key.map { delta.columns[$0] }, written.map { delta.columns[$0] }, delta.weights)
            }
            let row = Int(place.row)
            let weight: Int64 = last.weights?.withValues(as: Int64.self) { $0[row] } ?? 1
            let start = rows.bytes.count
            var hasKey: Bool = !key.isEmpty
            if hasKey, let keyFormat {
                hasKey = keyFormat.append(keyNames, last.key, row: row, to: &rows.bytes)
            } else if hasKey {
                keyWriter.appendKey(keyNames, last.key, row: row, to: &rows.bytes)
            }
            var rank: Int32 = ranks.isEmpty ? (hasKey ? 1 : 0) : ranks[index]
            if leadsWithNulls, last.value.allSatisfy({ $0.isNull(row) }) { rank = -1 }
            let text = rows.bytes.count
            if weight > 0 || !hasTombstones {
                writer.append(last.value, row: row, isRemoved: weight < 0, to: &rows.bytes)
            }
            if !isMessages { rows.bytes.append(contentsOf: rowEnd) }
            rows.entries.append(
                SinkRows.Entry(
                    start: start, text: text, end: rows.bytes.count, isRemoved: weight < 0,
                    times: Int(weight.magnitude), place: place, rank: rank,
                    hasKey: hasKey
                ))
        }
        rows.sort()
        return rows
    }

    /// The same as ``SinkRows/forEach(in:_:)``, for a target that also needs values of each row. The key is nil if
    /// there is none.
    package func forEach(
        of rows: SinkRows, in range: Range<Int>?,
        _ body: (_ key: UnsafeRawBufferPointer?, _ line: UnsafeRawBufferPointer, _ changes: Delta, _ row: Int) -> Void
    ) {
        rows.bytes.withUnsafeBytes { bytes in
            rows.forEachEntry(in: range) { entry in
                body(
                    entry.hasKey ? UnsafeRawBufferPointer(rebasing: bytes[entry.start..<entry.text]) : nil,
                    UnsafeRawBufferPointer(rebasing: bytes[entry.text..<entry.end]), changes[Int(entry.place.delta)],
                    Int(entry.place.row))
            }
        }
    }

    /// The most bytes of a row that a message about it shows.
    private static let nameBytesMax: Int = 200

    /// Makes the refusal for a range of a slice's rows that the target has rejected.
    package func refusal(of range: Range<Int>, in rows: SinkRows, slice: Int, isTooLarge: Bool) -> SinkRefusal? {
        var first: SinkRows.Entry?
        rows.forEachEntry(in: range.prefix(1)) { first = $0 }
        guard let first else { return nil }
        let delta: Delta = sink.withoutPlaces(changes[Int(first.place.delta)])
        var row: Delta = [first.place.row].withUnsafeBufferPointer { delta.gather($0) }
        row.weights = Column.repeating(.bigint(first.isRemoved ? -1 : 1), type: .bigint, count: 1)
        var name: [UInt8] = []
        let shown: [Int] = sink.key + sink.columns.indices.filter { !sink.key.contains($0) }
        JSONFormat.appendRow(shown.map { sink.columns[$0].name }, shown.map { row.columns[$0] }, row: 0, to: &name)
        return SinkRefusal(
            part: SinkPart(slices: sliceCount, slice: slice, rows: range, size: rows.count), row: row,
            name: String(decoding: name.prefix(Self.nameBytesMax), as: UTF8.self)
                + (name.count > Self.nameBytesMax ? "…" : "") + (first.isRemoved ? " (its removal)" : ""),
            isTooLarge: isTooLarge)
    }
}

/// The formatted rows of one slice of a ``SinkText``, in the order in which they are written.
package struct SinkRows: Sendable {
    fileprivate struct Entry {
        /// Where the key begins. It is empty if there is no key.
        var start: Int
        var text: Int
        /// The position after the line end.
        var end: Int
        var isRemoved: Bool
        /// How many equal rows were added or removed.
        var times: Int
        /// The row's position among the batch's changes.
        var place: (delta: Int32, row: Int32)
        /// Rows are sorted by this rank first, and then by their key.
        var rank: Int32
        var hasKey: Bool
    }

    fileprivate let hasKey: Bool
    /// The keys and lines, in order of arrival.
    fileprivate var bytes: [UInt8] = []
    fileprivate var entries: [Entry] = []

    /// A short prefix of an entry's sort key, which decides most comparisons without reading the bytes.
    private struct Head {
        /// Eight bytes of the key, behind those that all keys share.
        var bytes: UInt64
        var rank: Int32
        var entry: Int32
    }

    fileprivate mutating func sort() {
        guard entries.count > 1 else { return }
        entries = bytes.withUnsafeBytes { [entries] bytes in
            var heads: [Head] = Self.heads(of: entries, in: bytes)
            heads.sort { first, second in
                if first.rank != second.rank { return first.rank < second.rank }
                if first.bytes != second.bytes { return first.bytes < second.bytes }
                let a: Entry = entries[Int(first.entry)]
                let b: Entry = entries[Int(second.entry)]
                let keys = Self.compare(bytes[a.start..<a.text], bytes[b.start..<b.text])
                if keys != 0 { return keys < 0 }
                if a.isRemoved != b.isRemoved { return a.isRemoved }
                return Self.compare(bytes[a.text..<a.end], bytes[b.text..<b.end]) < 0
            }
            return heads.map { entries[Int($0.entry)] }
        }
    }

    private static func heads(of entries: [Entry], in bytes: UnsafeRawBufferPointer) -> [Head] {
        var shared: Int = .max
        let first: Int = entries[0].start
        for entry in entries {
            shared = min(shared, entry.text - entry.start)
            while shared > 0, compare(bytes[first..<first + shared], bytes[entry.start..<entry.start + shared]) != 0 {
                shared -= 1
            }
        }
        return entries.indices.map { index in
            let entry: Entry = entries[index]
            var head: UInt64 = 0
            for place in entry.start + shared..<entry.start + shared + 8 {
                head = head << 8 | UInt64(place < entry.text ? bytes[place] : 0)
            }
            return Head(bytes: head, rank: entry.rank, entry: Int32(index))
        }
    }

    private static func compare(_ a: Slice<UnsafeRawBufferPointer>, _ b: Slice<UnsafeRawBufferPointer>) -> Int {
        let (first, second) = (UnsafeRawBufferPointer(rebasing: a), UnsafeRawBufferPointer(rebasing: b))
        guard let left = first.baseAddress, let right = second.baseAddress else { return a.count - b.count }
        let order = memcmp(left, right, min(a.count, b.count))
        return order == 0 ? a.count - b.count : Int(order)
    }

    /// Passes on the rows with these numbers. Equal rows come as often as they occur.
    fileprivate func forEachEntry(in range: Range<Int>?, _ body: (Entry) -> Void) {
        var number: Int = 0
        bytes.withUnsafeBytes { bytes in
            for (index, entry) in entries.enumerated() {
                if entry.isRemoved, hasKey, index + 1 < entries.count {
                    // The key's new row replaces the old one.
                    let (key, next) = (bytes[entry.start..<entry.text], entries[index + 1])
                    if !next.isRemoved, next.rank == entry.rank, Self.compare(key, bytes[next.start..<next.text]) == 0 {
                        continue
                    }
                }
                for _ in (number..<number + entry.times).clamped(to: range ?? 0..<Int.max) { body(entry) }
                number += entry.times
            }
        }
    }

    package var count: Int {
        var count: Int = 0
        forEachEntry(in: nil) { _ in count += 1 }
        return count
    }

    /// Passes on each row, or those with these numbers: its key (empty if it has none), its line, and whether it was
    /// removed.
    package func forEach(
        in range: Range<Int>? = nil,
        _ body: (_ key: UnsafeRawBufferPointer, _ line: UnsafeRawBufferPointer, _ isRemoved: Bool) -> Void
    ) {
        bytes.withUnsafeBytes { bytes in
            forEachEntry(in: range) { entry in
                body(
                    UnsafeRawBufferPointer(rebasing: bytes[entry.start..<entry.text]),
                    UnsafeRawBufferPointer(rebasing: bytes[entry.text..<entry.end]), entry.isRemoved)
            }
        }
    }

    /// Appends the lines to a text. Returns how many there are.
    package func append(_ range: Range<Int>? = nil, to text: inout [UInt8]) -> Int {
        var count = 0
        forEach(in: range) { _, line, _ in
            text.append(contentsOf: line)
            count += 1
        }
        return count
    }
}

/// The text of the batch that is on its way, so that a target makes it once for all tries and parts.
package final class CachedText {
    package let text: SinkText
    private var last: (slice: Int, rows: SinkRows)?
    private let hasPart: Bool

    package init(_ text: SinkText, of batch: SinkBatch) { (self.text, hasPart) = (text, batch.record.part != nil) }

    /// Returns this cache, or nil if the batch has been netted since it was made (``SinkRecord/part``).
    package func ifValid(for batch: SinkBatch) -> CachedText? { hasPart == (batch.record.part != nil) ? self : nil }

    package func rows(ofSlice slice: Int) -> SinkRows {
        if let last, last.slice == slice { return last.rows }
        let rows: SinkRows = text.rows(ofSlice: slice)
        last = (slice, rows)
        return rows
    }
}

extension SinkText {
    /// The columns by which a row names its parent, and those of the parent.
    package typealias Link = (child: [Int], parent: [Int])

    /// Puts parents before their children. The removed rows come last, children first. So each part can be written by
    /// itself.
    package func ordered(_ rows: SinkRows, by links: [Link]) -> SinkRows {
        guard !links.isEmpty else { return rows }
        var entries: [SinkRows.Entry] = []
        rows.forEachEntry(in: nil) { entries.append($0) }
        func values(_ place: Int, _ columns: [Int]) -> [String] {
            let (delta, row) = entries[place].place
            return columns.map { TextFormat.string(changes[Int(delta)].columns[$0].datum(at: Int(row))) }
        }
        let places: [[[String]: Int]] = links.map { link in
            Dictionary(entries.indices.map { (values($0, link.parent), $0) }) { $1 }
        }
        var seen: Set<Int> = []
        var order: [SinkRows.Entry] = []
        for first in entries.indices where seen.insert(first).inserted {
            var path: [Int] = [first]
            while let last: Int = path.last {
                if let parent: Int = zip(links, places).compactMap({ $1[values(last, $0.child)] }).first(where: {
                    seen.insert($0).inserted
                }) {
                    path.append(parent)
                } else {
                    order.append(entries[path.removeLast()])
                }
            }
        }
        var result: SinkRows = rows
        result.entries = order.filter { !$0.isRemoved } + order.filter(\.isRemoved).reversed()
        return result
    }
}
