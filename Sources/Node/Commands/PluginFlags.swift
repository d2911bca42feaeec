internal import ArgumentParser
internal import Dataflow
internal import Foundation
internal import Plugins

/// The flag of all commands that run or compile a pipeline. It is the only way in which code gets into a node.
struct PluginFlags: ParsableArguments {
    @Option(help: ArgumentHelp("A folder of plug-ins (*.so), or one such file; may be repeated.", valueName: "dir"))
    var plugins: [String] = []

    /// For commands without a node's settings. Returns the paths.
    @discardableResult
    func load(with projects: [Project?] = []) throws(ConfigurationFailure) -> [String] {
        let listed: String = ProcessInfo.processInfo.environment["DATAPRISM_PLUGINS"] ?? ""
        let all: [String] = projects.reduce(
            plugins.isEmpty ? listed.split(separator: ":").map(String.init) : plugins, Self.paths)
        try Self.load(all)
        return all
    }

    static func load(_ paths: [String]) throws(ConfigurationFailure) {
        try ConfigurationFailure.of("plugins: ") { try PluginLibrary.load(paths) }
    }

    /// The paths, and a project's folder of plug-ins.
    static func paths(_ paths: [String], with project: Project?) -> [String] {
        func real(_ path: String) -> String { URL(fileURLWithPath: path).resolvingSymlinksInPath().path }
        guard let own: String = project?.pluginFolder, !paths.map(real).contains(real(own)) else { return paths }
        return paths + [own]
    }

    /// The names of the plug-ins.
    static var loaded: [String] { Set(PluginRegistry.all.map(\.signature.plugin)).sorted() }
}
