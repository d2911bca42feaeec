internal import CZlib
internal import CZstd

// Streaming decompression of gzip and Zstandard, through zlib and libzstd. Files, request bodies and brokers' messages
// share this code, which limits the output so that a small input cannot exhaust the memory.

/// Why bytes cannot be decompressed.
package struct InflateError: Error, Equatable {
    /// What is wrong. It follows the name of the source in a message.
    package var message: String
    /// Whether the bytes are valid so far but decompress to more than is allowed.
    package var isTooLarge = false
}

/// The ways to compress a whole body, by their names in HTTP.
package enum BodyEncoding: String, CaseIterable, Sendable {
    case gzip, zstd

    /// The bytes that compressed data may start with. Zstandard may begin with a frame to skip, as `pzstd` writes it.
    private var marks: [[UInt8]] {
        switch self {
        case .gzip: [[0x1F, 0x8B]]
        case .zstd: Self.zstdMarks
        }
    }

    private static let zstdMarks: [[UInt8]] =
        [[0x28, 0xB5, 0x2F, 0xFD]] + (0x50...0x5F).map { [$0, 0x2A, 0x4D, 0x18] }

    /// Whether `start` is only the beginning of a compression's magic number. Bytes that could be a whole text do not
    /// count.
    static func mayBegin(with start: [UInt8]) -> Bool {
        start.contains { $0 == 0x1F || $0 >= 0x80 }
            && allCases.flatMap(\.marks).contains { start.count < $0.count && $0.starts(with: start) }
    }

    var inflater: any Inflater {
        switch self {
        case .gzip: GzipInflater()
        case .zstd: ZstdInflater()
        }
    }

    /// Detects the compression from the first bytes. Returns nil if the bytes are not compressed.
    package init?(firstBytesOf bytes: [UInt8]) {
        // Most bodies are JSON.
        guard bytes.first != UInt8(ascii: "{"),
            let found = Self.allCases.first(where: { $0.marks.contains { bytes.starts(with: $0) } })
        else { return nil }
        self = found
    }

    /// See ``Inflater/inflate(_:named:bytesMax:mayGrow:)``.
    package func inflate(
        _ bytes: [UInt8], bytesMax: Int, mayGrow: (_ to: Int) -> Bool = { _ in true }
    ) throws(InflateError) -> [UInt8] {
        try inflater.inflate(bytes, named: rawValue, bytesMax: bytesMax, mayGrow: mayGrow)
    }
}

extension Inflater {
    /// How many bytes are decompressed between two checks of the limit.
    private static var stepBytes: Int { 256 << 10 }

    /// Decompresses a whole input. Fails beyond `bytesMax` bytes of output, whatever the input claims, and when
    /// `mayGrow` refuses the output's next size.
    func inflate(
        _ bytes: [UInt8], named name: String, bytesMax: Int, mayGrow: (_ to: Int) -> Bool = { _ in true }
    ) throws(InflateError) -> [UInt8] {
        var output: [UInt8] = []
        var used = 0
        while true {
            var progress: Result<(used: Int, made: Int), InflateError> = .success((0, 0))
            let step = [UInt8](unsafeUninitializedCapacity: Self.stepBytes) { target, count in
                progress = bytes.withUnsafeBytes { all in
                    Result { () throws(InflateError) in
                        try inflate(
                            UnsafeRawBufferPointer(rebasing: all[used...]), into: UnsafeMutableRawBufferPointer(target))
                    }
                }
                if case .success(let done) = progress { count = done.made }
            }
            let done = try progress.get()
            used += done.used
            guard output.count + step.count <= bytesMax else {
                throw InflateError(message: "has more than \(bytesMax) bytes when decompressed", isTooLarge: true)
            }
            guard mayGrow(output.count + step.count) else {
                throw InflateError(message: "does not fit in memory when decompressed", isTooLarge: true)
            }
            output += step
            // Without more input, a full output buffer may mean that there is more to come.
            if used == bytes.count, done.made < Self.stepBytes { break }
            if done.used == 0, done.made == 0 { throw InflateError(message: "is not valid \(name)") }
        }
        guard isAtEnd else { throw InflateError(message: "ends within its \(name) data") }
        return output
    }
}

/// Decompresses a stream. Each call takes input and makes output. The rest stays for the next call.
protocol Inflater: AnyObject {
    /// Whether the position is between two members or frames, or before the first.
    var isAtEnd: Bool { get }

    /// How many bytes of input were used and how many bytes of output were made. With input left, at least one of them
    /// is above 0.
    func inflate(
        _ input: UnsafeRawBufferPointer, into output: UnsafeMutableRawBufferPointer
    ) throws(InflateError) -> (used: Int, made: Int)
}

/// Decompresses gzip, including several members in a row.
final class GzipInflater: Inflater {
    private let stream: UnsafeMutablePointer<z_stream>
    private(set) var isAtEnd = true

    private let isBare: Bool
    private var hasEnded: Bool = false

    /// - Parameter isBare: whether it is one stream of deflate, without gzip's wrapper. What follows that is ignored.
    init(isBare: Bool = false) {
        self.isBare = isBare
        stream = .allocate(capacity: 1)
        stream.initialize(to: z_stream())
        // 15 bits of window, plus 16 for the gzip wrapper.
        let result = inflateInit2_(stream, isBare ? -15 : 15 + 16, ZLIB_VERSION, Int32(MemoryLayout<z_stream>.size))
        precondition(result == Z_OK, "zlib cannot start: \(result)")
    }

    deinit {
        inflateEnd(stream)
        stream.deallocate()
    }

    func inflate(
        _ input: UnsafeRawBufferPointer, into output: UnsafeMutableRawBufferPointer
    ) throws(InflateError) -> (used: Int, made: Int) {
        guard !input.isEmpty || !isAtEnd else { return (0, 0) }
        if isBare, hasEnded { return (input.count, 0) }
        // Tapes and some programs fill the last block with zeros.
        if isAtEnd, !isBare, input[0] == 0 { return (input.prefix { $0 == 0 }.count, 0) }
        let bytes = input.bindMemory(to: UInt8.self)
        stream.pointee.next_in = UnsafeMutablePointer(mutating: bytes.baseAddress)
        stream.pointee.avail_in = UInt32(bytes.count)
        stream.pointee.next_out = output.bindMemory(to: UInt8.self).baseAddress
        stream.pointee.avail_out = UInt32(output.count)
        let result = CZlib.inflate(stream, Z_NO_FLUSH)
        let used = bytes.count - Int(stream.pointee.avail_in)
        let made = output.count - Int(stream.pointee.avail_out)
        switch result {
        case Z_STREAM_END:
            hasEnded = true
            inflateReset(stream)
            isAtEnd = true
        case Z_OK, Z_BUF_ERROR: isAtEnd = false
        default: throw InflateError(message: "is not valid gzip: error \(result)")
        }
        return (used, made)
    }
}

/// Decompresses Zstandard, including several frames in a row.
final class ZstdInflater: Inflater {
    private let stream: OpaquePointer
    private(set) var isAtEnd = true

    init() {
        guard let stream = ZSTD_createDStream() else { preconditionFailure("zstd cannot start") }
        self.stream = stream
    }

    deinit { ZSTD_freeDStream(stream) }

    func inflate(
        _ input: UnsafeRawBufferPointer, into output: UnsafeMutableRawBufferPointer
    ) throws(InflateError) -> (used: Int, made: Int) {
        guard !input.isEmpty || !isAtEnd else { return (0, 0) }
        var source = ZSTD_inBuffer(src: input.baseAddress, size: input.count, pos: 0)
        var target = ZSTD_outBuffer(dst: output.baseAddress, size: output.count, pos: 0)
        let result = ZSTD_decompressStream(stream, &target, &source)
        guard ZSTD_isError(result) == 0 else {
            throw InflateError(message: "is not valid zstd: \(String(cString: ZSTD_getErrorName(result)))")
        }
        isAtEnd = result == 0
        return (source.pos, target.pos)
    }
}
