internal import Foundation

/// Decides for which addresses statements may use the node's own identity at AWS. The use is restricted because that
/// identity also opens the node's snapshots and its log.
enum AmbientIdentity {
    private static let variable: String = "DATAPRISM_AWS_PLACES"

    /// - Parameter address: of a folder in a bucket, a catalog, or a broker behind `kafka://`.
    static func isLent(for address: String) -> Bool {
        func folder(_ text: some StringProtocol) -> String { text.hasSuffix("/") ? String(text) : text + "/" }
        let places = ProcessInfo.processInfo.environment[variable] ?? ""
        return places.split { $0 == "," || $0 == " " }.contains { folder(address).hasPrefix(folder($0)) }
            && !address.contains("/..")
    }

    static func remedy(for address: String) -> String {
        "start the nodes with \(variable)=\(address) to use their own key or role"
    }
}
