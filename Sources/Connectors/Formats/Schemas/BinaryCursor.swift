internal import Dataflow
internal import Reading

// The primitives that the Avro and Protobuf code shares: reading and writing variable-length integers and counted
// bytes, and the error for a record that cannot be decoded.

/// Why a record becomes a dead letter.
struct RecordRefusal: CursorError {
    let message: String
    /// Whether the only problem is that the record ends too early.
    var isCut: Bool = false

    init(_ message: String) { self.message = message }

    /// A binary record as its dead letter has it: the text of a `bytea`.
    func shown(_ record: UnsafeRawBufferPointer?) -> [UInt8] {
        var text: [UInt8] = []
        if let record {
            TextFormat.append(
                .bytea, .init(rebasing: record.prefix(SourceDecoder.deadRecordBytesMax / 2 - 1)), to: &text)
        }
        return text
    }

    static var cut: RecordRefusal {
        var refusal: RecordRefusal = RecordRefusal("it ends too early")
        refusal.isCut = true
        return refusal
    }

    static func cut(wanted: Int, remaining: Int) -> RecordRefusal {
        wanted < 0 ? RecordRefusal("it has a length of \(wanted)") : cut
    }
}

/// Reads the numbers and bytes that Avro and Protobuf are made of.
typealias BinaryCursor = ByteCursor<UnsafeRawBufferPointer, RecordRefusal>

extension BinaryCursor {
    /// Reads a variable-length integer, which has seven bits in each byte, the lowest bits first.
    mutating func unsigned() throws(RecordRefusal) -> UInt64 {
        var (value, shift): (UInt64, UInt64) = (0, 0)
        while shift < 64 {
            let byte: UInt8 = try byte()
            value |= UInt64(byte & 0x7F) &<< shift
            if byte < 0x80 { return value }
            shift += 7
        }
        throw RecordRefusal("it has a number of more than 64 bits")
    }

    /// Reads a variable-length integer that has its sign in the lowest bit (zigzag encoding).
    mutating func signed() throws(RecordRefusal) -> Int {
        let value: UInt64 = try unsigned()
        return Int(truncatingIfNeeded: value >> 1 ^ (0 &- (value & 1)))
    }

    /// Reads a signed length, and then that many bytes.
    mutating func counted() throws(RecordRefusal) -> UnsafeRawBufferPointer { try take(signed()) }
}

extension [UInt8] {
    /// Appends a number in the form that ``BinaryCursor/unsigned()`` reads.
    mutating func append(unsigned number: UInt64) {
        var rest: UInt64 = number
        while rest >= 0x80 {
            append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        append(UInt8(rest))
    }

    mutating func append(signed number: Int) {
        append(unsigned: UInt64(truncatingIfNeeded: number << 1 ^ number >> 63))
    }

    mutating func append(counted bytes: some Collection<UInt8>) {
        append(signed: bytes.count)
        append(contentsOf: bytes)
    }
}
