// Besides rows, a source must tell its table other things: which sender a record comes from, that a sender has
// finished, how far event time has advanced (the *watermark*), or that the table was truncated. This file defines these
// control entries, called *marks*, and encodes them in the keys of the log's records. Because the marks are in the log,
// reading it again meets them at the same offsets and gives the same rows.

/// A sequence of records that its sender keeps in order: a Kafka partition, a file, a sender with a name.
package struct Origin: Hashable, Sendable {
    package let id: UInt64

    /// The records of a partition that name no origin.
    package static let unnamed: Origin = Origin(id: 0)

    package init(id: UInt64) { self.id = id }

    /// The id is the name's FNV-1a hash. This is a stored format.
    package init(name: String) {
        id = max(1, FNV1a.hash64(name.utf8))
    }

    /// The partition that gets all pushes of this origin.
    package func partition(among count: Int) -> Int { Int((id ^ id >> 40) % UInt64(count)) }
}

/// What the key of a record tells the tables of its topic, from ``ReadingRules/origins`` on. It takes effect before the
/// record's value is judged. A record that has only marks is neither a row nor a dead letter, and is not counted.
///
/// The key is `0xFF`, `M`, and the marks. Each is a letter and its numbers, of eight bytes with the lowest first.
package enum RecordMarker: Equatable, Sendable {
    /// This record and the next ones are of this origin.
    case from(Origin)
    /// This record is of this origin. Pushes name it each time, because those of several nodes may mix.
    case only(Origin)
    /// The origin holds back the watermark, even before its first record.
    case begin(Origin)
    /// The origin is silent. Until its next record, a `floor` mark may move the watermark past it.
    case idle(Origin)
    /// The origin has no more records.
    case end(Origin)
    /// The watermark advances to this time. This applies to the tables whose event time column has a name with this
    /// hash.
    case floor(column: UInt64, time: Int64)
    /// Acts as if a record of this time had come, in a partition whose records name no origins. `column` is as in
    /// `floor`.
    case reach(column: UInt64, time: Int64)
    /// The rows that came from this partition go.
    case truncate
    /// The rows that came from this partition's records below this offset go.
    case sweep(below: Int64)
    /// A record was erased here. This mark comes first, and tables of all rules know it. The record's own marks follow.
    case erased(hadMarks: Bool)
    /// The erased record had this event time, so that the next ones are judged as before. It is for the same tables as
    /// a floor.
    case passed(column: UInt64, time: Int64)
    /// The source's first load of this partition is complete. See ``TableSchema/waitsForLoad``. It also ends a
    /// ``hold``.
    case loaded
    /// A table that a view looks up has become incomplete and must be copied again, so later events from the same
    /// database connection wait. In the incomplete table, the mark says since when. In a table of events, the mark
    /// keeps the watermark where it is, so that no window closes without the waiting events.
    case hold
    /// During a ``hold``: the remaining records of this append are the rows found by copying the table again.
    case copy

    private static let prefix: [UInt8] = [0xFF, UInt8(ascii: "M")]

    /// How a floor names the table's column of event times.
    package static func column(of table: TableSchema) -> UInt64 {
        table.eventTime.map { Origin(name: table.lineage?.timeName ?? table.columns[$0.column].name).id } ?? 0
    }

    @inline(__always)
    package static func isMarked(_ key: UnsafeRawBufferPointer) -> Bool {
        key.count > 2 && key[0] == 0xFF && key[1] == UInt8(ascii: "M")
    }

    @inline(__always)
    package static func isErased(_ key: UnsafeRawBufferPointer) -> Bool {
        isMarked(key) && key[2] | 0x20 == UInt8(ascii: "x")
    }

    package static func key(_ marks: [RecordMarker]) -> [UInt8] {
        var key: [UInt8] = prefix
        func add(_ letter: Unicode.Scalar, _ numbers: UInt64...) {
            key.append(UInt8(ascii: letter))
            for number in numbers { withUnsafeBytes(of: number.littleEndian) { key.append(contentsOf: $0) } }
        }
        for mark in marks {
            switch mark {
            case .from(let origin): add("f", origin.id)
            case .only(let origin): add("o", origin.id)
            case .begin(let origin): add("b", origin.id)
            case .idle(let origin): add("i", origin.id)
            case .end(let origin): add("e", origin.id)
            case .floor(let column, let time): add("l", column, UInt64(bitPattern: time))
            case .reach(let column, let time): add("r", column, UInt64(bitPattern: time))
            case .truncate: add("t")
            case .loaded: add("L")
            case .hold: add("H")
            case .copy: add("C")
            case .sweep(let offset): add("s", UInt64(bitPattern: offset))
            case .erased(let hadMarks): add(hadMarks ? "X" : "x")
            case .passed(let column, let time): add("p", column, UInt64(bitPattern: time))
            }
        }
        return key
    }

    /// A key's marks in words, such as `[begin 2, from 1]`. nil if it has none.
    package static func text(of key: UnsafeRawBufferPointer) -> String? {
        guard isMarked(key) else { return nil }
        if let row = Replacement.row(in: key) { return "[replacement] " + String(decoding: row, as: UTF8.self) }
        var words: [String] = []
        forEach(in: key) { mark in
            switch mark {
            case .from(let origin), .only(let origin): words.append("from \(origin.id)")
            case .begin(let origin): words.append("begin \(origin.id)")
            case .idle(let origin): words.append("idle \(origin.id)")
            case .end(let origin): words.append("end \(origin.id)")
            case .floor(_, let time): words.append("floor \(time)")
            case .reach(_, let time): words.append("reach \(time)")
            case .truncate: words.append("truncate")
            case .loaded: words.append("loaded")
            case .hold: words.append("hold")
            case .copy: words.append("copy")
            case .sweep(let offset): words.append("sweep below \(offset)")
            case .erased: words.append("erased")
            case .passed(_, let time): words.append("passed \(time)")
            }
        }
        return "[" + words.joined(separator: ", ") + "]"
    }

    /// Goes through the marks of a key that ``isMarked(_:)``, as far as they can be read.
    static func forEach(in key: UnsafeRawBufferPointer, _ body: (RecordMarker) -> Void) {
        var position: Int = 2
        func number() -> UInt64? {
            guard position + 8 <= key.count else { return nil }
            defer { position += 8 }
            return UInt64(littleEndian: key.loadUnaligned(fromByteOffset: position, as: UInt64.self))
        }
        while position < key.count {
            position += 1
            let mark: RecordMarker? =
                switch Unicode.Scalar(key[position - 1]) {
                case "f": number().map { .from(Origin(id: $0)) }
                case "o": number().map { .only(Origin(id: $0)) }
                case "b": number().map { .begin(Origin(id: $0)) }
                case "i": number().map { .idle(Origin(id: $0)) }
                case "e": number().map { .end(Origin(id: $0)) }
                case "l":
                    number().flatMap { column in number().map { .floor(column: column, time: Int64(bitPattern: $0)) } }
                case "r":
                    number().flatMap { column in number().map { .reach(column: column, time: Int64(bitPattern: $0)) } }
                case "t": .truncate
                case "L": .loaded
                case "H": .hold
                case "C": .copy
                case "s": number().map { .sweep(below: Int64(bitPattern: $0)) }
                case "x": .erased(hadMarks: false)
                case "X": .erased(hadMarks: true)
                case "p":
                    number().flatMap { column in number().map { .passed(column: column, time: Int64(bitPattern: $0)) } }
                default: nil
                }
            guard let mark else { return }
            body(mark)
        }
    }
}
