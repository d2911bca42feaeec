import DataprismKit
import Glibc

/// Reads the lines of all files `*.log` in a folder, which only grow. Each file is a split, and a position is a byte.
struct JournalSource: Source {
    static let name = "journal"
    static let help: String? = "Reads the lines of growing files."
    static let options = [ConnectorOption("folder", "Where the files are.", isRequired: true)]

    private let folder: String

    init(options: ConnectorOptions) throws { folder = try options.value("folder") }

    func splits() throws -> [String] {
        guard let entries = opendir(folder) else { throw ConnectorError.missing(failure(folder)) }
        defer { closedir(entries) }
        var names: [String] = []
        while let entry = readdir(entries) {
            names.append(withUnsafePointer(to: &entry.pointee.d_name.0) { String(cString: $0) })
        }
        return names.filter { $0.hasSuffix(".log") }
    }

    func read(_ split: String, after position: String?) throws -> SourceBatch? {
        let file = open("\(folder)/\(split)", O_RDONLY)
        guard file >= 0 else { throw PluginError(failure(split)) }
        defer { close(file) }
        let start = position.flatMap { Int($0) } ?? 0
        var bytes = [UInt8](repeating: 0, count: 1 << 16)
        let count = pread(file, &bytes, bytes.count, start)
        guard count >= 0 else { throw PluginError(failure(split)) }
        // The last line may be half written.
        guard let end = bytes[..<count].lastIndex(of: UInt8(ascii: "\n")) else {
            guard count < bytes.count else { throw ConnectorError.final("\(split) has a line of more than 64 KiB") }
            return nil
        }
        let lines = bytes[..<end].split(separator: UInt8(ascii: "\n")).map(Array.init)
        return SourceBatch(lines, position: "\(start + end + 1)")
    }
}

/// Writes each batch to a file that has the batch's id for its name. So a batch that comes again changes nothing.
struct JournalSink: Sink {
    static let name = "journal"
    static let help: String? = "Writes a file for each batch."
    static let options = JournalSource.options + [ConnectorOption("line_max", "The longest line.", default: "65535")]

    private let folder: String
    private let lineMax: Int

    init(options: ConnectorOptions) throws {
        (folder, lineMax) = (try options.value("folder"), try options.value("line_max"))
    }

    func write(_ batch: SinkBatch) throws {
        guard batch.changes.allSatisfy({ $0.message.count <= lineMax }) else {
            throw ConnectorError.refused("a line has more than \(lineMax) bytes")
        }
        let (path, bytes) = ("\(folder)/\(batch.id)", batch.changes.flatMap { $0.message + "\n".utf8 })
        let draft = "\(path).\(getpid()).draft"
        let (file, entries) = (open(draft, O_WRONLY | O_CREAT | O_TRUNC, 0o644), open(folder, O_RDONLY))
        defer { for descriptor in [file, entries] where descriptor >= 0 { close(descriptor) } }
        guard file >= 0 else { throw ConnectorError.missing(failure(folder)) }
        guard Glibc.write(file, bytes, bytes.count) == bytes.count, fsync(file) == 0,
            rename(draft, path + ".log") == 0, fsync(entries) == 0
        else { throw PluginError(failure(draft)) }
    }
}

private func failure(_ path: String) -> String { "cannot use \(path): \(String(cString: strerror(errno)))" }

@_cdecl("dataprism_plugin")
public func plugin() -> UnsafeRawPointer {
    Plugin("journal") {
        JournalSource.self
        JournalSink.self
    }.export()
}
