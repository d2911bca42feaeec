internal import Actors
internal import CPlugin
internal import Dataflow
internal import Foundation
internal import Synchronization

/// Why plug-ins cannot be loaded.
package struct PluginFailure: Error, CustomStringConvertible {
    package let description: String

    init(_ description: String) { self.description = description }
}

/// Users extend Dataprism with *plug-ins*: shared libraries or Python files that provide functions, sources and sinks
/// (their *items*). When a node starts, this type finds the plug-ins at the configured paths, loads them, checks the
/// names and signatures of their items, and registers the items so that SQL can use them. `dev --watch` also reloads
/// Python files through it. Shared libraries are never unloaded.
package enum PluginLibrary {
    private static let entryPoint: String = "dataprism_plugin"
    private static let fieldsMax: Int32 = 1_600

    private static let loadedDigests: Mutex<[String: Int]> = Mutex([:])

    /// A digest of the code of each Python item, by the item's key.
    package static var digests: [String: Int] { loadedDigests.withLock { $0 } }

    /// Loads plug-ins, and adds their items to the ``PluginRegistry``. A path is a file that ends with `.so` or `.py`,
    /// or a folder of such files.
    package static func load(_ paths: [String], _ settings: HostSettings) throws(PluginFailure) {
        var known: [PluginSignature] = []
        for path in paths {
            let files: [String] = try files(at: path)
            // One plug-in for each path is enough, because the other files may be libraries that the plug-in needs.
            var found: Bool = files.allSatisfy { $0.hasSuffix(".py") && $0 != path && $0 != "./" + path }
            for file in files {
                let entries: [PluginRegistry.Entry]? = try entries(of: file, settings, beside: &known)
                entries?.forEach(PluginRegistry.add)
                found = found || entries != nil
            }
            guard found else {
                let lack: String = path.hasSuffix(".py") ? "has a decorator of dataprism" : "exports \(entryPoint)"
                throw PluginFailure("\(path) has no plug-in: nothing there \(lack)")
            }
        }
    }

    /// The names and texts of the Python files at these paths, or why they cannot be read.
    package static func pythonTexts(_ paths: [String]) -> [String] {
        do {
            let files: [String] = try paths.flatMap(files).filter { $0.hasSuffix(".py") }
            let folders: Set<String> = Set(files.map { URL(filePath: $0).deletingLastPathComponent().path })
            return try folders.flatMap { try PythonPlugin.modules(in: $0).values.map { $0.path + $0.text } }.sorted()
        } catch {
            return ["\(error)"]
        }
    }

    /// Loads the Python files again, all or none. Returns the keys of their items. Running views keep the code that
    /// they have.
    package static func reload(_ paths: [String], _ settings: HostSettings) async throws -> Set<String> {
        let all: [PluginRegistry.Entry] = try await DedicatedThread().run { () throws(ConnectorError) in
            var known: [PluginSignature] = []
            do {
                return try paths.flatMap(files).filter { $0.hasSuffix(".py") }.flatMap {
                    try entries(of: $0, settings, beside: &known) ?? []
                }
            } catch {
                throw ConnectorError("\(error)")
            }
        }
        all.forEach(PluginRegistry.add)
        return Set(all.map(\.signature.key))
    }

    private static func files(at path: String) throws(PluginFailure) -> [String] {
        var isFolder: ObjCBool = false
        guard FileManager.default.fileExists(atPath: path, isDirectory: &isFolder) else {
            throw PluginFailure("\(path) does not exist")
        }
        // Without a slash, the system would search its own folders.
        guard isFolder.boolValue else { return [path.hasPrefix("/") ? path : "./" + path] }
        do {
            return try FileManager.default.contentsOfDirectory(atPath: path)
                .filter {
                    $0.hasSuffix(".so")
                        || $0.hasSuffix(".py") && !["_", "test_", "conftest."].contains(where: $0.hasPrefix)
                }
                .filter { !$0.hasPrefix(".") }.sorted().map { "\(path)/\($0)" }
        } catch {
            throw PluginFailure("\(path) cannot be read: \(error.localizedDescription)")
        }
    }

    private static func open(_ file: String) throws(PluginFailure) -> UnsafeMutableRawPointer {
        if let library: UnsafeMutableRawPointer = dlopen(file, RTLD_NOW | RTLD_LOCAL) { return library }
        let reason: String = dlerror().map { String(cString: $0) } ?? "no reason"
        let lacksSwift: Bool = reason.hasPrefix("libswift") || reason.hasPrefix("libFoundation")
        throw PluginFailure(
            "\(file) cannot be loaded: \(reason.replacing(file + ": ", with: ""))"
                + (lacksSwift ? ". Link Swift's runtime into it, as the package of `dataprism new plugin` does" : ""))
    }

    /// Returns the items of a file that are not in `known` yet, or nil if the file is not a plug-in.
    private static func entries(of file: String, _ settings: HostSettings, beside known: inout [PluginSignature])
        throws(PluginFailure) -> [PluginRegistry.Entry]?
    {
        let all: [PluginItem]
        if file.hasSuffix(".py") {
            do { all = try PythonPlugin.items(of: file, settings) } catch { throw PluginFailure("\(file): \(error)") }
        } else {
            all = try items(ofLibrary: file, pool: LibraryHost.pool(for: file, settings))
        }
        var (own, entries): (Set<String>, [PluginRegistry.Entry]) = ([], [])
        for item in all {
            do throws(PluginFailure) {
                guard own.insert(item.signature.kind.rawValue + item.signature.title).inserted else {
                    throw PluginFailure("it is listed twice")
                }
                guard try isNew(item.signature, beside: known) else { continue }
                entries.append(PluginRegistry.Entry(item.signature, body: try body(of: item)))
                known.append(item.signature)
                loadedDigests.withLock { $0[item.signature.key] = item.digest }
            } catch {
                throw PluginFailure("\(file): \(item.signature.name): \(error)")
            }
        }
        return all.isEmpty ? nil : entries
    }

    static func items(ofLibrary file: String, pool: HostPool?) throws(PluginFailure) -> [PluginItem] {
        typealias Entry = @convention(c) () -> UnsafePointer<DataprismPlugin>?
        guard let symbol: UnsafeMutableRawPointer = dlsym(try open(file), entryPoint) else { return [] }
        guard let pointer: UnsafePointer<DataprismPlugin> = unsafeBitCast(symbol, to: Entry.self)() else {
            throw PluginFailure("\(file): \(entryPoint) returns NULL")
        }
        let version: Int32 = pointer.pointee.interface_version
        guard (1...DATAPRISM_PLUGIN_INTERFACE).contains(version) else {
            throw PluginFailure(
                "\(file) is built for version \(version) of the interface, and this release knows up to \(DATAPRISM_PLUGIN_INTERFACE)"
            )
        }
        let plugin: DataprismPlugin = pointer.pointee
        guard plugin.item_count > 0, let items: UnsafePointer<DataprismItem> = plugin.items else {
            throw PluginFailure("\(file) lists no items")
        }
        var found: [PluginItem] = []
        for place in 0..<Int(plugin.item_count) {
            do throws(PluginFailure) {
                found.append(
                    PluginItem(
                        pointer: items + place,
                        signature: try signature(of: items[place], in: text(plugin.name) ?? file),
                        pool: pool, number: place, adds: items[place].add != nil, removes: items[place].remove != nil))
            } catch {
                throw PluginFailure("\(file): \(text(items[place].name) ?? "item \(place + 1)"): \(error)")
            }
        }
        return found
    }

    private static func isNew(_ new: PluginSignature, beside known: [PluginSignature]) throws(PluginFailure) -> Bool {
        guard (1...50).contains(new.name.count), new.name.first?.isNumber == false,
            new.name.allSatisfy({ $0.isASCII && ($0.isLowercase || $0.isNumber || $0 == "_") })
        else {
            throw PluginFailure("a name has up to 50 lower-case letters, digits and underscores, and no digit first")
        }
        for other in known where other.name == new.name {
            guard other.kind == new.kind || Set([other.kind, new.kind]) == [.source, .sink] else {
                throw PluginFailure("plug-in \"\(other.plugin)\" has an item of another kind with this name")
            }
            guard other.title == new.title, other.kind == new.kind else { continue }
            // Two builds of one plug-in have most of their items in common.
            if other.plugin == new.plugin, other.arguments == new.arguments, other.results == new.results {
                return false
            }
            throw PluginFailure(
                "plug-in \"\(other.plugin)\" has another \(new.title); raise the version, or rename one")
        }
        return true
    }

    private static func body(of item: PluginItem) throws(PluginFailure) -> any Sendable {
        let signature: PluginSignature = item.signature
        if [.scalar, .table, .aggregate].contains(signature.kind) {
            let givesOne: Bool = signature.kind != .table
            if let pointer = item.pointer, pointer.pointee.compute == nil { throw PluginFailure("it has no compute") }
            guard givesOne ? signature.results.count == 1 : !signature.results.isEmpty else {
                throw PluginFailure(
                    "it has \(signature.results.count) results, and needs \(givesOne ? "one" : "at least one")")
            }
        }
        switch signature.kind {
        case .scalar: return item.scalar
        case .table: return item.table
        case .aggregate:
            guard !signature.arguments.isEmpty else { throw PluginFailure("an aggregate needs an argument") }
            return LoadedAggregate(item)
        case .recorded: return RecordedCode(routine: PluginRoutine(item))
        case .processor: return try PluginProcessor(item)
        case .source, .sink:
            guard let pointer = item.pointer else { throw PluginFailure("only a library can be a connector") }
            return try PluginTransport(pointer, signature)
        }
    }

    // MARK: Signatures

    private static func text(_ pointer: UnsafePointer<CChar>?) -> String? { pointer.map { String(cString: $0) } }

    private static func signature(of item: DataprismItem, in plugin: String) throws(PluginFailure) -> PluginSignature {
        let kinds: [Int: PluginSignature.Kind] = [
            DATAPRISM_SCALAR: .scalar, DATAPRISM_TABLE: .table, DATAPRISM_AGGREGATE: .aggregate,
            DATAPRISM_PROCESSOR: .processor, DATAPRISM_SOURCE: .source, DATAPRISM_SINK: .sink,
        ]
        guard let kind: PluginSignature.Kind = kinds[Int(item.kind)] else {
            throw PluginFailure("there is no kind \(item.kind)")
        }
        guard item.version >= 1 else { throw PluginFailure("its version is \(item.version), and must be 1 or more") }
        return PluginSignature(
            kind: kind, name: text(item.name) ?? "", version: Int(item.version),
            arguments: try fields(item.arguments, item.argument_count),
            results: try fields(item.results, item.result_count), plugin: plugin, help: text(item.help) ?? "")
    }

    static func fields(_ first: UnsafePointer<DataprismField>?, _ count: Int32) throws(PluginFailure)
        -> [PluginSignature.Field]
    {
        guard (0...fieldsMax).contains(count), count == 0 || first != nil else {
            throw PluginFailure("its list of \(count) arguments or results is missing or too long")
        }
        return try UnsafeBufferPointer(start: first, count: Int(count)).map { field throws(PluginFailure) in
            try PluginSignature.Field(text(field.name), type: text(field.type) ?? "", takesNull: field.takes_null != 0)
        }
    }
}

extension PluginSignature.Field {
    private static let shortNames: [String: DataType] = [
        "timestamptz": .timestamptz, "timestamp": .timestamp, "time": .time, "int": .integer, "bool": .boolean,
    ]

    init(_ name: String?, type written: String, takesNull: Bool) throws(PluginFailure) {
        let base: String = written.hasSuffix("[]") ? String(written.dropLast(2)) : written
        guard let type: DataType = Self.shortNames[base] ?? DataType(name: base), type.element == nil else {
            throw PluginFailure("SQL has no type \"\(written)\"\(name.map { " for \"\($0)\"" } ?? "")")
        }
        self.init(name: name, type: base == written ? type : .array(of: type), takesNull: takesNull)
    }
}
