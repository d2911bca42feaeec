internal import Actors
internal import AsyncHTTPClient
internal import Dataflow
internal import Foundation
internal import NIOCore
internal import NIOHTTP1
internal import Synchronization

// A client for a schema registry with Confluent's HTTP interface. Kafka messages in Avro or Protobuf carry only the id
// of their schema, so sources fetch schemas here, and sinks register theirs.

/// A schema as its author wrote it.
struct SchemaText: Sendable {
    /// The language of a schema. The raw values are the registry's names.
    enum Language: String, Sendable { case avro = "AVRO", protobuf = "PROTOBUF", json = "JSON" }

    var language: Language
    var text: String
    /// The schemas that this schema refers to, each before the schemas that need it.
    var references: [(name: String, text: String)] = []
}

/// A schema with its number among the versions of its subject.
struct SchemaVersion: Sendable {
    let number: Int
    let schema: SchemaText
}

/// A schema registry with Confluent's interface. It keeps each schema under an id, and as a version of a named
/// *subject*.
struct SchemaRegistry: Sendable {
    private let url: String
    private let user: String?
    private let password: String?
    private let outbound: OutboundAccess

    static let options: [ConnectorOption] = [
        ConnectorOption("schema_registry", .address, "The URL of a [schema registry](formats.md#the-schema-registry)."),
        ConnectorOption("schema_registry_user", .text, "The user, or the API key.").inPlace,
        ConnectorOption("schema_registry_password", .secret, "Where that user's password is.").inPlace,
    ]

    private static let (answerBytesMax, referencesMax): (Int, Int) = (4 << 20, 200)
    /// Ids never change their meaning, so readers share what was fetched, up to so many bytes.
    private static let known: Mutex<(schemas: [String: SchemaText], bytes: Int)> = Mutex(([:], 0))
    private static let knownBytesMax: Int = 16 << 20

    /// Returns nil if the options name no registry.
    init?(_ options: [String: String], _ outbound: OutboundAccess) {
        guard let url: String = options["schema_registry"] else { return nil }
        self.url = url.hasSuffix("/") ? String(url.dropLast()) : url
        user = options["schema_registry_user"]
        password = options["schema_registry_password"]
        self.outbound = outbound
    }

    static func check(_ options: [String: String]) throws(OptionProblem) {
        guard let url: String = options["schema_registry"] else { return }
        guard let parts: URLComponents = URLComponents(string: url), ["http", "https"].contains(parts.scheme),
            parts.host?.isEmpty == false, parts.user == nil, parts.query == nil
        else {
            throw OptionProblem(
                "option \"schema_registry\" must be like https://HOST:PORT",
                hint: "To log in, set schema_registry_user and schema_registry_password.", option: "schema_registry")
        }
    }

    /// The id behind the zero byte with which a registered message begins.
    static func id(of message: UnsafeRawBufferPointer) -> Int32? {
        message.count >= 5 && message[0] == 0 ? message.loadUnaligned(fromByteOffset: 1, as: Int32.self).bigEndian : nil
    }

    static func prefix(_ id: Int32) -> [UInt8] { [0] + withUnsafeBytes(of: id.bigEndian) { Array($0) } }

    private struct Answer: Decodable {
        struct Reference: Decodable {
            let name: String
            let subject: String
            let version: Int
        }

        let id: Int32?
        let version: Int?
        let schema: String?
        let schemaType: String?
        let references: [Reference]?
        let errorCode: Int?
        let message: String?
    }

    /// Returns the schema with this id, or nil if the registry has none.
    func schema(_ id: Int32) async throws(ConnectorError) -> SchemaText? {
        try await knownSchema(at: "schemas/ids/\(id)")
    }

    private func knownSchema(at path: String) async throws(ConnectorError) -> SchemaText? {
        let name: String = "\(path) \(user ?? "") \(password ?? "") \(url)"
        if let schema: SchemaText = Self.known.withLock({ $0.schemas[name] }) { return schema }
        guard let schema: SchemaText = try await schema(at: path) else { return nil }
        Self.known.withLock { known in
            if known.bytes > Self.knownBytesMax { known = ([:], 0) }
            known.schemas[name] = schema
            known.bytes += schema.references.reduce(schema.text.utf8.count) { $0 + $1.text.utf8.count }
        }
        return schema
    }

    func newest(of subject: String) async throws(ConnectorError) -> SchemaText? {
        try await schema(at: "subjects/\(Self.escaped(subject))/versions/latest")
    }

    /// nil if the registry has no such subject.
    func newestVersion(of subject: String) async throws(ConnectorError) -> Int? {
        try await ask("subjects/\(Self.escaped(subject))/versions/latest")?.version
    }

    /// The newest schemas of a subject, the newest first. It asks for the earlier ones only once. They include deleted
    /// versions that the registry still has, because a topic may have their messages.
    func history(of subject: String, atMost count: Int) async throws(ConnectorError) -> [SchemaVersion] {
        let path: String = "subjects/\(Self.escaped(subject))/versions/"
        guard let last: Answer = try await ask(path + "latest"), let id: Int32 = last.id,
            let newest: SchemaText = try await schema(id)
        else { return [] }
        var all: [SchemaVersion] = [SchemaVersion(number: last.version ?? 1, schema: newest)]
        for version in (1..<max(last.version ?? 1, 1)).reversed().prefix(count - 1) {
            guard let earlier: SchemaText = try await knownSchema(at: path + "\(version)?deleted=true") else {
                continue
            }
            all.append(SchemaVersion(number: version, schema: earlier))
        }
        return all
    }

    /// Returns the schema's id. A schema that the subject has already keeps its own.
    func register(_ schema: SchemaText, as subject: String) async throws(ConnectorError) -> Int32 {
        let body: [String: String] = ["schema": schema.text, "schemaType": schema.language.rawValue]
        let path: String = "subjects/\(Self.escaped(subject))"
        // The schema is looked up first, because that needs fewer rights than registering it.
        if let id: Int32 = try await ask(path, posting: body)?.id { return id }
        guard let id: Int32 = try await ask(path + "/versions", posting: body)?.id else {
            throw ConnectorError("the schema registry \(url) gives no id for the subject \"\(subject)\"")
        }
        return id
    }

    private func schema(at path: String) async throws(ConnectorError) -> SchemaText? {
        guard let answer: Answer = try await ask(path) else { return nil }
        guard let text: String = answer.schema,
            let language = SchemaText.Language(rawValue: answer.schemaType ?? "AVRO")
        else { throw ConnectorError("\(url)/\(path) answers without a schema; is it a schema registry?") }
        var schema: SchemaText = SchemaText(language: language, text: text)
        var seen: Set<String> = []
        try await add(answer.references ?? [], to: &schema, &seen)
        return schema
    }

    private func add(
        _ references: [Answer.Reference], to schema: inout SchemaText, _ seen: inout Set<String>
    ) async throws(ConnectorError) {
        for reference in references where seen.insert(reference.name).inserted {
            let path: String = "subjects/\(Self.escaped(reference.subject))/versions/\(reference.version)?deleted=true"
            guard seen.count <= Self.referencesMax, let answer: Answer = try await ask(path), let text = answer.schema
            else {
                throw ConnectorError(
                    "the schema registry \(url) lacks version \(reference.version) of \"\(reference.subject)\", or a "
                        + "schema has more than \(Self.referencesMax) references")
            }
            try await add(answer.references ?? [], to: &schema, &seen)
            schema.references.append((reference.name, text))
        }
    }

    /// nil if the registry has no such subject, version or schema. Any other 404 may come from the wrong server.
    private func ask(_ path: String, posting body: [String: String]? = nil) async throws(ConnectorError) -> Answer? {
        var request: HTTPClientRequest = HTTPClientRequest(url: "\(url)/\(path)")
        if let user {
            request.setBasicAuth(username: user, password: try password.map(outbound.secrets.value) ?? "")
        }
        var status: UInt?
        func failure(_ problem: String) -> ConnectorError {
            var failure = ConnectorError("cannot use the schema registry \(url) for \(path): \(problem)")
            failure.status = status
            return failure
        }
        if let body {
            request.method = .POST
            request.headers.replaceOrAdd(name: "Content-Type", value: "application/vnd.schemaregistry.v1+json")
            do { request.body = .bytes(ByteBuffer(bytes: try JSONEncoder().encode(body))) } catch {
                throw failure("\(error)")
            }
        }
        let endpoint = try HTTPEndpoint(url)
        let addresses: [String] = try await outbound.addresses(of: endpoint)
        let text: Data
        do {
            text = try await endpoint.send(request, to: addresses, timeout: .seconds(15)) { response in
                status = response.status.code
                return Data(try await response.body.collect(upTo: Self.answerBytesMax).readableBytesView)
            }
        } catch {
            throw failure(error.reason)
        }
        let decoder: JSONDecoder = JSONDecoder()
        decoder.keyDecodingStrategy = .convertFromSnakeCase
        let answer: Answer
        do { answer = try decoder.decode(Answer.self, from: text) } catch {
            throw failure("it answers \(status ?? 0), and not as a schema registry does")
        }
        if status == 200 { return answer }
        if (40401...40403).contains(answer.errorCode ?? 0) { return nil }
        throw failure("it answers \(status ?? 0): \((answer.message ?? "").prefix(500))")
    }

    private static func escaped(_ subject: String) -> String {
        PercentEncoding.encode(subject, keeping: "-_.")
    }
}
