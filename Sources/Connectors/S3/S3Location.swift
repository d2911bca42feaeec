internal import Binary
package import Actors
internal import CCrypto
internal import Cluster
internal import Foundation
internal import Synchronization

/// Where a bucket is, and how requests to it are signed (AWS Signature Version 4).
///
/// The address is `s3://BUCKET/PREFIX`. Everything else comes from the variables and files that AWS's own tools read.
package struct S3Location: Sendable {
    let bucket: String
    /// The prefix of the objects' names. It is empty, or ends with a slash.
    let prefix: String
    private let scheme: String
    /// The server's host, with the port if there is one.
    private let host: String
    /// The path of the bucket on that host, without a slash at its end.
    private let root: String
    let region: String
    let route: S3Route
    let credentials: AWSCredentials

    /// The credentials for each environment, so that all users of a role share its key.
    private static let chains = Mutex<[[String: String]: AWSCredentials]>([:])

    /// Returns a location of which only the credentials and the region matter, for a request to any service of AWS.
    ///
    /// - Parameter key: nil for the node's own key.
    static func ofService(key: AWSCredentials.Key?) throws(ConnectorError) -> S3Location {
        try S3Location("s3://any", environment: ProcessInfo.processInfo.environment, key: key)
    }

    /// Parses the address. If `key` is given, no profile is read. With an empty id in `key`, requests are not signed.
    init(_ address: String, environment: [String: String], key: AWSCredentials.Key?) throws(ConnectorError) {
        let parts = address.dropFirst("s3://".count).split(separator: "/")
        // The message leaves the address out, because it may have a password.
        guard address.hasPrefix("s3://"), let name = parts.first, PercentEncoding.encode(name) == name,
            !address.contains(where: "?@".contains)
        else { throw ConnectorError("the address of a bucket must be s3://BUCKET or s3://BUCKET/PREFIX") }
        let variables = environment.filter { !$0.value.isEmpty }
        bucket = String(name)
        prefix = parts.dropFirst().map { $0 + "/" }.joined()
        let profile = AWSProfile(variables)
        // A key in the variables does not go with the settings of a profile that nobody has named.
        let settings = key == nil && (profile.isNamed || variables["AWS_ACCESS_KEY_ID"] == nil) ? profile.read() : [:]
        region = variables["AWS_REGION"] ?? variables["AWS_DEFAULT_REGION"] ?? settings["region"] ?? "us-east-1"
        let endpoint = variables["AWS_ENDPOINT_URL_S3"] ?? variables["AWS_ENDPOINT_URL"] ?? settings["endpoint_url"]
        route = try S3Route(variables, bundle: settings["ca_bundle"], usesTLS: endpoint?.hasPrefix("http:") != true)
        if let key {
            credentials = AWSCredentials(key, route: route)
        } else {
            let new = try AWSCredentials(variables, profile, settings: settings, region: region, route: route)
            credentials = Self.chains.withLock { known in
                known[variables] = known[variables] ?? new
                return known[variables] ?? new
            }
        }
        guard let endpoint else {
            let service = "s3.\(region).amazonaws.com"
            scheme = "https"
            // Amazon's certificate does not fit a host with more dots.
            (host, root) = name.contains(".") ? (service, "/\(name)") : ("\(name).\(service)", "")
            return
        }
        guard let url = URLComponents(string: endpoint), let scheme = url.scheme, ["http", "https"].contains(scheme),
            let server = url.encodedHost, !server.isEmpty, url.user == nil
        else { throw ConnectorError("AWS_ENDPOINT_URL must be like https://HOST:PORT") }
        self.scheme = scheme
        host = server + (url.port.map { ":\($0)" } ?? "")
        root = (url.path.split(separator: "/") + [name]).map { "/" + PercentEncoding.encode($0) }.joined()
    }

    package init(_ address: String, environment: [String: String]) throws(ConnectorError) {
        try self.init(address, environment: environment, key: nil)
    }

    package var server: String { "\(scheme)://\(host)" }

    /// The URL and the headers of a request. Without an object, it is about the bucket.
    func request(
        _ method: String, object: String?, query: [String: String], body: UnsafeRawBufferPointer,
        key: AWSCredentials.Key, at date: Date
    ) -> (url: String, headers: [(String, String)]) {
        let path =
            root + "/"
            + (object ?? "").utf8.split(separator: 0x2F, omittingEmptySubsequences: false).map {
                PercentEncoding.encode(Substring($0))
            }.joined(separator: "/")
        let query = Self.query(query)
        let sum: String? = method == "PUT" || !body.isEmpty ? Self.md5(body) : nil
        let headers: [(String, String)] = AWSSignature(key, region: region, service: "s3", at: date)
            .headers(
                method, host: host, path: path, query: query, body: body, first: sum.map { [("content-md5", $0)] } ?? []
            )
        return ("\(scheme)://\(host)\(path)" + (query.isEmpty ? "" : "?" + query), headers)
    }

    /// Names and values as a URL or a form has them, in order.
    static func query(_ values: [String: String]) -> String {
        values.sorted { $0.key < $1.key }.map { "\($0.key)=\(PercentEncoding.encode($0.value))" }.joined(separator: "&")
    }

    /// The checksum that all stores know. Buckets with Object Lock demand one. nil where libcrypto forbids MD5.
    private static func md5(_ body: UnsafeRawBufferPointer) -> String? {
        var sum = [UInt8](repeating: 0, count: 16)
        return EVP_Digest(body.baseAddress, body.count, &sum, nil, EVP_md5(), nil) == 1
            ? Base64.encode(sum) : nil
    }
}
