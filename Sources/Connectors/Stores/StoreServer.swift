internal import Actors
internal import AsyncHTTPClient
internal import Dataflow
internal import NIOCore
internal import NIOHTTP1

/// The HTTP client with which the ClickHouse and OpenSearch sinks (each a ``VersionedStore``) reach their server. It
/// logs in, limits the time and size of answers, and names the server in errors.
struct StoreServer: Sendable {
    struct Answer: Sendable {
        let status: UInt
        var body: [UInt8] = []

        var isGood: Bool { (200...299).contains(status) }
    }

    let options: OptionValues
    private let product: String
    private let url: String
    private let outbound: OutboundAccess

    static let options: [ConnectorOption] = [
        ConnectorOption("url", .address, "The server's HTTP or HTTPS address.", example: "url = 'https://server:8443'"),
        ConnectorOption("user", .text, "The user to log in as.").inPlace,
        ConnectorOption("password", .secret, "Where the password is.").inPlace,
    ]

    /// The time limit of an ordinary answer, the time limit of a scan of all rows, and the most bytes of an answer in
    /// memory.
    private static let timeout: Duration = .seconds(120)
    private static let scanTimeout: Duration = .seconds(3_600)
    private static let bytesMax: Int = 256 << 20

    init(_ product: String, _ options: OptionValues, _ outbound: OutboundAccess) {
        let url: String = options.text("url") ?? ""
        self.product = product
        self.options = options
        self.outbound = outbound
        self.url = url.hasSuffix("/") ? url : url + "/"
    }

    func failure(_ message: String) -> ConnectorError {
        Task.isCancelled
            ? .cancelled
            : ConnectorError(
                "\(product) at \(url): \(message.split(whereSeparator: \.isWhitespace).joined(separator: " "))")
    }

    func failure(_ answer: Answer) -> ConnectorError {
        let reason: String =
            FieldPath.text("error.reason", in: answer.body) ?? String(decoding: answer.body.prefix(400), as: UTF8.self)
        return failure("it answers \(answer.status): \(reason.prefix(400))")
    }

    /// Sends a request, and returns the answer. `take` gets a good answer's body as it grows, and removes what it has
    /// used.
    func ask(
        _ method: String, _ path: String, _ body: [UInt8] = [], type: String = "application/json",
        take: (@Sendable (inout [UInt8]) -> Void)? = nil
    ) async throws(ConnectorError) -> Answer {
        do { try HTTPConnector.check(["url": url]) } catch { throw ConnectorError(error.message, isFinal: true) }
        var request: HTTPClientRequest = HTTPClientRequest(url: url + path)
        (request.method, request.headers) = (HTTPMethod(rawValue: method), ["Content-Type": type])
        if !body.isEmpty { request.body = .bytes(ByteBuffer(bytes: body)) }
        let password: String? = try options.text("password").map(outbound.secrets.value)
        if let user: String = options.text("user") ?? password.map({ _ in "default" }) {
            request.headers.add(name: "Authorization", value: APIClient.basic(user, password ?? ""))
        }
        let endpoint = try HTTPEndpoint(url)
        let addresses: [String] = try await outbound.addresses(of: endpoint)
        let response: HTTPClientResponse
        do {
            response = try await endpoint.send(request, to: addresses, timeout: TimeAmount(Self.timeout)) { $0 }
        } catch {
            throw failure(error.reason)
        }
        do { return try await Self.read(response, take) } catch { throw failure(RequestFailure.reason(error)) }
    }

    private static func read(_ response: HTTPClientResponse, _ take: (@Sendable (inout [UInt8]) -> Void)?) async throws
        -> Answer
    {
        try await withThrowingTaskGroup(of: Answer.self) { group in
            group.addTask {
                var answer: Answer = Answer(status: response.status.code)
                for try await part in response.body {
                    part.withUnsafeReadableBytes { answer.body += $0 }
                    if answer.isGood { take?(&answer.body) }
                    guard answer.body.count <= bytesMax else {
                        throw ConnectorError("an answer has more than \(bytesMax >> 20) MiB")
                    }
                }
                try Task.checkCancellation()
                return answer
            }
            group.addTask {
                try await Task.sleep(for: take == nil ? timeout : scanTimeout)
                throw HTTPClientError.deadlineExceeded
            }
            defer { group.cancelAll() }
            return try await group.next() ?? Answer(status: 0)
        }
    }
}
