internal import Commands
internal import Configuration
internal import Foundation
internal import SystemPackage

/// Reads the configuration file that `--config` names: a JSON object, or a YAML mapping if its name ends in `.yaml` or
/// `.yml`. The file is flat: each key has a single value.
enum ConfigurationFile {
    /// A file of settings has only a few lines. A larger one is refused, because YAML's aliases can blow up.
    private static let bytesMax = 64 << 10

    /// Reads the file. An unknown key is an error that names the nearest known key.
    static func provider(_ path: String, keys: [String]) async throws -> any ConfigProvider {
        let content: Data
        do {
            content = try Data(contentsOf: URL(fileURLWithPath: path))
        } catch {
            let isThere = FileManager.default.fileExists(atPath: path)
            throw ConfigurationFailure(
                "configuration file \(path) \(isThere ? "cannot be read" : "does not exist")")
        }
        guard content.count <= bytesMax else {
            throw ConfigurationFailure(
                "configuration file \(path) has \(content.count) bytes; the limit is \(bytesMax)")
        }
        let isYAML = path.hasSuffix(".yaml") || path.hasSuffix(".yml")
        do {
            let found = try isYAML ? yamlKeys(content) : jsonKeys(content)
            for key in found where !keys.contains(key) && !key.hasPrefix(kafkaPrefix) {
                let nearest = keys.min { distance($0, key) < distance($1, key) } ?? ""
                throw ConfigurationFailure(
                    "configuration file \(path): unknown key \"\(key)\"; did you mean \"\(nearest)\"?")
            }
            // An empty YAML file is not a mapping, but it is no mistake either.
            if found.isEmpty { return InMemoryProvider(values: [:]) }
            return isYAML
                ? try await FileProvider<YAMLSnapshot>(filePath: FilePath(path))
                : try await FileProvider<JSONSnapshot>(filePath: FilePath(path))
        } catch let failure as ConfigurationFailure {
            throw failure
        } catch {
            throw ConfigurationFailure(
                "configuration file \(path) is not \(isYAML ? "a YAML mapping" : "a JSON object") of single values")
        }
    }

    /// Keys that begin like this are librdkafka properties for a log in Kafka.
    private static let kafkaPrefix = "kafka."

    /// The Kafka properties in a file that ``provider(_:keys:)`` has accepted.
    static func kafka(_ path: String) throws -> [String: String] {
        let content = try Data(contentsOf: URL(fileURLWithPath: path))
        var found: [String: String] = [:]
        if path.hasSuffix(".yaml") || path.hasSuffix(".yml") {
            for line in String(decoding: content, as: UTF8.self).split(whereSeparator: \.isNewline) {
                let parts = line.split(separator: ":", maxSplits: 1).map {
                    $0.trimmingCharacters(in: CharacterSet(charactersIn: " \"'"))
                }
                if parts.count == 2, parts[0].hasPrefix(kafkaPrefix) { found[parts[0]] = parts[1] }
            }
        } else if let object = try JSONSerialization.jsonObject(with: content) as? [String: Any] {
            for (key, value) in object where key.hasPrefix(kafkaPrefix) { found[key] = "\(value)" }
        }
        return Dictionary(uniqueKeysWithValues: found.map { (String($0.key.dropFirst(kafkaPrefix.count)), $0.value) })
    }

    private static func jsonKeys(_ content: Data) throws -> [String] {
        guard let object = try JSONSerialization.jsonObject(with: content) as? [String: Any] else {
            throw CocoaError(.propertyListReadCorrupt)
        }
        return object.keys.sorted()
    }

    /// The keys of a flat mapping: the text before the colon of each line that is not blank, a comment or a marker.
    private static func yamlKeys(_ content: Data) throws -> [String] {
        try String(decoding: content, as: UTF8.self).split(whereSeparator: \.isNewline).compactMap { line in
            let text = line.trimmingCharacters(in: .whitespaces)
            guard !text.isEmpty, !text.hasPrefix("#"), text != "---", text != "..." else { return nil }
            let key = text.prefix { $0 != ":" }
            // YAML reads 1:2:3 as a number of base 60, and its library ends the process if that overflows.
            let number = text.dropFirst(key.count + 1).prefix { $0 != "#" }.filter { !" \t\"'_+-".contains($0) }
            if number.count > 10, number.contains(":"), number.allSatisfy({ $0 == ":" || $0.isNumber }) {
                throw CocoaError(.propertyListReadCorrupt)
            }
            return key.trimmingCharacters(in: CharacterSet(charactersIn: " \"'"))
        }
    }

    /// The Levenshtein distance.
    private static func distance(_ a: String, _ b: String) -> Int {
        var row = Array(0...b.count)
        for (i, x) in a.enumerated() {
            var diagonal = row[0]
            row[0] = i + 1
            for (j, y) in b.enumerated() {
                let above = row[j + 1]
                row[j + 1] = min(above + 1, row[j] + 1, diagonal + (x == y ? 0 : 1))
                diagonal = above
            }
        }
        return row[b.count]
    }
}
