internal import Commands
internal import Foundation
internal import Glibc

/// A node's data directory. It belongs to one process, through a lock that the kernel releases when the process ends.
final class DataDirectory: Sendable {
    let path: String
    /// A random id that is kept as long as the directory. It identifies the node.
    let id: String
    private let lock: LockFile

    /// Makes the directory if it is missing, and locks it.
    init(_ path: String) throws {
        self.path = path
        do {
            try FileManager.default.createDirectory(
                atPath: path, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
        } catch {
            throw ConfigurationFailure("data directory \(path) cannot be made: \(error.localizedDescription)")
        }
        do {
            lock = try LockFile(path + "/lock")
        } catch let held as LockFile.Held {
            throw ConfigurationFailure(
                "data directory \(path) is in use by process \(held.pid.map { "\($0)" } ?? "(unknown)"); stop it, or use another --data"
            )
        }
        do {
            id = try Self.identity(path + "/id")
        } catch {
            throw ConfigurationFailure("\(path)/id cannot be read or written: \(error.localizedDescription)")
        }
    }

    /// Checks that a node could keep data there, without creating anything.
    static func check(_ path: String, _ option: String) throws(ConfigurationFailure) {
        var place = path.hasPrefix("/") ? path : FileManager.default.currentDirectoryPath + "/" + path
        var isFolder: ObjCBool = false
        while !FileManager.default.fileExists(atPath: place, isDirectory: &isFolder), place != "/" {
            place = URL(fileURLWithPath: place).deletingLastPathComponent().path
        }
        guard isFolder.boolValue else {
            throw ConfigurationFailure("\(option): cannot make the folder \(path), because \(place) is not a folder")
        }
        guard access(place, W_OK | X_OK) == 0 else {
            throw ConfigurationFailure("\(option): \(place) cannot be written to: \(String(cString: strerror(errno)))")
        }
    }

    private static func identity(_ path: String) throws -> String {
        if let known = FileManager.default.contents(atPath: path) {
            let text = String(decoding: known, as: UTF8.self).trimmingCharacters(in: .whitespacesAndNewlines)
            if !text.isEmpty { return text }
        }
        // The highest bit is set, so the id always has 32 hexadecimal digits.
        let id = String(UInt128.random(in: 1 << 127 ... .max), radix: 16)
        try Data((id + "\n").utf8).write(to: URL(fileURLWithPath: path), options: .atomic)
        return id
    }
}
