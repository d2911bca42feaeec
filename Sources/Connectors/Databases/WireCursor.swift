/// Reads a message of a server. Beyond the end it gives zeros and no bytes, and ``isBroken`` tells.
struct WireCursor {
    private var next: UnsafePointer<UInt8>
    private(set) var remaining: Int
    private(set) var isBroken: Bool = false

    init(_ start: UnsafePointer<UInt8>, count: Int) { (next, remaining) = (start, max(count, 0)) }

    init(_ bytes: UnsafeBufferPointer<UInt8>) {
        self.init(bytes.baseAddress ?? ("" as StaticString).utf8Start, count: bytes.count)
    }

    @inline(__always)
    mutating func bytes(_ count: Int) -> UnsafeBufferPointer<UInt8> {
        guard count >= 0, count <= remaining else {
            fail()
            return UnsafeBufferPointer(start: next, count: 0)
        }
        defer { (next, remaining) = (next + count, remaining &- count) }
        return UnsafeBufferPointer(start: next, count: count)
    }

    @inline(__always)
    mutating func fail() { (isBroken, remaining) = (true, 0) }

    @inline(__always)
    mutating func skip(_ count: Int) { _ = bytes(count) }

    mutating func rest() -> UnsafeBufferPointer<UInt8> { bytes(remaining) }

    @inline(__always)
    mutating func byte() -> UInt8 { bytes(1).first ?? 0 }

    /// A number with its highest byte first.
    @inline(__always)
    mutating func big(_ count: Int) -> UInt64 {
        var number: UInt64 = 0
        for byte in bytes(count) { number = number &<< 8 | UInt64(byte) }
        return number
    }

    /// A number with its lowest byte first.
    @inline(__always)
    mutating func little(_ count: Int) -> UInt64 {
        var (number, shift): (UInt64, UInt64) = (0, 0)
        for byte in bytes(count) { (number, shift) = (number | UInt64(byte) &<< shift, shift &+ 8) }
        return number
    }

    /// The same for a count of at most four bytes.
    @inline(__always)
    mutating func length(_ count: Int) -> Int { Int(truncatingIfNeeded: little(count)) }

    /// MySQL's number of variable length.
    mutating func packed() -> Int {
        let first: UInt8 = byte()
        return first < 251 ? Int(first) : Int(truncatingIfNeeded: little(first == 252 ? 2 : first == 253 ? 3 : 8))
    }

    mutating func text(_ count: Int) -> String { String(decoding: bytes(count), as: UTF8.self) }

    /// A text that ends with a zero byte.
    mutating func text() -> String {
        defer { skip(1) }
        return text(UnsafeBufferPointer(start: next, count: remaining).firstIndex(of: 0) ?? remaining)
    }
}
