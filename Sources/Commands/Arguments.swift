package import Cluster
package import Log
package import SQL

extension SQLText {
    /// A relation's name as `dataprism status` shows it, for a statement. A dot parts it from its schema.
    package static func relation(_ name: String) -> String {
        name.split(separator: ".", maxSplits: 1).map { identifier(String($0)) }.joined(separator: ".")
    }
}

extension LogLocation {
    /// Reads the log's location from a flag or a setting.
    package static func given(_ text: String, properties: [String: String] = [:]) throws(ConfigurationFailure)
        -> LogLocation
    {
        do throws(LogError) {
            return try LogLocation(text, properties: properties)
        } catch {
            throw ConfigurationFailure("log: \(error.message)")
        }
    }
}

extension Endpoint {
    /// An address that only makes sense for listening: it stands for all addresses of the machine.
    package var isEveryAddress: Bool { host == "0.0.0.0" || host == "::" }
}
