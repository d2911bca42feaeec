internal import Foundation
internal import Yams

/// A project: a folder with a `project.yaml`, which holds a pipeline's SQL files, seeds (CSV reference data), tests and
/// plug-ins. This type reads the settings and finds the files. docs/projects.md describes the layout.
package struct Project: Sendable {
    package struct Environment: Sendable {
        var url: String?
        package var variables: [String: String] = [:]
    }

    /// The project's files by kind. Each list is sorted, and its paths are as the user would type them. `standIns` are
    /// the SQL files in `tests`, which replace relations during tests.
    package struct Files {
        package var sql: [String] = []
        package var seeds: [String] = []
        package var standIns: [String] = []
        package var plugins: [String] = []
    }

    package static let fileName: String = "project.yaml"
    private static let bytesMax: Int = 256 << 10

    let folder: String
    package private(set) var name: String = ""
    /// The types of columns that are not to be inferred, by seed.
    package private(set) var seedTypes: [String: [String: String]] = [:]
    private var variables: [String: String] = [:]
    private var environments: [String: Environment] = [:]
    private var ignored: [String] = []
    package private(set) var hasAllGrants: Bool = false
    /// The ids of the harmful effects, such as dropping a column, that the project accepts when its SQL is deployed.
    package private(set) var accepted: [String] = []

    package func path(_ inner: String) -> String {
        folder == "." ? inner : (folder as NSString).appendingPathComponent(inner)
    }

    package static func isFolder(_ path: String) -> Bool {
        access(path + "/.", F_OK) == 0 && !path.isEmpty
    }

    static func isName(_ name: String) -> Bool {
        (1...63).contains(name.utf8.count) && name.allSatisfy { $0.isLetter || $0.isNumber || "_-".contains($0) }
    }

    /// This folder, or the nearest one above it that is a project.
    package static func folder(around start: String) -> String? {
        var folder: String = start
        for _ in URL(fileURLWithPath: start.isEmpty ? "." : start).standardizedFileURL.pathComponents {
            if folder.isEmpty { folder = "." }
            if access("\(folder)/\(fileName)", F_OK) == 0 { return folder }
            let isRelative: Bool = [".", ".."].contains((folder as NSString).lastPathComponent)
            folder = folder == "." ? ".." : isRelative ? folder + "/.." : (folder as NSString).deletingLastPathComponent
        }
        return nil
    }

    // MARK: Settings

    package init(folder: String) throws(ConfigurationFailure) {
        self.folder = folder
        let file: String = path(Self.fileName)
        guard access(file, F_OK) == 0 else {
            throw ConfigurationFailure(
                "\(folder) is a folder without a \(Self.fileName); to make it a project, write one with the line \"name: NAME\""
            )
        }
        let text: String = try ConfigurationFailure.of { try TextFile.read(file) }
        guard text.utf8.count <= Self.bytesMax else {
            throw ConfigurationFailure("\(file) has \(text.utf8.count) bytes; the limit is \(Self.bytesMax)")
        }
        let top: Yams.Node? = try ConfigurationFailure.of("\(file):") { try Yams.compose(yaml: text, .basic) }
        // Projects for 0.6.0 have `consent`. It has no effect, because every harmful effect needs consent.
        let settings: [String: Yams.Node] = try fields(
            top, ["name", "variables", "environments", "seeds", "ignore", "consent", "accept", "all_grants"])
        name = settings["name"]?.scalar?.string ?? ""
        guard Self.isName(name) else {
            throw failure(
                settings["name"], "it needs a name of up to 63 letters, digits, - and _, such as \"name: shop\"")
        }
        variables = try texts(settings["variables"])
        for (name, node) in try fields(settings["environments"]) {
            let own: [String: Yams.Node] = try fields(node, ["url", "variables"])
            environments[name] = Environment(url: try own["url"].map(self.text), variables: try texts(own["variables"]))
        }
        for (name, node) in try fields(settings["seeds"]) { seedTypes[name] = try texts(node) }
        ignored = try list(settings["ignore"])
        accepted = try list(settings["accept"])
        hasAllGrants = try flag(settings["all_grants"])
    }

    private func list(_ node: Yams.Node?) throws(ConfigurationFailure) -> [String] {
        guard let node else { return [] }
        return try (node.sequence.map(Array.init) ?? [node]).map(text).filter { !$0.isEmpty }
    }

    private func flag(_ node: Yams.Node?) throws(ConfigurationFailure) -> Bool {
        guard let value = Bool(try node.map(text) ?? "false") else {
            throw failure(node, "true or false is expected here")
        }
        return value
    }

    private func failure(_ node: Yams.Node?, _ message: String) -> ConfigurationFailure {
        ConfigurationFailure("\(path(Self.fileName)):\(node?.mark?.line ?? 1): \(message)")
    }

    private func fields(_ node: Yams.Node?, _ known: [String]? = nil) throws(ConfigurationFailure) -> [String: Yams
        .Node]
    {
        guard let node, node.scalar?.string != "" else { return [:] }
        guard let mapping: Yams.Node.Mapping = node.mapping else {
            throw failure(node, "lines of the form \"key: value\" are expected here")
        }
        var found: [String: Yams.Node] = [:]
        for (key, value) in mapping {
            let name: String = try text(key)
            guard name != "<<" else { throw failure(key, "<< is not supported; put shared values under variables") }
            if let known, !known.contains(name) {
                throw failure(key, "unknown key \"\(name)\"; the keys here are \(known.joined(separator: ", "))")
            }
            found[name] = value
        }
        return found
    }

    /// Returns a value exactly as it is written, so that YAML does not turn `007` or `no` into something else.
    private func text(_ node: Yams.Node) throws(ConfigurationFailure) -> String {
        guard let text: String = node.scalar?.string, !text.contains(where: \.isNewline) else {
            throw failure(node, "a single value on one line is expected here")
        }
        return text
    }

    private func texts(_ node: Yams.Node?) throws(ConfigurationFailure) -> [String: String] {
        var found: [String: String] = [:]
        for (name, value) in try fields(node) { found[name] = try text(value) }
        return found
    }

    /// Returns the environment with this name. The project's variables fill in those that it does not set.
    package func environment(_ name: String?) throws(ConfigurationFailure) -> Environment {
        guard let name else { return Environment(variables: variables) }
        guard var chosen: Environment = environments[name] else {
            let others: String =
                environments.isEmpty ? "" : ", only " + environments.keys.sorted().joined(separator: ", ")
            throw ConfigurationFailure("env: \(path(Self.fileName)) has no environment \"\(name)\"\(others)")
        }
        chosen.variables.merge(variables) { own, _ in own }
        return chosen
    }

    // MARK: Files

    package var pluginFolder: String? { Self.isFolder(path("plugins")) ? path("plugins") : nil }

    /// Finds the project's files. A folder that cannot be read is an error, because deploying the project without it
    /// would drop the relations that are defined in it.
    package func files() throws(ConfigurationFailure) -> Files {
        var (all, open, seen): ([String], [String], Set<String>) = ([], [""], [])
        while let inner: String = open.popLast() {
            let place: String = inner.isEmpty ? folder : path(inner)
            guard seen.insert(URL(fileURLWithPath: place).resolvingSymlinksInPath().path).inserted else { continue }
            let names: [String]
            do { names = try FileManager.default.contentsOfDirectory(atPath: place) } catch {
                throw ConfigurationFailure("\(place): cannot be read: \(error.localizedDescription)")
            }
            // A subfolder that is another project, or a virtual environment of Python, is skipped.
            if !inner.isEmpty, names.contains(Self.fileName) || names.contains("pyvenv.cfg") { continue }
            for name in names.sorted() where !name.hasPrefix(".") && !["node_modules", "__pycache__"].contains(name) {
                let own: String = inner + name
                guard !(ignored + ["data"]).contains(where: { fnmatch($0, own, 0) == 0 || $0 == own + "/" }) else {
                    continue
                }
                if Self.isFolder(path(own)) { open.append(own + "/") } else { all.append(own) }
            }
        }
        var files: Files = Files()
        for file in all.sorted() {
            switch (file.prefix { $0 != "/" }, (file as NSString).pathExtension.lowercased()) {
            case ("plugins", _): files.plugins.append(path(file))
            case ("seeds", "csv"), ("seeds", "tsv"): files.seeds.append(path(file))
            case ("tests", "sql"): files.standIns.append(path(file))
            case (_, "sql"): files.sql.append(path(file))
            default: break
            }
        }
        return files
    }
}
