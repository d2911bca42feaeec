internal import ArgumentParser
internal import Foundation

/// `dataprism new`.
struct NewCommand: ParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "new", abstract: "Begins a plug-in.", subcommands: [NewPluginCommand.self])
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
        for (path, text) in template.files {
            let file: URL = folder.appending(path: path)
            do {
                try files.createDirectory(at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
                try Data((text + "\n").utf8).write(to: file)
            } catch {
                throw ConfigurationFailure("cannot write \(file.path): \(error.localizedDescription)")
            }
        }
        print("Made \(name). Next:\n  cd \(name)\n" + PluginTemplate.steps.map { "  " + $0 }.joined(separator: "\n"))
    }

    /// An installed command has the kit in its `share` folder. One that was only built lies in the checkout.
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
        throw ConfigurationFailure("kit: there is none beside this command; give the git URL of Dataprism with --kit")
    }
}
