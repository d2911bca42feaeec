internal import Foundation
internal import Glibc

/// The log-in that `dataprism login` has saved for one URL, so that later commands need no credentials. It is a file in
/// the user's configuration directory that nobody else can read.
struct RememberedLogIn {
    /// The path of the file. It is nil if the user has no home directory.
    let path: String?

    init(url: NodeURL, environment: [String: String] = ProcessInfo.processInfo.environment) {
        let folder: String? = [environment["XDG_CONFIG_HOME"], environment["HOME"].map { $0 + "/.config" }]
            .compactMap(\.self).first { $0.hasPrefix("/") }
        let name: String = url.identity.replacingScalars { $0 == "/" ? "%2F" : nil }
        path = folder.map { "\($0)/dataprism/logins/\(name).json" }
    }

    /// Returns the saved log-in, or nil if there is none.
    func read() throws(ConfigurationFailure) -> Credentials? {
        guard let path, FileManager.default.fileExists(atPath: path) else { return nil }
        let bytes: [UInt8] = try PrivateFile.read(path, "login", isPrivate: true)
        do {
            return try JSONDecoder().decode(Credentials.self, from: Data(bytes))
        } catch {
            throw ConfigurationFailure("login: \(path) is damaged; delete it, and log in again")
        }
    }

    func write(_ credentials: Credentials) throws {
        guard let path else {
            throw ConfigurationFailure("login: set HOME or XDG_CONFIG_HOME, so that the log-in can be saved there")
        }
        try PrivateFile.write(Array(try JSONEncoder().encode(credentials)), to: path)
    }

    func forget() throws(CommandFailure) {
        guard let path, unlink(path) != 0, errno != ENOENT else { return }
        throw CommandFailure("\(path) cannot be deleted: \(String(cString: strerror(errno)).lowercased())")
    }
}
