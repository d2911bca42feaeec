package import Actors
internal import Dataflow
internal import Glibc

/// Reads the secrets that statements refer to, such as passwords and keys. A statement must not contain a secret, so it
/// names a file or an environment variable, and each node reads the secret from there.
package struct Secrets: Sendable {
    private let folders: FileFolders

    /// The size limit of a secret's file.
    private static let bytesMax = 65_536

    /// Makes a reader that opens files only where `folders` lets sources read.
    package init(folders: FileFolders) { self.folders = folders }

    var own: ProtectedLocations? { folders.own }

    /// The secret that `file:PATH` or `env:NAME` names, without line ends behind it.
    package func value(_ reference: String) throws(ConnectorError) -> String {
        if reference.hasPrefix("env:") {
            let name = String(reference.dropFirst(4))
            guard name.hasPrefix(OptionType.secretVariablePrefix) else {
                throw ConnectorError(
                    "cannot use \(reference): names of secrets begin with \(OptionType.secretVariablePrefix)")
            }
            guard own?.variables.contains(name) != true else {
                throw ConnectorError(
                    "cannot use \(reference): the node logs in to its own log with it. Give connectors a log-in of their own",
                    isFinal: true)
            }
            guard let value = getenv(name) else {
                throw ConnectorError("the node's environment has no variable \(name)")
            }
            return String(cString: value)
        }
        guard reference.hasPrefix("file:") else {
            throw ConnectorError("a secret is named as file:PATH or env:\(OptionType.secretVariablePrefix)NAME")
        }
        var folders: FileFolders = folders
        folders.opensSecrets = true
        return try Self.text(of: String(reference.dropFirst(5)), in: folders)
    }

    /// The text that `file:PATH` names for an option that is no secret, such as a schema. Errors may quote it, so it
    /// cannot be the file of a secret.
    func publicText(_ reference: String) throws(ConnectorError) -> String {
        try Self.text(of: String(reference.dropFirst(5)), in: folders)
    }

    private static func text(of path: String, in folders: FileFolders) throws(ConnectorError) -> String {
        let descriptor = try folders.open(path)
        defer { close(descriptor) }
        var bytes = [UInt8](repeating: 0, count: Self.bytesMax + 1)
        let count = read(descriptor, &bytes, bytes.count)
        guard count >= 0 else { throw ConnectorError("cannot read \"\(path)\": \(String(cString: strerror(errno)))") }
        guard count <= Self.bytesMax, let text = String(validating: bytes.prefix(count), as: UTF8.self) else {
            throw ConnectorError(
                "\"\(path)\" cannot be a secret: it has more than \(Self.bytesMax) bytes, or is not text")
        }
        return String(text[..<(text.lastIndex { !$0.isNewline }.map { text.index(after: $0) } ?? text.startIndex)])
    }
}
