internal import ArgumentParser
internal import Foundation

/// `dataprism new`, whose subcommands create a project or a plug-in from a template.
struct NewCommand: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "new", abstract: "Creates a project or a plug-in.",
        subcommands: [NewProjectCommand.self, NewPluginCommand.self])

    static func write(_ files: [(path: String, text: String)], to folder: URL) throws(ConfigurationFailure) {
        for (path, text) in files {
            let file: URL = folder.appending(path: path)
            do {
                try FileManager.default.createDirectory(
                    at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
                try Data((text + "\n").utf8).write(to: file)
                if text.hasPrefix("#!") {
                    try FileManager.default.setAttributes([.posixPermissions: 0o755], ofItemAtPath: file.path)
                }
            } catch {
                throw ConfigurationFailure("cannot write \(file.path): \(error.localizedDescription)")
            }
        }
    }
}

/// `dataprism new project`.
struct NewProjectCommand: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "project", abstract: "Makes a project that runs, with tests and a CI job.",
        discussion: """
            Examples:
              dataprism new project shop
              dataprism new project . --empty
            """)

    @Argument(help: ArgumentHelp("The folder. Its name is the project's.", valueName: "name"))
    var name: String

    @Flag(help: "Leave out the example.")
    var empty: Bool = false

    func run() throws {
        let folder: URL = URL(fileURLWithPath: name).standardizedFileURL
        let template: ProjectTemplate = ProjectTemplate(name: folder.lastPathComponent, hasExample: !empty)
        guard Project.isName(template.name) else {
            throw ConfigurationFailure(
                "\"\(template.name)\" is no name for a project; use up to 63 letters, digits, - and _")
        }
        let there: [String] = template.files.map(\.path).filter { access(folder.appending(path: $0).path, F_OK) == 0 }
        // A new repository often has a README.md and a .gitignore already, and these are kept.
        if let other: String = there.first(where: { $0 != "README.md" && $0 != ".gitignore" }) {
            throw ConfigurationFailure("\(name)/\(other) is there already; choose another folder")
        }
        try NewCommand.write(template.files.filter { !there.contains($0.path) }, to: folder)
        print("Made the project \(template.name). Next:\n" + (name == "." ? "" : "  cd \(name)\n") + template.steps)
        if there.contains(".gitignore") { print("Add /data/ to your .gitignore.") }
    }
}

/// `dataprism new plugin`.
struct NewPluginCommand: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "plugin", abstract: "Makes a Swift package with a processor, its tests and a function.",
        discussion: """
            Examples:
              dataprism new plugin alarms
              dataprism new plugin alarms --kit https://git.example.com/dataprism.git
            """)

    @Argument(help: ArgumentHelp("The new folder. Its name is the plug-in's.", valueName: "name"))
    var name: String

    @Option(
        help: ArgumentHelp(
            "The git URL of Dataprism's repository (default: the kit that came with this command).", valueName: "url"))
    var kit: String?

    func run() throws {
        let folder: URL = URL(fileURLWithPath: name)
        let files: FileManager = .default
        let template: PluginTemplate = try PluginTemplate(name: folder.lastPathComponent, kit: try location())
        guard !files.fileExists(atPath: folder.path) else {
            throw ConfigurationFailure("\(name) is there already; choose another name")
        }
        try NewCommand.write(template.files.map { ($0, $1) }, to: folder)
        print("Made \(name). Next:\n  cd \(name)\n" + PluginTemplate.steps.map { "  " + $0 }.joined(separator: "\n"))
    }

    /// Finds the sources of DataprismKit. An installed command has them in its `share` folder. A command that was only
    /// built lies within the checkout.
    private func location() throws(ConfigurationFailure) -> PluginTemplate.Kit {
        if let kit { return .repository(kit) }
        var folder: URL = URL(fileURLWithPath: "/proc/self/exe").resolvingSymlinksInPath()
        func has(_ path: String) -> Bool { FileManager.default.fileExists(atPath: folder.appending(path: path).path) }
        while folder.pathComponents.count > 1 {
            folder.deleteLastPathComponent()
            if has("share/dataprism/kit") { return .folder(folder.appending(path: "share/dataprism/kit").path) }
            guard has("Sources/DataprismKit") else { continue }
            return has(".git") ? .repository("file://" + folder.path) : .folder(folder.path)
        }
        throw ConfigurationFailure(
            "kit: the sources of DataprismKit were not found beside this command; give the git URL of Dataprism with --kit"
        )
    }
}
