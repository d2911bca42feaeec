internal import Actors
internal import AsyncHTTPClient
internal import Dataflow
internal import Lake
internal import NIOCore
internal import NIOHTTP1

/// The ``IcebergCatalog`` for a table in a catalog server that speaks Iceberg's REST protocol. It loads, creates and
/// commits the table's metadata over HTTP, and logs in with a token, with OAuth or with AWS signatures.
final class RESTCatalog: IcebergCatalog {
    private let access: IcebergAccess
    private let url: String
    private let namespace: [String]
    private let name: String
    /// The URL of its namespaces, once the server has told it.
    private var root: String?
    /// The OAuth token that the client's secret was exchanged for.
    private var token: OAuthClient.Token?
    /// The settings and credentials for the table's bucket that the server has given out.
    private var vended: [String: String] = [:]
    private var store: (any FileStore)?

    private static let answerBytesMax: Int = 64 << 20

    init(_ url: String, _ access: IcebergAccess) {
        let parts: [String] = (access.options.text("table") ?? "").split(separator: ".").map(String.init)
        (self.access, self.url) = (access, url + (url.hasSuffix("/") ? "v1/" : "/v1/"))
        (namespace, name) = (parts.dropLast(), parts.last ?? "")
    }

    func files(at location: String) async throws -> any FileStore {
        if let store { return store }
        let new: any FileStore = try await access.files(or: location, vended: vended)
        store = new
        return new
    }

    /// Returns the table's metadata from an answer, and keeps the storage credentials that came with it.
    private func metadata(in answer: JSON) -> JSON {
        let location: String = (answer["metadata"]["location"].string ?? "") + "/"
        let keys: [JSON] = answer["storage-credentials"].elements.filter {
            location.hasPrefix($0["prefix"].string ?? "")
        }
        let best: JSON? = keys.max { $0["prefix"].sortedText.count < $1["prefix"].sortedText.count }
        let new: [String: String] = answer["config"].members.merging(best?["config"].members ?? [:]) { $1 }
            .compactMapValues(\.string)
        if access.takesVendedKey, exchange(&vended, with: new) != new { store = nil }
        return answer["metadata"]
    }

    private var parent: String { "/" + PercentEncoding.encode(namespace.joined(separator: "\u{1F}")) }
    private var tables: String { parent + "/tables" }
    private var table: String { "\(tables)/\(PercentEncoding.encode(name))" }

    func load() async throws -> JSON? {
        _ = try await namespaces()
        do { return metadata(in: try await ask(namespaces() + table)) } catch let error as LakeError
            where error.kind == .missing
        { return nil }
    }

    func create(_ draft: IcebergTable.Draft) async throws -> JSON {
        var request: JSON = [
            "name": .string(name), "schema": draft.schema,
            "partition-spec": ["spec-id": .int(0), "fields": .array(draft.partitions)],
            "properties": [
                "format-version": "2", "write.metadata.delete-after-commit.enabled": "true",
                "write.metadata.previous-versions-max": "5",
            ],
        ]
        for (name, value) in draft.properties { request["properties"][name] = value }
        var home: JSON = .null
        do { home = try await ask(namespaces() + parent) } catch let error as LakeError where error.kind == .missing {
            _ = try await ask(namespaces(), ["namespace": .array(namespace.map(JSON.string)), "properties": [:]])
        }
        do { return metadata(in: try await ask(namespaces() + tables, request)) } catch let error as LakeError
            where error.description.contains(/answers 400: .*[Ll]ocation/)
        {
            // AWS Glue does not choose a location for a new table, so the request must name one.
            guard let place: String = location(below: home["properties"]) else {
                throw LakeError(.lasting, "\(error). Give the sink a path, or the namespace a location")
            }
            request["location"] = .string(place)
            return metadata(in: try await ask(namespaces() + tables, request))
        }
    }

    /// Returns the location for a new table, given its namespace's properties. The option `path` is the table's own
    /// folder, or a folder above it.
    private func location(below properties: JSON) -> String? {
        func folder(_ text: String) -> String { text.hasSuffix("/") ? text : text + "/" }
        let usual: String? = (properties["location"].string ?? properties["locationUri"].string).map {
            folder($0) + name
        }
        guard let path: String = access.options.text("path").map(folder), usual?.hasPrefix(path) != true else {
            return usual
        }
        return path.hasSuffix("/\(name)/")
            ? String(path.dropLast()) : path + (namespace + [name]).joined(separator: "/")
    }

    func commit(_ updates: [JSON], on base: JSON) async throws -> JSON {
        let snapshot: JSON = base["current-snapshot-id"]
        let requirements: JSON = [
            ["type": "assert-table-uuid", "uuid": base["table-uuid"]],
            [
                "type": "assert-ref-snapshot-id", "ref": "main",
                "snapshot-id": snapshot.integer == -1 ? .null : snapshot,
            ],
            ["type": "assert-current-schema-id", "current-schema-id": base["current-schema-id"]],
        ]
        return try await ask(namespaces() + table, ["requirements": requirements, "updates": .array(updates)])[
            "metadata"]
    }

    private func namespaces() async throws -> String {
        if let root { return root }
        let settings: JSON = try await ask(
            url + "config" + (access.options.text("warehouse").map { "?" + S3Location.query(["warehouse": $0]) } ?? ""))
        let prefix: String = settings["overrides"]["prefix"].string ?? settings["defaults"]["prefix"].string ?? ""
        let found: String = url + (prefix.isEmpty ? "" : prefix + "/") + "namespaces"
        root = found
        return found
    }

    private func ask(_ address: String, _ body: JSON? = nil) async throws -> JSON {
        let given: String? = try access.options.text("token").map(access.outbound.secrets.value)
        if token?.isFresh != true,
            let secret: String = try access.options.text("client_secret").map(access.outbound.secrets.value)
        {
            let client = OAuthClient(
                id: access.options.text("client_id"), secret: secret, scope: access.options.text("scope"))
            let tokenURL: String = access.options.text("token_url") ?? url + "oauth/tokens"
            token = try await client.requestToken(placements: [.form]) { (headers, form) async throws -> [UInt8]? in
                try await send(tokenURL, headers, form)
            }
        }
        var headers: HTTPHeaders = body == nil ? [:] : ["Content-Type": "application/json"]
        if let bearer: String = token?.text ?? given { headers.add(name: "Authorization", value: "Bearer " + bearer) }
        let bytes: [UInt8] = try await send(address, headers, body?.sortedText)
        return try LakeError.naming("the answer of \(address)") { try JSON(parsing: bytes) }
    }

    private func signature(of address: String, _ body: String?, for service: String) async throws -> [(String, String)]
    {
        let given: AWSCredentials.Key? = try access.options.text("access_key_id").map {
            .init(id: $0, secret: try access.options.text("secret_access_key").map(access.outbound.secrets.value) ?? "")
        }
        let catalog: String = access.options.text("catalog") ?? ""
        guard given != nil || AmbientIdentity.isLent(for: catalog) else {
            throw LakeError(
                .passing, "option \"signing_name\" needs access_key_id. Or \(AmbientIdentity.remedy(for: catalog))")
        }
        let own: S3Location = try .ofService(key: given)
        let key: AWSCredentials.Key = try await own.credentials.key()
        let region: String = access.region ?? (given == nil ? own.region : BucketAccess.standardRegion)
        let halves: [Substring] = address.split(separator: "?", maxSplits: 1)
        let parts: [Substring] = halves[0].split(separator: "/")
        // All services but S3 sign the path escaped once more.
        return Array((body ?? "").utf8).withUnsafeBytes { content in
            AWSSignature(key, region: region, service: service).headers(
                body == nil ? "GET" : "POST", host: String(parts[1]),
                path: parts.dropFirst(2).map { "/" + PercentEncoding.encode($0) }.joined(),
                query: halves.dropFirst().joined(), body: content)
        }
    }

    /// Returns the body of a successful answer, and throws for any other. A request with a body is a POST.
    private func send(_ address: String, _ headers: HTTPHeaders, _ body: String?) async throws -> [UInt8] {
        var request: HTTPClientRequest = HTTPClientRequest(url: address)
        request.headers = headers
        if let body {
            request.method = .POST
            request.body = .bytes(ByteBuffer(string: body))
        }
        if access.takesVendedKey {
            request.headers.add(name: "X-Iceberg-Access-Delegation", value: "vended-credentials")
        }
        if let service: String = access.options.text("signing_name") {
            request.headers.add(contentsOf: try await signature(of: address, body, for: service))
        }
        let endpoint = try HTTPEndpoint(address)
        let addresses: [String] = try await access.outbound.addresses(of: endpoint)
        var status: UInt = 0
        let bytes: [UInt8]
        do {
            bytes = try await endpoint.send(request, to: addresses, timeout: .seconds(60)) { response in
                status = response.status.code
                return Array(try await response.body.collect(upTo: Self.answerBytesMax).readableBytesView)
            }
        } catch {
            throw LakeError(.passing, "\(address): \(error.reason)")
        }
        if status < 300 { return bytes }
        if status == 401 || status == 419 { token = nil }
        let message: String =
            FieldPath.text("error.message", in: bytes) ?? String(decoding: bytes.prefix(300), as: UTF8.self)
        throw LakeError(
            status == 404 ? .missing : status == 409 ? .conflict : .passing,
            "\(address) answers \(status): \(message.prefix(300))")
    }
}
