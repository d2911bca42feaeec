internal import ArgumentParser
internal import Commands
internal import Dataflow
internal import Foundation
internal import Plugins

/// Users add their own code to a pipeline as plug-ins: Python files or shared libraries. These flags say where the
/// plug-ins are, and set the limits of the processes that run them. This type also loads the plug-ins. All commands
/// that run or compile a pipeline have the flags. Plug-ins are the only way in which users' code gets into a node.
struct PluginFlags: ParsableArguments {
    @Option(
        help: ArgumentHelp("A folder of plug-ins (*.py, *.so), or one such file; may be repeated.", valueName: "dir"))
    var plugins: [String] = []

    @Option(
        help: ArgumentHelp(
            "The virtual environment or the interpreter for plug-ins. Default: python3.", valueName: "path"))
    var python: String?

    @Option(help: ArgumentHelp("How long a Python function may take for one row. Default: 5.", valueName: "seconds"))
    var pythonTimeout: Int?

    @Option(help: ArgumentHelp("The memory of each process of a plug-in. Default: 2GB.", valueName: "size"))
    var pluginMemory: String?

    /// The given settings of the plug-ins' processes, by name.
    var given: [String: String] {
        ["python": python, "python-timeout": pythonTimeout.map(String.init), "plugin-memory": pluginMemory]
            .compactMapValues { $0 }
    }

    /// Returns the arguments that pass these flags on to another process.
    func arguments(loading paths: [String]) -> [String] {
        paths.flatMap { ["--plugins", $0] } + given.flatMap { ["--\($0)", $1] }
    }

    /// Loads the plug-ins for a command that has no ``NodeSettings``, and returns their paths.
    @discardableResult
    func load(with projects: [Project?] = []) throws(ConfigurationFailure) -> [String] {
        let listed: String = ProcessInfo.processInfo.environment["DATAPRISM_PLUGINS"] ?? ""
        let all: [String] = projects.reduce(
            plugins.isEmpty ? listed.split(separator: ":").map(String.init) : plugins, Self.paths)
        try Self.load(
            all, try HostSettings { given[$0] ?? ProcessInfo.processInfo.environment[SettingSources.variable($0)] })
        return all
    }

    static func load(_ paths: [String], _ hosts: HostSettings) throws(ConfigurationFailure) {
        try ConfigurationFailure.of("plugins: ") { try PluginLibrary.load(paths, hosts) }
    }

    /// Returns `paths` plus the project's folder of plug-ins.
    static func paths(_ paths: [String], with project: Project?) -> [String] {
        func real(_ path: String) -> String { URL(fileURLWithPath: path).resolvingSymlinksInPath().path }
        guard let own: String = project?.pluginFolder, !paths.map(real).contains(real(own)) else { return paths }
        return paths + [own]
    }

    /// The names of the plug-ins.
    static var loaded: [String] { Set(PluginRegistry.all.map(\.signature.plugin)).sorted() }
}

extension HostSettings {
    init(_ setting: (_ name: String) -> String?) throws(ConfigurationFailure) {
        self.init()
        python = setting("python") ?? python
        if let size: String = setting("plugin-memory") { bytesMax = try MemoryLimit.bytes(size, for: "plugin-memory") }
        guard let text: String = setting("python-timeout") else { return }
        guard let seconds: Int = Int(text), seconds > 0 else {
            throw ConfigurationFailure("python-timeout: \"\(text)\" is not a number of seconds above 0")
        }
        timeout = Double(seconds)
    }
}
