/// The name under which a pipeline file or a project is released. The catalog remembers the relations of each such
/// name, so that the next release can drop those that the file no longer has.
package struct PipelineName: Sendable {
    package let name: String
    /// A hash of the folder from which it was released. nil if the client has not told it.
    package let folder: String?

    private static let projectMark: String = "project "
    private static let copyMark: String = "copy in schema "

    package init(_ name: String, folder: String? = nil) { (self.name, self.folder) = (name, folder) }

    package init(project: String, folder: String?) { self.init(Self.projectMark + project, folder: folder) }

    package init(copyIn schema: String) { self.init(Self.copyMark + schema) }

    package var isCopy: Bool { name.hasPrefix(Self.copyMark) && folder == nil }

    package init(stored: String) {
        let parts: [Substring] = stored.split(separator: "\n", maxSplits: 1)
        self.init(parts.first.map(String.init) ?? stored, folder: parts.dropFirst().first.map(String.init))
    }

    /// The name in the form that ``Release/File/name`` stores.
    package var stored: String { folder.map { "\(name)\n\($0)" } ?? name }

    package var isProject: Bool { name.hasPrefix(Self.projectMark) && !name.contains(".") }
}
