internal import Commands
internal import Coordination
internal import Foundation
internal import Glibc
internal import Logging

/// An operator needs a way into a node that demands log-ins, even if no user exists yet or all passwords are lost. That
/// way is the token of the built-in user `admin`, which is kept in a file. This type creates the file, and checks a
/// client's token against it. The file is read for each log-in, so whoever can write the file can always get in.
struct AdminToken: Sendable {
    private static let bytesMin: Int = 16

    private let path: String
    /// Whether the node creates the file itself, because no `--admin-token-file` was given.
    private let isOwn: Bool
    private let logger: Logger
    private let told: Mutexed<String> = Mutexed("")

    init(_ settings: NodeSettings, _ logger: Logger) {
        path = settings.adminTokenFile ?? settings.data + "/admin.token"
        (isOwn, self.logger) = (settings.adminTokenFile == nil, logger)
    }

    var exists: Bool { access(path, F_OK) == 0 }

    /// Creates the node's own token file with a new token, unless the file exists.
    func provide() {
        guard isOwn, !exists else { return }
        let descriptor: Int32 = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { return tell("\(path) cannot be made: \(String(cString: strerror(errno)))") }
        defer { close(descriptor) }
        let line: [UInt8] = Array((Token.make() + "\n").utf8)
        guard write(descriptor, line, line.count) == line.count, fsync(descriptor) == 0 else {
            tell("\(path) cannot be written: \(String(cString: strerror(errno)))")
            unlink(path)
            return
        }
        logger.notice("clients must log in; the token of the user admin is in a file", metadata: ["file": "\(path)"])
    }

    /// Whether `secret` is the token. Hashes are compared, so the time that this takes reveals nothing about the token.
    func accepts(_ secret: String) -> Bool { hash == Token.hash(of: secret) }

    /// The hash of the token. It is nil if the file is missing or has no valid token.
    var hash: String? {
        provide()
        do throws(ConfigurationFailure) {
            return Token.hash(of: try Self.read(path))
        } catch {
            tell(error.description)
            return nil
        }
    }

    static func read(_ path: String) throws(ConfigurationFailure) -> String {
        try PrivateFile.check(path, "admin-token-file")
        let token: String = String(decoding: FileManager.default.contents(atPath: path) ?? Data(), as: UTF8.self)
            .trimmingCharacters(in: .whitespacesAndNewlines)
        guard token.utf8.count >= bytesMin, token.utf8.allSatisfy({ (0x21...0x7E).contains($0) }) else {
            throw ConfigurationFailure(
                "admin-token-file: \(path) must have one word of at least \(bytesMin) characters; `dataprism init` makes one"
            )
        }
        return token
    }

    private func tell(_ problem: String) {
        guard told.with({ exchange(&$0, with: problem) }) != problem else { return }
        logger.error("the user admin cannot log in with the node's token", metadata: ["reason": "\(problem)"])
    }
}
