internal import Actors
internal import Connectors
internal import Dataflow
internal import Foundation
internal import Reading

/// The input of `dataprism push`: a file or a pipe. It gives either the stored bytes, or the text after decompression
/// and conversion to UTF-8. Reading blocks.
package final class PushInput {
    let name: String
    /// The first bytes of the input, as they are stored.
    private(set) var start: [UInt8] = []
    /// The file's size, or nil for a pipe.
    private(set) var size: Int64?
    private var path: String?
    private let descriptor: Int32
    private var content: FileContent?
    /// How many bytes of a pipe were returned.
    private var piped: Int64 = 0
    private let scratch: ScratchFolder = ScratchFolder()

    private static let chunkBytes: Int = 256 << 10

    /// Opens the input. `-` is standard input.
    package init(_ given: String) throws {
        name = given == "-" ? "standard input" : given
        descriptor = given == "-" ? dup(STDIN_FILENO) : open(given, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw failure }
        if lseek(descriptor, 0, SEEK_CUR) == 0, case let end = lseek(descriptor, 0, SEEK_END), end > 0 {
            (path, size) = (given == "-" ? "/proc/self/fd/0" : given, Int64(end))
            lseek(descriptor, 0, SEEK_SET)
        }
        while start.count < 4 || start.count < Self.chunkBytes && start.allSatisfy({ $0 <= 0x20 }),
            let more: [UInt8] = try stored()
        {
            start += more
        }
    }

    deinit { close(descriptor) }

    private var failure: CommandFailure {
        CommandFailure("\(name): cannot be read: \(String(cString: strerror(errno)))")
    }

    /// How many of its stored bytes were read.
    var position: Int64 { content?.position ?? piped }

    /// Whether the input is a pipe on which nothing more arrives before `time`.
    func pauses(until time: ContinuousClock.Instant) -> Bool {
        guard path == nil else { return false }
        var request: pollfd = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
        let wait: Int32 = Int32(max((time - .now) / .milliseconds(1), 0))
        return wait == 0 || poll(&request, 1, wait) == 0
    }

    private static func chunk(_ fill: (UnsafeMutableRawBufferPointer) throws -> Int) rethrows -> [UInt8]? {
        let bytes: [UInt8] = try [UInt8](unsafeUninitializedCapacity: chunkBytes) {
            $1 = try fill(UnsafeMutableRawBufferPointer($0))
        }
        return bytes.isEmpty ? nil : bytes
    }

    /// The next bytes behind ``start``, as they are stored. nil at the end.
    func stored() throws -> [UInt8]? {
        try Self.chunk { buffer in
            while true {
                let count: Int = read(descriptor, buffer.baseAddress, buffer.count)
                if count >= 0 { return count }
                if errno != EINTR { throw failure }
            }
        }
    }

    /// Returns the beginning of the input's text, without consuming it.
    func beginning(for table: TableSchema) throws -> [UInt8] {
        guard let own: FileContent = try makeContent(table) else { return start }
        return try Self.chunk(own.read) ?? []
    }

    /// The next bytes of its text. nil at the end.
    func text(for table: TableSchema) throws -> [UInt8]? {
        if content == nil, piped == 0 { content = try makeContent(table) }
        if let content { return try Self.chunk(content.read) }
        let bytes: [UInt8]? = piped == 0 && !start.isEmpty ? start : try stored()
        piped += Int64(bytes?.count ?? 0)
        return bytes
    }

    /// Returns a decoder for the input's text, or nil for a pipe with plain UTF-8. Any other pipe is copied to a file
    /// first.
    private func makeContent(_ table: TableSchema) throws -> FileContent? {
        let format: any RecordFormat = ConnectorRegistry.shared.formats.format(of: table)
        if let path { return try FileContent(path, for: table, format: format) }
        let (encoding, mark): (TextEncoding?, Int) = start.withUnsafeBytes {
            TextEncoding.find($0, table.options["encoding"].flatMap { TextEncoding($0) })
        }
        guard format is any PackedFormat || encoding != nil || mark > 0 || BodyEncoding(firstBytesOf: start) != nil
        else {
            return nil
        }
        let copy: URL = URL(fileURLWithPath: scratch.path + "/input")
        do {
            try FileManager.default.createDirectory(
                atPath: scratch.path, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
            try Data().write(to: copy)
            let file: FileHandle = try FileHandle(forWritingTo: copy)
            try file.write(contentsOf: start)
            while let more: [UInt8] = try stored() { try file.write(contentsOf: more) }
            (path, size) = (copy.path, Int64(try file.offset()))
        } catch let error as CocoaError {
            throw CommandFailure("\(name) cannot be copied to \(scratch.path): \(error.localizedDescription)")
        }
        return try makeContent(table)
    }
}
