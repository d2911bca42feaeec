package import Cluster
package import Log
package import SQL

// Small helpers that several commands need for their arguments: they quote a relation's name for SQL, parse a log's
// address, and recognise a wildcard address.

extension SQLText {
    /// Quotes a relation's name, as `dataprism status` shows it, for use in a statement. The first dot separates the
    /// schema from the name.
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
    /// Whether this is a wildcard address, which stands for all addresses of the machine and only makes sense for
    /// listening.
    package var isEveryAddress: Bool { host == "0.0.0.0" || host == "::" }
}
