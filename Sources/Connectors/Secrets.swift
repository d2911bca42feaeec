package import Actors
internal import Dataflow
internal import Glibc

/// What statements may use and not hold: a password, a key. They name a file or a variable of the environment, and each node looks there.
package struct Secrets: Sendable {
    private let folders: FileFolders

    /// Longer files are refused.
    private static let bytesMax = 65_536

    /// - Parameter folders: what sources may read files of.
    package init(folders: FileFolders) { self.folders = folders }

    /// The secret that `file:PATH` or `env:NAME` names, without line ends behind it.
    package func value(_ reference: String) throws(ConnectorError) -> String {
        if reference.hasPrefix("env:") {
            let name = String(reference.dropFirst(4))
            guard name.hasPrefix(OptionType.secretVariablePrefix) else {
                throw ConnectorError(
                    "cannot use \(reference): names of secrets begin with \(OptionType.secretVariablePrefix)")
            }
            guard let value = getenv(name) else {
                throw ConnectorError("the node's environment has no variable \(name)")
            }
            return String(cString: value)
        }
        guard reference.hasPrefix("file:") else {
            throw ConnectorError("a secret is named as file:PATH or env:\(OptionType.secretVariablePrefix)NAME")
        }
        let path = String(reference.dropFirst(5))
        let descriptor = try folders.open(path)
        defer { close(descriptor) }
        var bytes = [UInt8](repeating: 0, count: Self.bytesMax + 1)
        let count = read(descriptor, &bytes, bytes.count)
        guard count >= 0 else { throw ConnectorError("cannot read \"\(path)\": \(String(cString: strerror(errno)))") }
        guard count <= Self.bytesMax, let text = String(validating: bytes.prefix(count), as: UTF8.self) else {
            throw ConnectorError("\"\(path)\" is no secret: it has more than \(Self.bytesMax) bytes, or is no text")
        }
        return String(text[..<(text.lastIndex { !$0.isNewline }.map { text.index(after: $0) } ?? text.startIndex)])
    }
}
