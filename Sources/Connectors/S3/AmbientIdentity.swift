internal import Foundation

/// Decides for which addresses a user's SQL statement may use the node's own AWS key or role, instead of naming a key.
/// That identity also opens the node's snapshots and its log, which hold everybody's data. So it is *lent* only for the
/// addresses that the operator lists in the environment variable `DATAPRISM_AWS_PLACES`.
enum AmbientIdentity {
    private static let variable: String = "DATAPRISM_AWS_PLACES"

    /// Whether the node's identity may be used for `address`: a folder in a bucket, a catalog, or a broker after
    /// `kafka://`.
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
