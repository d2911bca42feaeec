internal import Dataflow
internal import Glibc
internal import Log

/// The archive stores a table's old records in Parquet files, and must be able to give back both the parsed rows and
/// the original bytes. Storing both in full would store long texts twice. So beside each row it keeps only the record's
/// *remainder*: the record with those texts cut out that the row's columns already hold. This type makes remainders,
/// and rebuilds records from them. This is a stored format.
///
/// A remainder is the length of the key (32 bits, −1 for none), the key, and a list of parts. A part is a length (32
/// bits), that many literal bytes, and the number of the text column (16 bits) whose value was cut out after them. The
/// last part has −1 as that number.
struct Remainders {
    private struct Text {
        let offsets: UnsafePointer<UInt32>
        let bytes: UnsafeRawPointer

        subscript(row: Int) -> UnsafeRawBufferPointer {
            UnsafeRawBufferPointer(start: bytes + Int(offsets[row]), count: Int(offsets[row + 1] &- offsets[row]))
        }
    }

    /// The texts of the rows. Their memory must outlive this value.
    private let texts: [Text]
    private var cuts: [(start: Int, end: Int, text: Int16)] = []

    /// A remainder is at most this many bytes longer than its record, because each text that is cut out is longer than
    /// the length and the column number that replace it.
    static let addedBytesMax: Int = 10
    private static let textBytesMin: Int = 8
    /// The search for a text gives up after this many false matches of the text's first bytes.
    private static let missesMax: Int = 8

    /// - Parameter columns: those of type text, in the file's order.
    init(_ columns: [Column]) {
        texts = columns.prefix(Int(Int16.max)).map {
            Text(offsets: $0.values.base.assumingMemoryBound(to: UInt32.self), bytes: ($0.bytes ?? $0.values).base)
        }
    }

    /// Appends the remainder of a record to `out`. `row` is the number of the row that was parsed from the record.
    mutating func append(_ record: UnsafeRawPointer, _ lengths: RecordSet.Lengths, row: Int, to out: inout ByteWriter) {
        let (value, size): (UnsafeRawPointer, Int) = (record + Int(max(lengths.key, 0)), Int(lengths.value))
        out.append(lengths.key)
        out.append(bytes: UnsafeRawBufferPointer(start: record, count: value - record))
        cuts.removeAll(keepingCapacity: true)
        var (position, isSorted): (Int, Bool) = (0, true)
        for number in texts.indices {
            let text: UnsafeRawBufferPointer = texts[number][row]
            guard text.count >= Self.textBytesMin,
                let start: Int = Self.find(text, in: value, position, size) ?? Self.find(text, in: value, 0, position)
            else { continue }
            (isSorted, position) = (isSorted && start >= position, start + text.count)
            cuts.append((start, position, Int16(number)))
        }
        if !isSorted { cuts.sort { $0.start < $1.start } }
        cuts.append((size, size, -1))
        position = 0
        for cut in cuts where cut.start >= position {
            out.append(Int32(cut.start - position))
            out.append(bytes: UnsafeRawBufferPointer(start: value + position, count: cut.start - position))
            out.append(cut.text)
            position = cut.end
        }
    }

    private static func find(_ text: UnsafeRawBufferPointer, in value: UnsafeRawPointer, _ start: Int, _ end: Int)
        -> Int?
    {
        guard let wanted: UnsafeRawPointer = text.baseAddress else { return nil }
        var (position, misses): (Int, Int) = (start, 0)
        while position <= end - text.count, misses < missesMax,
            let found = UnsafeRawPointer(memchr(value + position, Int32(text[0]), end - text.count - position + 1))
        {
            position = found - value + 1
            guard found.loadUnaligned(as: UInt64.self) == wanted.loadUnaligned(as: UInt64.self) else { continue }
            if memcmp(found, wanted, text.count) == 0 { return position - 1 }
            misses += 1
        }
        return nil
    }

    /// Rebuilds a record's original bytes from the remainder at `next`, appends them to `out`, and advances `next`.
    func restore(_ next: inout UnsafeRawPointer, row: Int, to out: inout ByteWriter) -> RecordSet.Lengths {
        @inline(__always) func copy() -> Int32 {
            let length: Int32 = next.loadUnaligned(as: Int32.self)
            out.append(bytes: UnsafeRawBufferPointer(start: next + 4, count: Int(max(length, 0))))
            next += 4 + Int(max(length, 0))
            return length
        }
        let key: Int32 = copy()
        let start: Int = out.count
        while true {
            _ = copy()
            let number: Int16 = next.loadUnaligned(as: Int16.self)
            next += 2
            guard number >= 0 else { return RecordSet.Lengths(key: key, value: Int32(out.count - start)) }
            out.append(bytes: texts[Int(number)][row])
        }
    }
}
