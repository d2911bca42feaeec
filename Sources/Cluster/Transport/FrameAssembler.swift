internal import CXXHash

// Splits a stream between nodes into frames with checksums, and reassembles them. HTTP/2 delivers bytes in arbitrary
// chunks, but receivers need whole, undamaged messages.

/// The format of messages on an ordered byte stream: a length, a checksum and the bytes.
///
/// ```
/// length: u32 LE | checksum: u64 LE, XXH3 of the bytes with the frame's number on the stream as seed | bytes
/// ```
/// The frame's number counts from 0 and is not sent. So a lost, repeated or misplaced frame fails its checksum.
package enum FrameFormat {
    package static let headBytes = 12

    /// The header of the frame with this number.
    package static func head(of payload: [UInt8], number: UInt64) -> [UInt8] {
        var head: [UInt8] = []
        head.reserveCapacity(headBytes)
        var length = UInt32(payload.count)
        for _ in 0..<4 {
            head.append(UInt8(truncatingIfNeeded: length))
            length >>= 8
        }
        var sum = checksum(of: payload, number: number)
        for _ in 0..<8 {
            head.append(UInt8(truncatingIfNeeded: sum))
            sum >>= 8
        }
        return head
    }

    static func checksum(of payload: [UInt8], number: UInt64) -> UInt64 {
        payload.withUnsafeBytes { bytes in
            guard let base = bytes.baseAddress else { return XXH3_64bits_withSeed(nil, 0, number) }
            return XXH3_64bits_withSeed(base, bytes.count, number)
        }
    }
}

/// One whole message of a stream.
package struct ReceivedFrame: Sendable {
    package let bytes: [UInt8]
    /// The credit to return through ``ByteStream/consumed(_:)`` once the frame is processed.
    package let credit: Int
}

/// Assembles the frames of one stream from the chunks in which they arrive.
///
/// A frame keeps at most half a window of credit until it is consumed. Credit above that is returned at once.
/// Otherwise, a frame longer than the window could never be completed. So a stream holds at most half a window of
/// credit and one frame.
package struct FrameAssembler: Sendable {
    private let frameBytesMax: Int
    private let creditMax: Int
    private var number: UInt64 = 0
    private var head: [UInt8] = []
    private var payload: [UInt8] = []
    /// The length and checksum of the frame that is arriving.
    private var expected: (length: Int, checksum: UInt64)?
    /// Bytes of the frame that have arrived and whose credit was not returned.
    private var held = 0

    /// How much memory is reserved because of a length whose bytes have not arrived yet.
    private static let reservedBytesMax = 1024 * 1024

    package init(frameBytesMax: Int, windowBytes: Int) {
        self.frameBytesMax = frameBytesMax
        creditMax = max(windowBytes / 2, 1)
    }

    /// Whether a frame has begun but not ended. A stream that ends here was cut.
    package var isWithinFrame: Bool { !head.isEmpty || expected != nil }

    /// Takes the new bytes, and appends the frames that they complete.
    ///
    /// - Returns: how many bytes of credit to return to the stream's window at once.
    /// - Throws: `tooLarge` if a length exceeds the limit, or `corrupt` if a checksum fails. The stream cannot be used
    ///   then.
    package mutating func append(
        _ bytes: UnsafeRawBufferPointer, to frames: inout [ReceivedFrame]
    ) throws(CallError) -> Int {
        var rest = bytes[...]
        var released = 0
        while !rest.isEmpty {
            let wanted: Int
            if let expected {
                wanted = expected.length - payload.count
                payload.append(contentsOf: rest.prefix(wanted))
            } else {
                wanted = FrameFormat.headBytes - head.count
                head.append(contentsOf: rest.prefix(wanted))
            }
            let taken = min(wanted, rest.count)
            rest = rest.dropFirst(taken)
            held += taken
            if expected == nil && head.count == FrameFormat.headBytes { try begin() }
            if held > creditMax {
                released += held - creditMax
                held = creditMax
            }
            if let expected, payload.count == expected.length { frames.append(try finish(expected.checksum)) }
        }
        return released
    }

    private mutating func begin() throws(CallError) {
        var length = 0
        for index in 0..<4 { length |= Int(head[index]) << (8 * index) }
        var checksum: UInt64 = 0
        for index in 0..<8 { checksum |= UInt64(head[4 + index]) << UInt64(8 * index) }
        guard length <= frameBytesMax else {
            throw CallError(.tooLarge, "a frame of \(length) bytes exceeds the limit of \(frameBytesMax)")
        }
        head.removeAll(keepingCapacity: true)
        expected = (length, checksum)
        payload.reserveCapacity(min(length, Self.reservedBytesMax))
    }

    private mutating func finish(_ checksum: UInt64) throws(CallError) -> ReceivedFrame {
        let actual = FrameFormat.checksum(of: payload, number: number)
        guard actual == checksum else {
            throw CallError(.corrupt, "frame \(number) of \(payload.count) bytes fails its checksum")
        }
        let frame = ReceivedFrame(bytes: payload, credit: held)
        payload = []
        expected = nil
        held = 0
        number += 1
        return frame
    }
}
