internal import Commands
internal import Configuration
internal import Foundation

/// Where a setting is looked for if no flag gives it: in the environment, and then in the configuration file.
struct SettingSources {
    let reader: ConfigReader
    /// The path of the configuration file, if there is one.
    let path: String?
    private let environment: [String: String]

    init(file: String?, environment: [String: String], keys: [String]) async throws {
        var providers: [any ConfigProvider] = [
            EnvironmentVariablesProvider(environmentVariables: environment).prefixKeys(with: "dataprism")
        ]
        path = file ?? environment["DATAPRISM_CONFIG"]
        if let path { providers.append(try await ConfigurationFile.provider(path, keys: keys)) }
        reader = ConfigReader(providers: providers)
        self.environment = environment
    }

    static func variable(_ key: String) -> String { "DATAPRISM_" + key.uppercased().replacing("-", with: "_") }

    /// Reads a value. If that fails, the error names the place that the value comes from.
    func asking<Value>(_ key: String, _ wanted: String, _ value: () async throws -> Value?) async throws -> Value? {
        do {
            return try await value()
        } catch {
            let name: String = Self.variable(key)
            let place: String = environment[name].map { "\(name)=\($0)" } ?? "\(key) in \(path ?? "the configuration")"
            throw ConfigurationFailure("\(place) is not \(wanted)")
        }
    }

    func text(_ key: String, _ given: String? = nil) async throws -> String? {
        if let given { return given }
        return try await asking(key, "text") { try await reader.fetchString(forKey: ConfigKey(key)) }
    }

    func number(_ key: String, _ given: Int?) async throws -> Int? {
        if let given { return given }
        return try await asking(key, "a whole number") { try await reader.fetchInt(forKey: ConfigKey(key)) }
    }

    /// Reads the values of a flag that may be repeated. In the environment and the file, one text lists all values.
    func list(_ key: String, _ given: [String], _ separator: Character) async throws -> [String] {
        if !given.isEmpty { return given }
        return try await text(key)?.split(separator: separator).map { $0.trimmingCharacters(in: .whitespaces) } ?? []
    }

    /// Reads the path of a key, a certificate or a secret. A path in the configuration file is relative to that file,
    /// so that their common folder can be copied anywhere.
    func file(_ key: String, _ given: String?) async throws -> String? {
        guard let found: String = try await text(key, given) else { return nil }
        guard given == nil, environment[Self.variable(key)] == nil, !found.hasPrefix("/"), let path,
            let slash: String.Index = path.lastIndex(of: "/")
        else { return found }
        return path[...slash] + found
    }
}
