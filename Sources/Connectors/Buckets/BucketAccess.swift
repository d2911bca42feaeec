internal import Actors
internal import AsyncHTTPClient
internal import Dataflow
internal import Foundation

/// Opens the S3 bucket that a source or sink names. It splits the option `path` into a folder and a pattern, and
/// decides which credentials are used: the access key in the user's SQL, or the node's own AWS identity. The node's
/// identity is used only for the addresses for which it was *lent* to users' statements (see ``AmbientIdentity``).
struct BucketAccess: Sendable {
    /// `s3://BUCKET/` and the folders before the first pattern.
    let address: String
    /// The rest of the path after ``address``. It is empty if all objects are meant.
    let pattern: String
    private let options: OptionValues
    private let outbound: OutboundAccess

    static let standardRegion: String = "us-east-1"
    static let options: [ConnectorOption] = [
        ConnectorOption("endpoint", .address, "The server's URL, unless it is Amazon's."),
        ConnectorOption("region", .address, "The bucket's region.", standard: standardRegion),
        ConnectorOption(
            "access_key_id", .text, "The key's id. Without it, see [whose key](buckets.md#sources-and-sinks)."
        ).inPlace,
        ConnectorOption("secret_access_key", .secret, "Where the key's secret is.").inPlace,
    ]

    init(_ options: OptionValues, _ outbound: OutboundAccess) throws(OptionError) {
        let path: String = try options.required("path")
        let plain: Substring = path.prefix { $0 != "*" && $0 != "?" }
        address =
            plain.count == path.count
            ? path + (path.hasSuffix("/") ? "" : "/") : String(plain[...(plain.lastIndex(of: "/") ?? plain.startIndex)])
        pattern = String(path.dropFirst(address.count))
        self.options = options
        self.outbound = outbound
    }

    static func check(path: String, option: String) throws(OptionProblem) {
        let parts: [Substring] = path.split(separator: "/")
        guard parts.count >= 2, parts[0] == "s3:", !parts[1].contains(where: "*?".contains),
            !parts.contains(where: { $0 == "." || $0 == ".." })
        else { throw OptionProblem("option \"\(option)\" must be like s3://BUCKET/FOLDER", option: option) }
    }

    @Sendable static func check(_ options: [String: String]) throws(OptionProblem) {
        try check(path: options["path"] ?? "", option: "path")
        guard (options["access_key_id"] == nil) != (options["secret_access_key"] == nil) else { return }
        throw OptionProblem("the options \"access_key_id\" and \"secret_access_key\" need each other")
    }

    /// Opens the bucket.
    ///
    /// - Parameter key: a key to use instead of the statement's.
    /// - Parameter isLent: whether the node's own key may be used for any address.
    func open(key: AWSCredentials.Key? = nil, isLent: Bool = false) async throws(ConnectorError) -> S3Bucket {
        let (id, endpoint): (String?, String?) = (options.text("access_key_id"), options.text("endpoint"))
        if key == nil, id == nil, endpoint == nil, isLent || AmbientIdentity.isLent(for: address) {
            var own: [String: String] = ProcessInfo.processInfo.environment
            if let region: String = options.text("region"), region != Self.standardRegion { own["AWS_REGION"] = region }
            var bucket = S3Bucket(try S3Location(address, environment: own))
            bucket.hidden = outbound.secrets.own?.buckets ?? []
            return bucket
        }
        let secret: String = try options.text("secret_access_key").map(outbound.secrets.value) ?? ""
        let location: S3Location = try S3Location(
            address, environment: ["AWS_ENDPOINT_URL": endpoint ?? "", "AWS_REGION": options.text("region") ?? ""],
            key: key ?? AWSCredentials.Key(id: id ?? "", secret: secret))
        return S3Bucket(location, client: try await outbound.client(for: location.server))
    }

    /// An error of the bucket, with what to do if the statement has no key.
    func failure(_ error: SnapshotError) -> ConnectorError {
        let lacksKey: Bool = options.text("access_key_id") == nil && "\(error)".contains("403")
        let remedy: String = ". Set access_key_id and secret_access_key, or \(AmbientIdentity.remedy(for: address))"
        return ConnectorError("\(error)" + (lacksKey ? remedy : ""))
    }
}

/// A temporary file without a name, which holds an object while it is downloaded or uploaded. The file is gone when
/// this instance is deallocated, or the process ends.
final class ScratchFile: Sendable {
    let descriptor: Int32

    /// A path that opens the same file again.
    var path: String { "/proc/self/fd/\(descriptor)" }

    init() throws(ConnectorError) {
        // /tmp may be in memory, but a container often has nothing else.
        let folder: String =
            ProcessInfo.processInfo.environment["TMPDIR"] ?? (access("/var/tmp", W_OK) == 0 ? "/var/tmp" : "/tmp")
        var name: [CChar] = Array((folder + "/dataprism-XXXXXX").utf8CString)
        descriptor = mkstemp(&name)
        guard descriptor >= 0 else {
            throw ConnectorError("cannot make a file in \(folder): \(String(cString: strerror(errno))); set TMPDIR")
        }
        _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC)
        unlink(name)
    }

    deinit { close(descriptor) }

    func write(_ bytes: [UInt8]) throws(ConnectorError) {
        do {
            try FileHandle(fileDescriptor: descriptor).write(contentsOf: bytes)
        } catch {
            throw ConnectorError(
                "cannot write a temporary file: \(error.localizedDescription); free some disk space, or set TMPDIR")
        }
    }
}
