internal import ArgumentParser
internal import AsyncHTTPClient
internal import Connectors
internal import Coordination
internal import Foundation
internal import HTTPTypes
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix

/// Sends requests to a running node over HTTP.
struct NodeClient {
    let url: String

    /// The most bytes of an answer.
    fileprivate static let answerBytesMax = 1 << 30

    /// Tries to connect only once, so that a user knows at once when no node is there.
    private static let http: HTTPClient = {
        var configuration = HTTPClient.Configuration(timeout: .init(connect: .seconds(5)))
        configuration.connectionPool.retryConnectionEstablishment = false
        return HTTPClient(eventLoopGroupProvider: .singleton, configuration: configuration)
    }()

    struct Answer: Sendable {
        var status: Int
        /// Headers by their lower-case names.
        var headers: [String: String]
        var body: String
    }

    func request(_ method: String, _ path: String, body: String? = nil) async throws -> Answer {
        try await exchange(method, path, body: body.map { .bytes(ByteBuffer(string: $0)) }) { try await Answer($0) }
    }

    /// The same for bodies that need not fit into memory.
    func exchange<Value>(
        _ method: String, _ path: String, body: HTTPClientRequest.Body? = nil, timeout: TimeAmount = .seconds(330),
        read: (HTTPClientResponse) async throws -> Value
    ) async throws -> Value {
        try checkAddress()
        var request = HTTPClientRequest(url: url + path)
        request.method = HTTPMethod(rawValue: method)
        request.body = body
        do {
            return try await read(try await Self.http.execute(request, timeout: timeout))
        } catch let failure as CommandFailure {
            throw failure
        } catch is CancellationError {
            throw CancellationError()
        } catch {
            throw CommandFailure(failure(error))
        }
    }

    /// - Throws: ``ConfigurationFailure`` if this cannot be the address of a node.
    private func checkAddress() throws(ConfigurationFailure) {
        guard let parts = URLComponents(string: url, encodingInvalidCharacters: false),
            ["http", "https"].contains(parts.scheme?.lowercased()), parts.host?.isEmpty == false,
            (1...65_535).contains(parts.port ?? 80)
        else {
            throw ConfigurationFailure("url: \"\(url)\" is not http://HOST:PORT, such as http://127.0.0.1:7070")
        }
    }

    /// Why there is no answer, and what to do about it.
    private func failure(_ error: any Error) -> String {
        if let reason = Self.handshakeReason(error) {
            return "TLS with \(url) failed (\(reason)); nodes serve plain HTTP, so write http:// instead of https://"
        }
        if error as? HTTPClientError == .remoteConnectionClosed {
            return
                "\(url) closed the connection; the node may have stopped. If this is its --listen port, use its --http port instead"
        }
        if error is HTTPParserError {
            return "\(url) does not answer in HTTP; if this is a node's --listen port, use its --http port instead"
        }
        return "no node answers at \(url) (\(RequestFailure.reason(error))); start one with: dataprism dev FILE.sql"
    }

    /// The TLS library's reason in words, without the place in its source code. nil for other errors.
    private static func handshakeReason(_ error: any Error) -> String? {
        let text = "\(error)"
        guard text.contains("handshakeFailed") else { return nil }
        guard let name = text.firstRange(of: "OPENSSL_internal:") else { return "the handshake failed" }
        return text[name.upperBound...].prefix { $0.isLetter || $0 == "_" }.lowercased().replacing("_", with: " ")
    }

    /// The message of an error's JSON body. If `text` is what the error is about, its line follows, with a mark under
    /// the place.
    static func message(_ body: String, about text: String? = nil) -> String {
        guard let row = OrderedRow(body[...]), let message = row["message"] else { return body }
        var lines = message.split(separator: "\n").map { TableText.printable(String($0)) }
        if lines.isEmpty { lines = [""] }
        lines[lines.count - 1] += row["code"].map { " [\(TableText.printable($0))]" } ?? ""
        if let position = row["position"].flatMap({ Int($0) }) {
            if let text, let place = ErrorPlace(position, in: text) {
                lines += place.lines("line \(place.line): ")
            } else {
                lines[lines.count - 1] += " at character \(position)"
            }
        }
        if let hint = row["hint"] { lines.append("  hint: \(TableText.printable(hint))") }
        return lines.joined(separator: "\n")
    }
}

extension NodeClient.Answer {
    init(_ response: HTTPClientResponse) async throws {
        let data = try await response.body.collect(upTo: NodeClient.answerBytesMax)
        self.init(status: Int(response.status.code), headers: [:], body: String(buffer: data))
        for (name, value) in response.headers { headers[name.lowercased()] = value }
    }
}

struct ClientFlags: ParsableArguments {
    @Option(help: ArgumentHelp("The node (default: http://127.0.0.1:7070, or $DATAPRISM_URL).", valueName: "url"))
    var url: String?

    @Flag(help: "Print the node's JSON answer unchanged.")
    var json = false

    var client: NodeClient {
        var address = url ?? ProcessInfo.processInfo.environment["DATAPRISM_URL"] ?? "http://127.0.0.1:7070"
        if !address.contains("://") { address = "http://" + address }
        while address.hasSuffix("/") { address.removeLast() }
        return NodeClient(url: address)
    }
}

/// `dataprism status`.
struct StatusCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "status", abstract: "Shows what a node is doing.",
        discussion: """
            Examples:
              dataprism status
              dataprism status --json | jq .views
            """)

    @OptionGroup var flags: ClientFlags

    func run() async throws {
        let answer = try await flags.client.request("GET", "/status")
        guard answer.status == 200 else { throw CommandFailure(answer: answer.body) }
        if flags.json { return print(answer.body, terminator: answer.body.hasSuffix("\n") ? "" : "\n") }
        guard let status = try JSONSerialization.jsonObject(with: Data(answer.body.utf8)) as? [String: Any] else {
            return print(answer.body)
        }
        func number(_ value: Any?) -> String { (value as? NSNumber).map { Display.count($0.int64Value) } ?? "–" }
        print(
            "phase \(status["phase"] ?? "?"), epoch \(number(status["committedEpoch"])), \(number(status["recordsPerSecond"])) records/s, \(number((status["memoryBytes"] as? NSNumber).map { NSNumber(value: $0.int64Value >> 20) })) MB"
        )
        if let trouble = status["logTrouble"] as? [String: Any] {
            let kind = (trouble["kind"] as? String).flatMap { LogTrouble.Kind(rawValue: $0) }
            print(
                "\(kind?.text ?? "the log has trouble") (\(TableText.printable("\(trouble["message"] ?? "")")))")
        }
        for warning in status["warnings"] as? [String] ?? [] { print("warning: \(TableText.printable(warning))") }
        if let memory = status["memory"] as? [String: Any] {
            func size(_ key: String) -> String {
                "\(Display.count(((memory[key] as? NSNumber)?.int64Value ?? 0) >> 20)) MB"
            }
            print(
                "memory: views \(size("views")) of \(size("viewsMax")); queries \(size("queries")), answers \(size("answers")), buffers \(size("buffers")) of \(size("othersMax"))"
            )
        }
        func table(_ title: String, _ key: String, _ columns: [(String, ([String: Any]) -> String)]) {
            guard let entries = status[key] as? [String: [String: Any]], !entries.isEmpty else { return }
            print("")
            let cells = entries.sorted { $0.key < $1.key }.map { name, fields in [name] + columns.map { $0.1(fields) } }
            let texts: Set<String> = ["node", "state", "stopped", "last error"]
            let numbers = columns.indices.filter { !texts.contains(columns[$0].0) }.map { $0 + 1 }
            TableText.show([title] + columns.map(\.0), cells, numbers: Set(numbers))
        }
        table(
            "view", "views",
            [
                ("rows", { number($0["rows"]) }), ("bytes", { number($0["bytes"]) }),
                ("state", Self.state),
            ])
        table(
            "source", "sources",
            [
                ("read", "read"), ("applied", "applied"), ("late", "late"), ("skewed", "skewed"),
                ("malformed", "malformed"),
            ].map { title, key in
                (title, { number(($0["counters"] as? [String: Any])?[key]) })
            } + [
                ("lag", { number($0["lag"]) }), ("oldest", { Display.age(($0["oldestAge"] as? NSNumber)?.int64Value) }),
                ("stopped", { "\($0["failure"] ?? "")" }),
            ])
        table(
            "connector", "connectors",
            [
                ("node", { "\($0["node"] ?? "")" }), ("state", { "\($0["state"] ?? "")" }),
                ("records", { number($0["records"]) }),
                ("restarts", { number($0["restarts"]) }),
                ("behind", { Display.lag(($0["lag"] as? NSNumber)?.int64Value) }),
                ("last error", { "\($0["lastError"] ?? "")" }),
            ])
        table("sink", "sinks", [("rows", { number($0["rows"]) })])
        let notes = Self.notes(status).flatMap(\.lines)
        if !notes.isEmpty { print("\n" + notes.joined(separator: "\n")) }
    }

    private static func notes(_ status: [String: Any]) -> [InputNotes] {
        let connectors = status["connectors"] as? [String: [String: Any]] ?? [:]
        let sources = status["sources"] as? [String: [String: Any]] ?? [:]
        return Set(sources.keys).union(connectors.keys).sorted().compactMap { name in
            InputNotes(
                table: name, notes: connectors[name]?["notes"] as? [String] ?? [],
                fields: (sources[name]?["unknownFields"] as? [String: NSNumber] ?? [:]).mapValues(\.int64Value))
        }
    }

    private static func state(_ view: [String: Any]) -> String {
        if let failure = view["failure"] as? String { return failure }
        if (view["isActive"] as? Bool) != true { return "building" }
        let stopped = view["stoppedTables"] as? [String] ?? []
        return stopped.isEmpty ? "active" : "stale: \(stopped.joined(separator: ", ")) stopped"
    }
}
