internal import Binary
internal import Log
internal import Foundation
internal import Glibc

/// Reads and writes small files that hold secrets, such as tokens and keys, and checks that only their owner can read
/// them.
package enum PrivateFile {
    /// The size limit of a file. A file with all authorities that a system trusts takes a fifth of this.
    private static let bytesMax: Int = 1 << 20

    /// The bytes of a small file that `option` names.
    static func read(_ path: String, _ option: String, isPrivate: Bool = false) throws(ConfigurationFailure) -> [UInt8]
    {
        guard let file = fopen(path, "rbe") else {
            throw ConfigurationFailure("\(option): \(path) cannot be read: \(reason)")
        }
        defer { fclose(file) }
        var bytes: [UInt8] = []
        var chunk: [UInt8] = Array(repeating: 0, count: 8192)
        while case let count = fread(&chunk, 1, chunk.count, file), count > 0 {
            bytes += chunk[..<count]
            guard bytes.count <= bytesMax else {
                throw ConfigurationFailure("\(option): \(path) has more than \(bytesMax) bytes; is it the right file?")
            }
        }
        guard ferror(file) == 0 else { throw ConfigurationFailure("\(option): \(path) cannot be read: \(reason)") }
        if isPrivate { try check(path, option) }
        return bytes
    }

    /// Writes or replaces a file, whole or not at all. Missing folders are made for the owner alone.
    package static func write(_ bytes: [UInt8], to path: String) throws(CommandFailure) {
        // If a folder cannot be made, writing the file below reports the error.
        for slash in path.indices where path[slash] == "/" { mkdir(String(path[..<slash]), 0o700) }
        let draft: String = path + "." + Hex.padded(UInt32.random(in: .min ... .max), digits: 8)
        let file = try DurableFile<CommandFailure>(draft, .new(mode: 0o600)) { failure in
            CommandFailure("\(path) cannot be written: \(failure.reason.lowercased())")
        }
        defer { unlink(draft) }
        try file.write(bytes[...])
        try file.publish(as: path)
    }

    private static var reason: String { String(cString: strerror(errno)).lowercased() }

    /// Throws if other users can read the file. A file of root may also be readable by a group, because that is how
    /// secrets are mounted for a service.
    package static func check(_ path: String, _ option: String) throws(ConfigurationFailure) {
        let attributes: [FileAttributeKey: Any]
        do {
            // Mounted secrets are symbolic links.
            let file = URL(fileURLWithPath: path).resolvingSymlinksInPath().path
            attributes = try FileManager.default.attributesOfItem(atPath: file)
        } catch {
            throw ConfigurationFailure("\(option): \(path) cannot be read: \(error.localizedDescription)")
        }
        let mode = (attributes[.posixPermissions] as? NSNumber)?.intValue ?? 0o777
        let isMounted = (attributes[.ownerAccountID] as? NSNumber)?.intValue == 0 && geteuid() != 0
        guard mode & (isMounted ? 0o037 : 0o077) == 0 else {
            throw ConfigurationFailure("\(option): other users can read \(path); run: chmod 600 \(path)")
        }
    }
}
