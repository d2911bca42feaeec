/// Users deploy (*release*) their tables and views from a file of SQL or from a project folder, again after each edit.
/// The catalog remembers which relations came from which file or project, so that the next deployment can drop those
/// that were removed from it. This type is the name under which they are remembered, and its encoding as one stored
/// text. It names a file, a project, or a developer's private *copy* of a project in a separate SQL schema.
package struct PipelineName: Sendable {
    package let name: String
    /// A hash of the path of the client's folder, which tells apart files or projects that have the same name. It is
    /// nil for a developer's copy, and if the client sent no folder.
    package let folder: String?

    private static let projectMark: String = "project "
    private static let copyMark: String = "copy in schema "

    package init(_ name: String, folder: String? = nil) { (self.name, self.folder) = (name, folder) }

    package init(project: String, folder: String?) { self.init(Self.projectMark + project, folder: folder) }

    package init(copyIn schema: String) { self.init(Self.copyMark + schema) }

    /// Whether this names a developer's copy. A copy never has a folder, so a name with a folder belongs to a file that
    /// happens to begin with the same words.
    package var isCopy: Bool { name.hasPrefix(Self.copyMark) && folder == nil }

    package init(stored: String) {
        let parts: [Substring] = stored.split(separator: "\n", maxSplits: 1)
        self.init(parts.first.map(String.init) ?? stored, folder: parts.dropFirst().first.map(String.init))
    }

    /// The name in the form that ``Release/File/name`` stores.
    package var stored: String { folder.map { "\(name)\n\($0)" } ?? name }

    /// Whether this names a project. A name with a dot is taken for a file, such as `project plan.sql`.
    package var isProject: Bool { name.hasPrefix(Self.projectMark) && !name.contains(".") }
}
