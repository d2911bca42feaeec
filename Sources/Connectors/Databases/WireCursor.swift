internal import Dataflow

/// Reads the fields of a binary message from a database server, such as an event of a change stream. A read beyond the
/// message's end does not throw: it returns zero or no bytes, and the caller checks ``isBroken`` afterwards.
struct WireCursor {
    private struct Truncated: CursorError {
        static func cut(wanted: Int, remaining: Int) -> Truncated { Truncated() }
    }

    private typealias Cursor = ByteCursor<UnsafeRawBufferPointer, Truncated>

    private var cursor: Cursor
    private(set) var isBroken: Bool = false

    var remaining: Int { cursor.remaining }

    init(_ start: UnsafePointer<UInt8>, count: Int) {
        cursor = Cursor(UnsafeRawBufferPointer(start: start, count: max(count, 0)))
    }

    init(_ bytes: UnsafeBufferPointer<UInt8>) {
        self.init(bytes.baseAddress ?? ("" as StaticString).utf8Start, count: bytes.count)
    }

    @inline(__always)
    private mutating func read<Value>(_ field: (inout Cursor) throws(Truncated) -> Value) -> Value? {
        do { return try field(&cursor) } catch {
            fail()
            return nil
        }
    }

    @inline(__always)
    mutating func bytes(_ count: Int) -> UnsafeBufferPointer<UInt8> {
        (read { cursor throws(Truncated) in try cursor.take(count) } ?? cursor.rest).assumingMemoryBound(to: UInt8.self)
    }

    @inline(__always)
    mutating func fail() {
        isBroken = true
        cursor = Cursor(cursor.bytes, at: cursor.bytes.count)
    }

    @inline(__always)
    mutating func skip(_ count: Int) { _ = bytes(count) }

    mutating func rest() -> UnsafeBufferPointer<UInt8> { bytes(remaining) }

    @inline(__always)
    mutating func byte() -> UInt8 { read { cursor throws(Truncated) in try cursor.byte() } ?? 0 }

    @inline(__always)
    mutating func big(_ count: Int) -> UInt64 { read { cursor throws(Truncated) in try cursor.big(count) } ?? 0 }

    @inline(__always)
    mutating func little(_ count: Int) -> UInt64 { read { cursor throws(Truncated) in try cursor.little(count) } ?? 0 }

    /// Reads a number of at most four bytes.
    @inline(__always)
    mutating func length(_ count: Int) -> Int { Int(truncatingIfNeeded: little(count)) }

    /// Reads a length-encoded integer of MySQL's protocol.
    mutating func packed() -> Int {
        let first: UInt8 = byte()
        return first < 251 ? Int(first) : Int(truncatingIfNeeded: little(first == 252 ? 2 : first == 253 ? 3 : 8))
    }

    mutating func text(_ count: Int) -> String { String(decoding: bytes(count), as: UTF8.self) }

    /// Reads a text that ends with a zero byte.
    mutating func text() -> String {
        defer { skip(1) }
        return text(cursor.rest.firstIndex(of: 0) ?? remaining)
    }
}
