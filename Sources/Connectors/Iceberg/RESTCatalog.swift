internal import Actors
internal import AsyncHTTPClient
internal import Dataflow
internal import Lake
internal import NIOCore
internal import NIOHTTP1

/// A table of a server that speaks Iceberg's REST protocol.
final class RESTCatalog: IcebergCatalog {
    private let access: IcebergAccess
    private let url: String
    private let namespace: [String]
    private let name: String
    /// The URL of its namespaces, once the server has told it.
    private var root: String?
    /// What the client's secret was exchanged for.
    private var token: String?

    private static let answerBytesMax: Int = 64 << 20

    init(_ url: String, _ access: IcebergAccess) {
        let parts: [String] = (access.options.text("table") ?? "").split(separator: ".").map(String.init)
        (self.access, self.url) = (access, url + (url.hasSuffix("/") ? "v1/" : "/v1/"))
        (namespace, name) = (parts.dropLast(), parts.last ?? "")
    }

    func files(at location: String) async throws -> any FileStore { try await access.files(or: location) }

    private var parent: String { "/" + S3Location.escaped(namespace.joined(separator: "\u{1F}")[...]) }
    private var tables: String { parent + "/tables" }
    private var table: String { "\(tables)/\(S3Location.escaped(name[...]))" }

    func load() async throws -> JSONTree? {
        _ = try await namespaces()
        do { return try await ask(namespaces() + table)["metadata"] } catch let error as LakeError
            where error.kind == .missing
        { return nil }
    }

    func create(_ fields: [LakeField]) async throws -> JSONTree {
        let request: JSONTree = [
            "name": .text(name), "schema": IcebergSchema.tree(fields, id: 0),
            "properties": [
                "format-version": "2", "write.metadata.delete-after-commit.enabled": "true",
                "write.metadata.previous-versions-max": "5",
            ],
        ]
        do { _ = try await ask(namespaces() + parent) } catch let error as LakeError where error.kind == .missing {
            _ = try await ask(namespaces(), ["namespace": .list(namespace.map(JSONTree.text)), "properties": [:]])
        }
        return try await ask(namespaces() + tables, request)["metadata"]
    }

    func commit(_ updates: [JSONTree], on base: JSONTree) async throws -> JSONTree {
        let snapshot: JSONTree = base["current-snapshot-id"]
        let requirements: JSONTree = [
            ["type": "assert-table-uuid", "uuid": base["table-uuid"]],
            [
                "type": "assert-ref-snapshot-id", "ref": "main",
                "snapshot-id": snapshot.integer == -1 ? .null : snapshot,
            ],
            ["type": "assert-current-schema-id", "current-schema-id": base["current-schema-id"]],
        ]
        return try await ask(namespaces() + table, ["requirements": requirements, "updates": .list(updates)])[
            "metadata"]
    }

    private func namespaces() async throws -> String {
        if let root { return root }
        let settings: JSONTree = try await ask(
            url + "config" + (access.options.text("warehouse").map { "?" + S3Location.query(["warehouse": $0]) } ?? ""))
        let prefix: String = settings["overrides"]["prefix"].string ?? settings["defaults"]["prefix"].string ?? ""
        let found: String = url + (prefix.isEmpty ? "" : prefix + "/") + "namespaces"
        root = found
        return found
    }

    private func ask(_ address: String, _ body: JSONTree? = nil) async throws -> JSONTree {
        let given: String? = try access.options.text("token").map(access.reach.secrets.value)
        if token == nil, let secret: String = try access.options.text("client_secret").map(access.reach.secrets.value) {
            var form: [String: String] = ["grant_type": "client_credentials", "client_secret": secret]
            for name in ["client_id", "scope"] { form[name] = access.options.text(name) }
            token = try await send(
                access.options.text("token_url") ?? url + "oauth/tokens", S3Location.query(form),
                as: "x-www-form-urlencoded", token: nil)["access_token"].string
        }
        return try await send(address, body?.json, as: "json", token: token ?? given)
    }

    private func send(_ address: String, _ body: String?, as type: String, token: String?) async throws -> JSONTree {
        var request: HTTPClientRequest = HTTPClientRequest(url: address)
        if let body {
            (request.method, request.headers, request.body) = (
                .POST, ["Content-Type": "application/" + type], .bytes(ByteBuffer(string: body))
            )
        }
        if let token { request.headers.add(name: "Authorization", value: "Bearer " + token) }
        var reason: String = ""
        for client in try await access.reach.clients(for: address) {
            let (status, bytes): (UInt, [UInt8])
            do {
                let response: HTTPClientResponse = try await client.execute(request, timeout: .seconds(60))
                (status, bytes) = (
                    response.status.code,
                    try await response.body.collect(upTo: Self.answerBytesMax).withUnsafeReadableBytes { Array($0) }
                )
            } catch {
                reason = RequestFailure.reason(error)
                continue
            }
            if status < 300 { return try LakeError.naming("the answer of \(address)") { try JSONTree(parsing: bytes) } }
            if status == 401 || status == 419 { self.token = nil }
            let message: String =
                JSONPath.text("error.message", in: bytes) ?? String(decoding: bytes.prefix(300), as: UTF8.self)
            throw LakeError(
                status == 404 ? .missing : status == 409 ? .conflict : .passing,
                "\(address) answers \(status): \(message.prefix(300))")
        }
        throw LakeError(.passing, "\(address): \(reason)")
    }
}
