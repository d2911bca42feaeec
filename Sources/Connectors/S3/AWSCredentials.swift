internal import Actors
internal import AsyncHTTPClient
internal import Foundation
internal import NIOCore
internal import NIOHTTP1

/// Provides the access key that signs requests to AWS, and fetches a new key before a temporary key expires.
///
/// The key comes from environment variables, a profile, a web identity, a container's role or an instance's role. Only
/// the one source that the operator names is used. No other source is probed, and no address of a metadata service is
/// built in.
actor AWSCredentials {
    struct Key: Sendable, Equatable {
        var id: String
        var secret: String
        var token: String?
    }

    private enum Source: Sendable {
        case fixed(Key)
        /// Its files are read for each request, so that another process can renew the key there.
        case profile(AWSProfile)
        case webIdentity(service: String, role: String, session: String, tokenFile: String)
        case container(url: String, token: String?, tokenFile: String?)
        case instance(service: String)
    }

    private nonisolated let source: Source
    private let route: S3Route
    private var known: (key: Key, renewal: ContinuousClock.Instant, end: ContinuousClock.Instant)?

    /// A key is renewed so many seconds before its end, or after half of its time if that is later.
    private static let earlySeconds = 300.0
    /// The longest time for which a key is kept, whatever its source says.
    private static let keptSecondsMax = 43_200.0
    private static let requestLimit = TimeAmount.seconds(10)

    init(_ key: Key, route: S3Route) { (source, self.route) = (.fixed(key), route) }

    /// Chooses the key's source from the environment `variables` and the profile's `settings`.
    init(
        _ variables: [String: String], _ profile: AWSProfile, settings: [String: String], region: String,
        route: S3Route
    ) throws(ConnectorError) {
        self.route = route
        func webIdentity(role: String?, session: String?, tokenFile: String) throws(ConnectorError) -> Source {
            guard let role else { throw ConnectorError("a web identity needs a role; set AWS_ROLE_ARN") }
            let service =
                variables["AWS_ENDPOINT_URL_STS"] ?? variables["AWS_ENDPOINT_URL"] ?? settings["endpoint_url"]
                ?? "https://sts.\(region).amazonaws.com"
            return .webIdentity(service: service, role: role, session: session ?? "dataprism", tokenFile: tokenFile)
        }
        let hasKey = settings["aws_access_key_id"] != nil
        if let id = variables["AWS_ACCESS_KEY_ID"] {
            guard let secret = variables["AWS_SECRET_ACCESS_KEY"] else {
                throw ConnectorError("a bucket needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY; set both")
            }
            source = .fixed(Key(id: id, secret: secret, token: variables["AWS_SESSION_TOKEN"]))
        } else if let file = settings["web_identity_token_file"], profile.isNamed {
            source = try webIdentity(
                role: settings["role_arn"], session: settings["role_session_name"], tokenFile: file)
        } else if variables["AWS_PROFILE"] != nil || profile.isNamed && hasKey {
            _ = try Self.key(of: profile)
            source = .profile(profile)
        } else if let file = variables["AWS_WEB_IDENTITY_TOKEN_FILE"] {
            source = try webIdentity(
                role: variables["AWS_ROLE_ARN"], session: variables["AWS_ROLE_SESSION_NAME"], tokenFile: file)
        } else if let url = variables["AWS_CONTAINER_CREDENTIALS_FULL_URI"] {
            source = .container(
                url: url, token: variables["AWS_CONTAINER_AUTHORIZATION_TOKEN"],
                tokenFile: variables["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"])
        } else if let service = variables["AWS_EC2_METADATA_SERVICE_ENDPOINT"],
            variables["AWS_EC2_METADATA_DISABLED"]?.lowercased() != "true"
        {
            source = .instance(service: service.hasSuffix("/") ? String(service.dropLast()) : service)
        } else if profile.isNamed || hasKey {
            _ = try Self.key(of: profile)
            source = .profile(profile)
        } else {
            throw ConnectorError(
                "a bucket needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY; set them. Or name a profile (AWS_PROFILE), a web identity (AWS_WEB_IDENTITY_TOKEN_FILE), a container's role (AWS_CONTAINER_CREDENTIALS_FULL_URI) or an instance's (AWS_EC2_METADATA_SERVICE_ENDPOINT)"
            )
        }
    }

    private static func key(of profile: AWSProfile) throws(ConnectorError) -> Key {
        let settings = profile.read()
        let id = settings["aws_access_key_id"]
        // With a role, the profile's own key is not the one that is meant.
        let others = ["role_arn"] + (id == nil ? ["credential_process", "sso_session", "sso_start_url"] : [])
        if let other = others.first(where: { settings[$0] != nil }) {
            throw ConnectorError(
                "\(profile.description) has \(other), which Dataprism does not use; have another tool keep a key in the credentials file"
            )
        }
        guard let id, let secret = settings["aws_secret_access_key"] else {
            throw ConnectorError("there is no \(profile.description) with aws_access_key_id and aws_secret_access_key")
        }
        return Key(id: id, secret: secret, token: settings["aws_session_token"])
    }

    /// Returns a valid key. `refused` is a key that the bucket has just refused, and that may have been withdrawn
    /// early.
    func key(after refused: Key? = nil) async throws(ConnectorError) -> Key {
        if let known, known.key != refused, .now < known.renewal { return known.key }
        do throws(ConnectorError) {
            let (key, seconds) = try await fetch()
            guard let seconds = seconds.map({ min(max($0, 0), Self.keptSecondsMax) }) else { return key }
            known = (key, .now + .seconds(max(seconds - Self.earlySeconds, seconds / 2)), .now + .seconds(seconds))
            return key
        } catch {
            guard let old = known, .now < old.end else { throw error }
            // The key's source is away, but the key still works. The next renewal is put off, so that not every request
            // waits for the source.
            known?.renewal = .now + min(.seconds(10), (old.end - .now) / 2)
            return old.key
        }
    }

    /// A key, and how many seconds it has left. nil if it is not to be kept.
    private func fetch() async throws(ConnectorError) -> (Key, Double?) {
        switch source {
        case .fixed(let key): return (key, nil)
        case .profile(let profile): return (try Self.key(of: profile), nil)
        case .webIdentity(let service, let role, let session, let tokenFile):
            let form = [
                "Action": "AssumeRoleWithWebIdentity", "Version": "2011-06-15", "RoleArn": role,
                "RoleSessionName": session, "WebIdentityToken": try Self.text(of: tokenFile),
            ]
            let answer = try await ask(
                .POST, service, ["content-type": "application/x-www-form-urlencoded"], body: S3Location.query(form),
                on: route)
            let found = XMLTree.root(of: answer.utf8)?.child("AssumeRoleWithWebIdentityResult")?.child("Credentials")
            return try Self.key(from: service) { found?[$0 == "Token" ? "SessionToken" : $0] }
        case .container(let url, let token, let tokenFile):
            let token = if let tokenFile { try Self.text(of: tokenFile) } else { token }
            return try Self.key(json: try await ask(.GET, url, token.map { ["authorization": $0] } ?? [:]), from: url)
        case .instance(let service):
            let token = try await ask(
                .PUT, service + "/latest/api/token", ["x-aws-ec2-metadata-token-ttl-seconds": "60"])
            let (roles, headers) = (
                service + "/latest/meta-data/iam/security-credentials/", ["x-aws-ec2-metadata-token": token]
            )
            guard let role = try await ask(.GET, roles, headers).split(whereSeparator: \.isNewline).first else {
                throw ConnectorError("\(service) names no role; give the instance one")
            }
            let url = roles + role
            return try Self.key(json: try await ask(.GET, url, headers), from: service)
        }
    }

    private static func text(of path: String) throws(ConnectorError) -> String {
        guard let data = FileManager.default.contents(atPath: path) else {
            throw ConnectorError("the token file \(path) cannot be read")
        }
        return String(decoding: data, as: UTF8.self).trimmingCharacters(in: .whitespacesAndNewlines)
    }

    private static func key(json: String, from service: String) throws(ConnectorError) -> (Key, Double?) {
        let fields: [String: Any]?
        do { fields = try JSONSerialization.jsonObject(with: Data(json.utf8)) as? [String: Any] } catch { fields = nil }
        return try key(from: service) { fields?[$0] as? String }
    }

    /// Reads a key and its lifetime from a service's answer. The error leaves the answer out, because it may have a
    /// secret.
    private static func key(from service: String, _ field: (String) -> String?) throws(ConnectorError) -> (Key, Double?)
    {
        guard let id = field("AccessKeyId"), let secret = field("SecretAccessKey") else {
            throw ConnectorError("the answer of \(service) has no key")
        }
        let end = field("Expiration").flatMap { ISO8601DateFormatter().date(from: $0.replacing(/\.\d+/, with: "")) }
        return (Key(id: id, secret: secret, token: field("Token")), end?.timeIntervalSinceNow ?? earlySeconds)
    }

    /// Sends a request for a key, and returns the answer's text. `route` is nil for a service of this machine, which no
    /// proxy can reach.
    private func ask(
        _ method: HTTPMethod, _ url: String, _ headers: [String: String], body: String? = nil, on route: S3Route? = nil
    ) async throws(ConnectorError) -> String {
        var request = HTTPClientRequest(url: url)
        (request.method, request.headers) = (method, HTTPHeaders(headers.map { ($0.key, $0.value) }))
        request.body = body.map { .bytes(ByteBuffer(string: $0)) }
        let problem: String
        do {
            let response = try await (route ?? self.route.direct).client(for: url).execute(
                request, timeout: Self.requestLimit)
            let text = String(buffer: try await response.body.collect(upTo: 1 << 20))
            if response.status == .ok { return text }
            let code = XMLTree.root(of: text.utf8)?.child("Error")?["Code"] ?? response.status.reasonPhrase
            problem = "\(response.status.code) \(code)"
        } catch {
            problem = RequestFailure.reason(error)
        }
        throw ConnectorError("\(url) gives no key: \(problem)")
    }
}
