internal import Actors
internal import AsyncHTTPClient
internal import Dataflow
internal import Foundation
internal import Log
internal import NIOCore
internal import NIOHTTP1
internal import Synchronization

/// The HTTP client with which sources poll a web API, and SQL functions call a service. It logs in, keeps to its share
/// of the rate limit, follows redirects, and waits when the API tells it to. Use an instance from one task only.
final class APIClient {
    struct Answer: Sendable {
        let url: URL
        let status: UInt
        let headers: HTTPHeaders
        var body: [UInt8] = []
    }

    private let options: OptionValues
    private let outbound: OutboundAccess
    /// The source's task, through whose stored positions all tasks learn of a `Retry-After`. It is nil outside a
    /// source.
    private let task: SourceTask?
    /// The least time between two requests, in microseconds.
    private let spacing: Int64
    private var next: Int64
    var token: OAuthClient.Token?

    private static let triesMax: Int = 10

    /// - Parameter sharers: how many clients share the rate limit.
    init(_ options: OptionValues, _ outbound: OutboundAccess, _ task: SourceTask?, sharers: Int = 1) {
        self.options = options
        self.outbound = outbound
        self.task = task
        let one: Int64 = options.text("rate_limit").flatMap { Double($0) }.map { Int64(1_000_000 / $0) } ?? 0
        (spacing, next) = (one * Int64(sharers), WallClock.microseconds + one * Int64(task?.index ?? 0))
    }

    /// The address without its query, which may hold a token.
    static func shown(_ url: URL) -> String { String(url.absoluteString.prefix { $0 != "?" }) }

    /// Returns the beginning of an error's body for a message. Secrets are masked, because an API may repeat the token
    /// that it refuses.
    static func shown(_ body: [UInt8], without secrets: HTTPHeaders) -> String {
        var text: String = String(decoding: body.prefix(16 << 10), as: UTF8.self)
        for header in secrets {
            if let word: Substring = header.value.split(separator: " ").last, word.count >= 4 {
                text.replace(word, with: "***")
            }
        }
        return String(text.prefix(200))
    }

    private func secret(_ name: String) throws(ConnectorError) -> String? {
        try options.text(name).map { (reference) throws(ConnectorError) in try outbound.secrets.value(reference) }
    }

    static func basic(_ user: String, _ password: String) -> String {
        "Basic " + Base64.encode("\(user):\(password)".utf8)
    }

    func logIn() async throws(ConnectorError) -> HTTPHeaders {
        var headers: HTTPHeaders = HTTPHeaders(
            try HTTPSink.headers(try secret("headers") ?? "", of: "source").map { ($0.name, $0.value) })
        if let text: String = try secret("token") {
            headers.replaceOrAdd(name: "Authorization", value: "Bearer " + text)
        }
        if let user: String = options.text("user") {
            headers.replaceOrAdd(name: "Authorization", value: Self.basic(user, try secret("password") ?? ""))
        }
        guard let url: URL = options.text("oauth_url").flatMap({ URL(string: $0) }) else { return headers }
        if token?.isFresh != true { token = try await newToken(url) }
        headers.replaceOrAdd(name: "Authorization", value: "Bearer " + (token?.text ?? ""))
        return headers
    }

    private func newToken(_ url: URL) async throws(ConnectorError) -> OAuthClient.Token {
        let client = OAuthClient(
            id: options.text("oauth_client_id") ?? "", secret: try secret("oauth_client_secret") ?? "",
            scope: options.text("oauth_scope"))
        var status: UInt = 0
        let granted: OAuthClient.Token? = try await client.requestToken(placements: [.header, .form]) {
            (headers, form) async throws(ConnectorError) -> [UInt8]? in
            let answer: Answer = try await whole(url, try await send(url, headers, form: form))
            status = answer.status
            return status == 200 ? answer.body : nil
        }
        if let granted { return granted }
        throw ConnectorError(
            "\(Self.shown(url)) gives no OAuth token: it answers \(status). Check the client's id and secret")
    }

    private var timeout: Int64 { min(options.text("timeout").flatMap(OptionType.microseconds) ?? 30_000_000, 1 << 40) }

    private static func endpoint(of url: URL) throws(ConnectorError) -> HTTPEndpoint {
        guard url.host != nil, ["http", "https"].contains(url.scheme?.lowercased()) else {
            throw ConnectorError("\(shown(url)) is not an HTTP address")
        }
        return try HTTPEndpoint(url.absoluteString)
    }

    func addresses(of url: URL) async throws(ConnectorError) -> [String] {
        try await outbound.addresses(of: try Self.endpoint(of: url))
    }

    /// Sends one request. With `known` addresses, the request goes out at most once, and the error has `isMissing` set
    /// if the request cannot have arrived.
    func send(_ url: URL, _ headers: HTTPHeaders, form: String? = nil, to known: [String]? = nil)
        async throws(ConnectorError)
        -> HTTPClientResponse
    {
        let endpoint: HTTPEndpoint = try Self.endpoint(of: url)
        var request: HTTPClientRequest = HTTPClientRequest(url: url.absoluteString)
        request.headers = headers
        if !headers.contains(name: "User-Agent") { request.headers.add(name: "User-Agent", value: "dataprism") }
        if let form { (request.method, request.body) = (.POST, .bytes(ByteBuffer(string: form))) }
        let all: [String] = if let known { known } else { try await addresses(of: url) }
        do {
            return try await endpoint.send(request, to: all, timeout: .microseconds(timeout), atMostOnce: known != nil)
            { $0 }
        } catch {
            throw ConnectorError(
                "cannot ask \(Self.shown(url)): \(error.reason)", isMissing: known != nil && !error.mayHaveArrived)
        }
    }

    /// Passes the parts of a body to `take`. Fails if nothing arrives for the length of the timeout. With `isWhole`,
    /// the whole body must arrive within the timeout.
    func read(
        _ response: HTTPClientResponse, of url: URL, isWhole: Bool,
        _ take: (ByteBuffer) async throws(ConnectorError) -> Void
    ) async throws(ConnectorError) {
        let (limit, watch): (Int64, Watch) = (timeout, Watch())
        typealias Parts = AsyncThrowingStream<ByteBuffer, any Error>
        let (parts, sender) = Parts.makeStream(bufferingPolicy: .bufferingOldest(1))
        let (demands, demand) = AsyncStream<Void>.makeStream(bufferingPolicy: .bufferingOldest(1))
        let reader: Task<Void, Never> = Task {
            do {
                var asked: AsyncStream<Void>.Iterator = demands.makeAsyncIterator()
                for try await part in response.body {
                    sender.yield(part)
                    guard await asked.next() != nil else { return }
                    if !isWhole { watch.last.store(WallClock.microseconds, ordering: .relaxed) }
                }
                sender.finish()
            } catch {
                sender.finish(throwing: error)
            }
        }
        let timer: Task<Void, any Error> = Task {
            while case let rest = watch.last.load(ordering: .relaxed) + limit - WallClock.microseconds, rest > 0 {
                try await Task.sleep(for: .microseconds(rest))
            }
            sender.finish(throwing: HTTPClientError.deadlineExceeded)
        }
        defer {
            reader.cancel()
            timer.cancel()
        }
        do {
            for try await part in parts {
                try await take(part)
                demand.yield()
            }
        } catch {
            throw error as? ConnectorError
                ?? ConnectorError("cannot read \(Self.shown(url)): \(RequestFailure.reason(error))")
        }
        guard !Task.isCancelled else { throw .cancelled }
    }

    private final class Watch: Sendable {
        let last: Atomic<Int64> = Atomic(WallClock.microseconds)
    }

    func whole(_ url: URL, _ response: HTTPClientResponse) async throws(ConnectorError) -> Answer {
        let bytesMax: Int = options.text("max_bytes").flatMap { Int($0) } ?? 1 << 20
        var answer: Answer = Answer(url: url, status: response.status.code, headers: response.headers)
        try await read(response, of: url, isWhole: true) { (part) throws(ConnectorError) in
            guard answer.body.count + part.readableBytes <= bytesMax else {
                throw ConnectorError(
                    "\(Self.shown(url)) answers with more than \(bytesMax) bytes: ask for smaller pages, or raise max_bytes"
                )
            }
            part.withUnsafeReadableBytes { answer.body.append(contentsOf: $0) }
        }
        return answer
    }

    /// Asks until the answer is 2xx or 304, and returns that answer with its body unread. Only the server of `home`
    /// gets secrets.
    func open(_ url: URL, home: URL, _ more: HTTPHeaders = [:]) async throws(ConnectorError) -> (
        url: URL, response: HTTPClientResponse
    ) {
        var (url, hasRenewed, status): (URL, Bool, UInt) = (url, false, 0)
        for attempt in 0..<Self.triesMax {
            try await pace()
            let isHome: Bool = url.scheme == home.scheme && url.host == home.host && url.port == home.port
            let secrets: HTTPHeaders = isHome ? try await logIn() : [:]
            var headers: HTTPHeaders = secrets
            headers.add(contentsOf: more)
            let response: HTTPClientResponse = try await send(url, headers)
            status = response.status.code
            if (200...299).contains(status) || status == 304 { return (url, response) }
            let answer: Answer = try await whole(url, response)
            let asked: Duration? = Self.wait(after: answer)
            if (300...399).contains(status), let place: String = answer.headers.first(name: "Location"),
                let other: URL = URL(string: place, relativeTo: url)
            {
                url = other.absoluteURL
            } else if status == 401, token != nil, !hasRenewed {
                (token, hasRenewed) = (nil, true)
            } else if let task, status == 429 || asked != nil {
                var batch: TaskBatch = TaskBatch()
                let until: Int64 =
                    WallClock.microseconds + (asked?.components.seconds ?? 1 << min(attempt, 5)) * 1_000_000
                batch.set("wait \(task.index)", to: Array("\(until)".utf8))
                try await task.append(batch)
            } else {
                var refusal: ConnectorError = ConnectorError(
                    "\(Self.shown(url)) answers \(status): \(Self.shown(answer.body, without: secrets))",
                    isMissing: status == 404)
                refusal.status = status
                throw refusal
            }
        }
        throw ConnectorError("\(Self.shown(url)) still answers \(status) after \(Self.triesMax) requests")
    }

    static func wait(after answer: Answer) -> Duration? {
        PostAnswer(status: 0, retryAfter: answer.headers.first(name: "Retry-After")).retryAfter ?? untilReset(answer)
    }

    /// How long it takes until a quota that is used up begins anew. APIs name the seconds, or a time since 1970.
    private static func untilReset(_ answer: Answer) -> Duration? {
        guard answer.status == 403 || answer.status == 429 else { return nil }
        for name in ["X-RateLimit", "X-Rate-Limit", "RateLimit"]
        where answer.headers.first(name: name + "-Remaining") == "0" {
            guard var reset: Double = answer.headers.first(name: name + "-Reset").flatMap({ Double($0) }),
                reset.isFinite
            else { continue }
            if reset > 1e12 { reset /= 1000 }
            if reset > 1e9 { reset -= Double(WallClock.microseconds) / 1e6 }
            return .seconds(Int(min(max(reset, 1), 3600).rounded(.up)))
        }
        return nil
    }

    private func pace() async throws(ConnectorError) {
        while true {
            var until: Int64 = next
            if let task {
                let positions: [String: [UInt8]] = try await task.positions()
                for index in 0..<task.count {
                    until = max(
                        until, positions["wait \(index)"].flatMap { Int64(String(decoding: $0, as: UTF8.self)) } ?? 0)
                }
            }
            let now: Int64 = WallClock.microseconds
            guard until > now else { return next = now + spacing }
            try await ConnectorError.sleep(for: .microseconds(until - now))
        }
    }
}
