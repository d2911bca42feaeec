internal import ArgumentParser
internal import Dataflow
internal import Foundation
internal import Plugins

/// The flag of all commands that run or compile a pipeline. It is the only way in which code gets into a node.
struct PluginFlags: ParsableArguments {
    @Option(help: ArgumentHelp("A folder of plug-ins (*.so), or one such file; may be repeated.", valueName: "dir"))
    var plugins: [String] = []

    /// For commands without a node's settings.
    func load() throws(ConfigurationFailure) {
        let listed: String = ProcessInfo.processInfo.environment["DATAPRISM_PLUGINS"] ?? ""
        try Self.load(plugins.isEmpty ? listed.split(separator: ":").map(String.init) : plugins)
    }

    static func load(_ paths: [String]) throws(ConfigurationFailure) {
        try ConfigurationFailure.of("plugins: ") { try PluginLibrary.load(paths) }
    }

    /// The names of the plug-ins.
    static var loaded: [String] { Set(PluginRegistry.all.map(\.signature.plugin)).sorted() }
}
