internal import Synchronization

// Users extend Dataprism with plug-ins, which provide *items*: functions, stateful processors and connectors. This file
// is the process-wide registry of those items. The Plugins module adds them, the SQL compiler finds them by name, and
// the threads that compute views find them by *key*, the string by which a stored query plan names an item.
//
// A function in a view must be *pure*: the same arguments must give the same result, or else the view could not take a
// row back later. `PluginPurity` records the functions that were found to break this rule.

/// The name, version and types that a plug-in declares for one of its items.
package struct PluginSignature: Hashable, Sendable {
    package enum Kind: String, Sendable {
        case scalar, table, aggregate, processor, source, sink
        /// Code that is not pure. Only a *recorded function*, whose answers are kept in the log, calls it.
        case recorded
    }

    /// An argument, or a column of the result.
    package struct Field: Hashable, Sendable {
        package var name: String?
        package var type: DataType
        package var takesNull: Bool

        package init(name: String?, type: DataType, takesNull: Bool) {
            (self.name, self.type, self.takesNull) = (name, type, takesNull)
        }
    }

    /// The prefix of the keys of all items.
    package static let keyPrefix: String = "plugin "

    package let kind: Kind
    package let name: String
    package let version: Int
    package let arguments: [Field]
    package let results: [Field]
    /// The name of its plug-in.
    package let plugin: String
    package let help: String
    /// The item's name in stored query plans, such as `plugin score@2(bigint) scalar(text)`. This is a stored format.
    package let key: String

    package init(
        kind: Kind, name: String, version: Int, arguments: [Field], results: [Field], plugin: String, help: String
    ) {
        (self.kind, self.name, self.version, self.plugin, self.help) = (kind, name, version, plugin, help)
        (self.arguments, self.results) = (arguments, results)
        key =
            FunctionKey.of("\(Self.keyPrefix)\(name)@\(version)", arguments.map(\.type)) + " "
            + FunctionKey.of(kind.rawValue, results.map(\.type))
    }

    /// Parses a key, for an item that only other nodes have loaded. Fails if the key is not a plug-in's.
    package init?(key: String) {
        let parts: [Substring] = key.dropFirst(Self.keyPrefix.count).split(omittingEmptySubsequences: false) {
            "@()".contains($0)
        }
        guard key.hasPrefix(Self.keyPrefix), parts.count == 6, let version: Int = Int(parts[1]),
            let kind: Kind = Kind(rawValue: String(parts[3].dropFirst()))
        else { return nil }
        func fields(_ list: Substring) -> [Field] {
            list.split(separator: ",").compactMap { DataType(name: String($0)) }.map {
                Field(name: nil, type: $0, takesNull: false)
            }
        }
        self.init(
            kind: kind, name: String(parts[0]), version: version, arguments: fields(parts[2]),
            results: fields(parts[4]), plugin: "", help: "")
    }

    /// The name for messages, such as `score(bigint) version 2`.
    package var title: String { "\(name)(\(arguments.map(\.type.name).joined(separator: ", "))) version \(version)" }

    /// The ``title``s of the items with these keys.
    package static func titles(_ keys: some Sequence<String>) -> String {
        keys.sorted().map { PluginSignature(key: $0)?.title ?? $0 }.joined(separator: ", ")
    }
}

/// An aggregate of a plug-in. Its methods get the rows of several groups, one group after another: group *i* ends at
/// `ends[i]`. Errors name the group.
package protocol PluginAggregate: Sendable {
    /// `adds` says that the aggregate has a state, so its rows need not be kept. `removes` says that it can also take
    /// rows out of the state.
    var adds: Bool { get }
    var removes: Bool { get }

    /// The result of each group's rows. NULL without rows.
    func results(of columns: [Column], ends: [Int], _ errors: inout [RowError]) -> Column

    /// Returns the new states. The state of a group that has had no rows is NULL.
    func update(_ states: Column, with columns: [Column], ends: [Int], removing: Bool, _ errors: inout [RowError])
        -> Column

    /// The result of each state. NULL for NULL.
    func results(ofStates states: Column, _ errors: inout [RowError]) -> Column
}

/// Lists the functions and other items that the plug-ins loaded by this process provide.
package enum PluginRegistry {
    package struct Entry: Sendable {
        package let signature: PluginSignature
        /// A ``ScalarFunction``, a ``TableFunction``, a ``PluginAggregate``, or what runs another kind.
        package let body: any Sendable

        package init(_ signature: PluginSignature, body: any Sendable) {
            (self.signature, self.body) = (signature, body)
        }
    }

    private struct Loaded {
        var byKey: [String: Entry] = [:]
        var byName: [String: [Entry]] = [:]
    }

    private static let loaded: Mutex<Loaded> = Mutex(Loaded())

    /// Adds an item, which replaces an item with the same name, arguments and version. Running operators keep the old
    /// item.
    package static func add(_ entry: Entry) {
        PluginPurity.forget(entry.signature.key)
        loaded.withLock { loaded in
            loaded.byKey[entry.signature.key] = entry
            loaded.byName[entry.signature.name]?.removeAll {
                $0.signature.kind == entry.signature.kind && $0.signature.title == entry.signature.title
            }
            loaded.byName[entry.signature.name, default: []].append(entry)
        }
    }

    /// All entries, in the order of their keys.
    package static var all: [Entry] { loaded.withLock { $0.byKey }.sorted { $0.key < $1.key }.map(\.value) }

    package static func entry(key: String) -> Entry? {
        key.hasPrefix(PluginSignature.keyPrefix) ? loaded.withLock { $0.byKey[key] } : nil
    }

    /// The items that a call may mean: those of the newest version, or for `name@2` of that version.
    package static func candidates(named name: String, kind: PluginSignature.Kind? = nil) -> [Entry] {
        let parts: [Substring] = name.split(separator: "@", maxSplits: 1)
        let named: [Entry] = loaded.withLock { $0.byName[String(parts.first ?? "")] ?? [] }
            .filter { kind == nil || $0.signature.kind == kind }
        return named.filter { entry in
            guard parts.count == 1 else { return Int(parts[1]) == entry.signature.version }
            let types: [DataType] = entry.signature.arguments.map(\.type)
            return !named.contains {
                $0.signature.version > entry.signature.version && $0.signature.arguments.map(\.type) == types
            }
        }
    }
}

/// Records which functions of plug-ins have given different results for the same arguments. Between ``beginCheck()``
/// and ``endCheck()``, as in `dataprism test`, plug-ins compute each batch twice to find such functions.
package enum PluginPurity {
    private static let checks: Atomic<Int> = Atomic(0)
    private static let found: Mutex<[String: String]> = Mutex([:])

    package static var isChecked: Bool { checks.load(ordering: .relaxed) > 0 }

    package static func beginCheck() { checks.add(1, ordering: .relaxed) }

    package static func endCheck() { checks.subtract(1, ordering: .relaxed) }

    /// Records why an item is not pure. Only an item's first finding is kept.
    package static func note(_ key: String, finding: String) { found.withLock { $0[key] = $0[key] ?? finding } }

    fileprivate static func forget(_ key: String) { found.withLock { $0[key] = nil } }

    /// The error message for a view that stops because it calls one of these items.
    package static func refusal(of keys: some Sequence<String>) -> String {
        "a row cannot be taken back, because \(PluginSignature.titles(keys)) gives other results than before. "
            + "Make it pure and raise its version, or make it a recorded function"
    }

    /// Returns the recorded evidence that the item is not pure, or nil if there is none.
    package static func finding(of key: String) -> String? { found.withLock { $0[key] } }
}
