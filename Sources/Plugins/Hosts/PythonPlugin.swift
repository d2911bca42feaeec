internal import CPluginHost
internal import Dataflow
internal import Foundation

/// Loads a Python file in which a user has defined functions for SQL. The code runs in separate Python processes,
/// called *hosts*. This type reads the file and the modules beside it, starts the first host, and asks it which
/// functions (*items*) the file defines. ``PluginLibrary`` then registers those. The files are read only once, so hosts
/// that start later run the same code.
enum PythonPlugin {
    /// An item of the plug-in, as `_host/serving.py` describes it.
    struct Item: Decodable {
        struct Field: Decodable {
            var name: String?
            var type: String
            var takesNull: Bool
        }

        var kind: String
        var name: String
        var version: Int
        var timeout: Double?
        var help: String
        var arguments: [Field]
        var results: [Field]
        var digest: Int
        var adds: Bool
        var removes: Bool
    }

    struct Module: Encodable, Equatable {
        var path: String
        var text: String
    }

    /// The Python modules that make up a host, which are built into the binary. The first module starts the others.
    private static let host: [Module] = {
        var all: [Module] = []
        while case let file:DPPythonFile = dp_python_files()[all.count], file.path != nil {
            all.append(Module(path: String(cString: file.path), text: String(cString: file.text)))
        }
        return all
    }()

    /// The timeout of a recorded function, in seconds. It is long because the function may load a model at its first
    /// call.
    private static let recordedTimeout: Double = 120

    private static func name(of path: String) -> String {
        path.replacing("/__init__.py", with: ".py").dropLast(3).split(separator: "/").joined(separator: ".")
    }

    /// The modules and packages of a folder, by their names.
    static func modules(in folder: String, below: String = "") throws -> [String: Module] {
        var found: [String: Module] = [:]
        for entry in try FileManager.default.contentsOfDirectory(atPath: "\(folder)/\(below)") where entry.first != "."
        {
            let path: String = "\(folder)/\(below)\(entry)"
            if entry.hasSuffix(".py") {
                let text: String = String(decoding: try Data(contentsOf: URL(filePath: path)), as: UTF8.self)
                found[name(of: below + entry)] = Module(path: path, text: text)
            } else if FileManager.default.fileExists(atPath: path + "/__init__.py") {
                found.merge(try modules(in: folder, below: below + entry + "/")) { $1 }
            }
        }
        return found
    }

    static func items(of file: String, _ settings: HostSettings) throws(PluginFailure) -> [PluginItem] {
        let url: URL = URL(filePath: file)
        let plugin: String = name(of: url.lastPathComponent)
        var files: [String: Module]
        do { files = try modules(in: url.deletingLastPathComponent().path) } catch {
            throw PluginFailure("its folder cannot be read: \(error.localizedDescription)")
        }
        // The folder may hold other scripts, which must not be run.
        guard files[plugin]?.text.contains("dataprism") == true else { return [] }
        files["__plugin__"] = files[plugin]
        let own: [String: Module] = Dictionary(uniqueKeysWithValues: host.map { (name(of: $0.path), $0) })
        let inside: String = settings.python + "/bin/python"
        let python: String = access(inside, F_OK) == 0 ? inside : settings.python
        let pool: HostPool = HostPool(
            greeting: HostMessage(note: ["host": own, "files": files]), bytesMax: settings.bytesMax
        ) { [python, "-u", "-X", "dataprism=" + plugin, "-c", host[0].text] }
        let hello: HostPool.Hello?
        do { hello = try pool.hello() } catch {
            throw PluginFailure("\(error). --python names the interpreter, or a virtual environment")
        }
        if let error: String = hello?.error { throw PluginFailure(error) }
        var items: [PluginItem] = []
        for (number, listed) in (hello?.items ?? []).enumerated() {
            func fields(_ all: [Item.Field]) throws(PluginFailure) -> [PluginSignature.Field] {
                try all.map { own throws(PluginFailure) in try .init(own.name, type: own.type, takesNull: own.takesNull)
                }
            }
            let kind: PluginSignature.Kind = .init(rawValue: listed.kind) ?? .scalar
            let signature: PluginSignature = PluginSignature(
                kind: kind, name: listed.name, version: listed.version, arguments: try fields(listed.arguments),
                results: try fields(listed.results), plugin: String(plugin.prefix { $0 != "." }), help: listed.help)
            items.append(
                PluginItem(
                    pointer: nil, signature: signature, pool: pool, number: number, adds: listed.adds,
                    removes: listed.removes, digest: listed.digest,
                    timeout: listed.timeout ?? max(settings.timeout, kind == .recorded ? recordedTimeout : 0)))
        }
        return items
    }
}
