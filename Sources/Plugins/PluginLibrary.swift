internal import CPlugin
internal import Dataflow
internal import Foundation

/// Why plug-ins cannot be loaded.
package struct PluginFailure: Error, CustomStringConvertible {
    package let description: String

    init(_ description: String) { self.description = description }
}

/// Loads the shared libraries that an operator has named. They are never unloaded.
package enum PluginLibrary {
    private static let entryPoint: String = "dataprism_plugin"
    private static let fieldsMax: Int32 = 1_600

    /// Adds their items to the ``PluginRegistry``. A path is a library, or a folder of files that end with `.so`.
    package static func load(_ paths: [String]) throws(PluginFailure) {
        for path in paths {
            let files: [String] = try files(at: path)
            var found: Bool = files.isEmpty
            for file in files { found = try load(file: file) || found }
            // The others may be libraries that these need.
            guard found else { throw PluginFailure("\(path) has no plug-in: nothing there exports \(entryPoint)") }
        }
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
                .filter { $0.hasSuffix(".so") && !$0.hasPrefix(".") }.sorted().map { "\(path)/\($0)" }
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

    /// Returns whether it is a plug-in.
    private static func load(file: String) throws(PluginFailure) -> Bool {
        typealias Entry = @convention(c) () -> UnsafePointer<DataprismPlugin>?
        guard let symbol: UnsafeMutableRawPointer = dlsym(try open(file), entryPoint) else { return false }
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
        var own: Set<String> = []
        for place in 0..<Int(plugin.item_count) {
            do throws(PluginFailure) {
                let signature: PluginSignature = try signature(of: items[place], in: text(plugin.name) ?? file)
                guard own.insert(signature.kind.rawValue + signature.title).inserted else {
                    throw PluginFailure("it is listed twice")
                }
                try add(PluginItem(pointer: items + place, signature: signature))
            } catch {
                throw PluginFailure("\(file): \(text(items[place].name) ?? "item \(place + 1)"): \(error)")
            }
        }
        return true
    }

    private static func add(_ item: PluginItem) throws(PluginFailure) {
        let new: PluginSignature = item.signature
        for other in PluginRegistry.all.map(\.signature) where other.name == new.name {
            guard other.kind == new.kind || Set([other.kind, new.kind]) == [.source, .sink] else {
                throw PluginFailure("plug-in \"\(other.plugin)\" has an item of another kind with this name")
            }
            guard other.title == new.title, other.kind == new.kind else { continue }
            // Two builds of one plug-in have most of their items in common.
            if other.plugin == new.plugin, other.arguments == new.arguments, other.results == new.results { return }
            throw PluginFailure(
                "plug-in \"\(other.plugin)\" has another \(new.title); raise the version, or rename one")
        }
        PluginRegistry.add(PluginRegistry.Entry(new, body: try body(of: item)))
    }

    private static func body(of item: PluginItem) throws(PluginFailure) -> any Sendable {
        let signature: PluginSignature = item.signature
        func compute(givesOne: Bool) throws(PluginFailure) -> DataprismCompute {
            guard let compute: DataprismCompute = item.pointer.pointee.compute else {
                throw PluginFailure("it has no compute")
            }
            guard givesOne ? signature.results.count == 1 : !signature.results.isEmpty else {
                throw PluginFailure("it has \(signature.results.count) results, and needs \(givesOne ? "one" : "some")")
            }
            return compute
        }
        switch signature.kind {
        case .scalar: return item.scalar(try compute(givesOne: true))
        case .table: return item.table(try compute(givesOne: false))
        case .aggregate:
            guard !signature.arguments.isEmpty else { throw PluginFailure("an aggregate needs an argument") }
            return LoadedAggregate(item, try compute(givesOne: true))
        case .recorded: throw PluginFailure("a library cannot have such an item")
        case .processor: return try PluginProcessor(item)
        case .source, .sink: return try PluginTransport(item.pointer, signature)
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
        guard let name: String = text(item.name), (1...50).contains(name.count), name.first?.isNumber == false,
            name.allSatisfy({ $0.isASCII && ($0.isLowercase || $0.isNumber || $0 == "_") })
        else {
            throw PluginFailure("a name has up to 50 lower-case letters, digits and underscores, and no digit first")
        }
        guard item.version >= 1 else { throw PluginFailure("its version is \(item.version), and must be 1 or more") }
        return PluginSignature(
            kind: kind, name: name, version: Int(item.version),
            arguments: try fields(item.arguments, item.argument_count),
            results: try fields(item.results, item.result_count), plugin: plugin, help: text(item.help) ?? "")
    }

    private static let shortNames: [String: DataType] = [
        "timestamptz": .timestamptz, "timestamp": .timestamp, "time": .time, "int": .integer, "bool": .boolean,
    ]

    static func fields(_ first: UnsafePointer<DataprismField>?, _ count: Int32) throws(PluginFailure)
        -> [PluginSignature.Field]
    {
        guard (0...fieldsMax).contains(count), count == 0 || first != nil else {
            throw PluginFailure("its list of \(count) arguments or results is missing or too long")
        }
        var fields: [PluginSignature.Field] = []
        for field in UnsafeBufferPointer(start: first, count: Int(count)) {
            let (name, written): (String?, String) = (text(field.name), text(field.type) ?? "")
            let base: String = written.hasSuffix("[]") ? String(written.dropLast(2)) : written
            guard let type: DataType = shortNames[base] ?? DataType(name: base), type.element == nil else {
                throw PluginFailure("SQL has no type \"\(written)\"\(name.map { " for \"\($0)\"" } ?? "")")
            }
            fields.append(
                PluginSignature.Field(
                    name: name, type: base == written ? type : .array(of: type), takesNull: field.takes_null != 0))
        }
        return fields
    }
}
