internal import Coordination
internal import Glibc
internal import Lake
internal import NIOCore
internal import NIOHTTP1

/// A fast path for *pushes*, the HTTP requests that send records to a table (`POST /topics/{topic}/records`). Many
/// clients send only a few records at a time, and the usual path through the server's tasks, middleware and routes then
/// costs several times as much as storing the records. This channel handler recognizes such a small request, hands it
/// straight to ``SmallPushes``, which stores it, and writes the answer itself.
///
/// This handler refuses nothing. A request with anything that a middleware or the route would have to examine takes the
/// usual path.
final class PushShortcut: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias InboundOut = HTTPServerRequestPart
    typealias OutboundIn = HTTPServerResponsePart
    typealias OutboundOut = HTTPServerResponsePart

    /// What all connections share.
    struct Shared: Sendable {
        var pushes: SmallPushes
        var metrics: RequestMetrics
        var settings: NodeSettings
        var gate: Gate
    }

    private struct Request {
        var head: HTTPRequestHead
        var topic: String
        var mayDelete: Bool = false
        var body: [UInt8] = []
        var began: NIODeadline
    }

    private enum State {
        case passing
        case reading(Request)
        case writing(Request)
    }

    /// Input that has arrived behind a push that is being written.
    private enum Held {
        case part(HTTPServerRequestPart)
        case event(Any)
        case error(any Error)
    }

    private static let specialHeaders: Set<String> = [
        "content-encoding", "expect", "idempotency-key", "origin", "sec-fetch-site",
        "transfer-encoding",
        "upgrade",
    ]
    /// At least one request in this interval takes the usual path, so that the server does not close the connection as
    /// idle.
    private static let showingInterval: TimeAmount = .seconds(10)

    private let way: Shared
    private let connection: ClientConnection
    private var state: State = .passing
    private var held: CircularBuffer<Held> = []
    private var wantsRead: Bool = false
    /// The number of requests on the usual path that are not fully answered. A push must not overtake them.
    private var passed: Int = 0
    private var lastPassed: NIODeadline = .now()
    private var isQuiescing: Bool = false

    init(_ way: Shared, _ connection: ClientConnection) { (self.way, self.connection) = (way, connection) }

    // MARK: Incoming

    func channelRead(context: ChannelHandlerContext, data: NIOAny) { take(.part(Self.unwrapInboundIn(data)), context) }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) { take(.event(event), context) }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { take(.error(error), context) }

    private func take(_ input: Held, _ context: ChannelHandlerContext) {
        switch (exchange(&state, with: .passing), input) {
        case (.writing(let request), _):
            state = .writing(request)
            held.append(input)
        case (.reading(var request), .part(.body(let buffer))):
            buffer.withUnsafeReadableBytes { request.body.append(contentsOf: $0) }
            state = .reading(request)
        case (.reading(let request), .part(.end)):
            state = .writing(request)
            let bound: NIOLoopBound<(PushShortcut, ChannelHandlerContext)> = NIOLoopBound(
                (self, context), eventLoop: context.eventLoop)
            let push: SmallPushes.Push = SmallPushes.Push(
                body: request.body, mayDelete: request.mayDelete, origin: Self.split(request.head.uri).origin,
                loop: context.eventLoop
            ) {
                bound.value.0.finish($0, bound.value.1)
            }
            way.pushes.add(push, to: request.topic)
        case (.reading(let request), _):
            pass(request, context)
            take(input, context)
        case (.passing, .part(.head(let head))):
            let now: NIODeadline = .now()
            let mayOvertake: Bool = passed == 0 && !isQuiescing && context.channel.isWritable
            if mayOvertake, now - lastPassed < Self.showingInterval, let topic: String = topic(of: head),
                let mayDelete: Bool = permission(head, topic)
            {
                state = .reading(Request(head: head, topic: topic, mayDelete: mayDelete, began: now))
            } else {
                pass(Request(head: head, topic: "", began: now), context)
            }
        case (.passing, .part(let part)): context.fireChannelRead(Self.wrapInboundOut(part))
        case (.passing, .event(let event)):
            if event is ChannelShouldQuiesceEvent { isQuiescing = true }
            context.fireUserInboundEventTriggered(event)
        case (.passing, .error(let error)): context.fireErrorCaught(error)
        }
    }

    /// Passes the part of a request that has arrived on to the usual path.
    private func pass(_ request: Request, _ context: ChannelHandlerContext) {
        passed += 1
        lastPassed = .now()
        context.fireChannelRead(Self.wrapInboundOut(.head(request.head)))
        if !request.body.isEmpty {
            context.fireChannelRead(Self.wrapInboundOut(.body(ByteBuffer(bytes: request.body))))
        }
    }

    /// Returns whether the client may also delete rows, or nil unless the route has already let it push to this topic.
    private func permission(_ head: HTTPRequestHead, _ topic: String) -> Bool? {
        way.gate.known(head.headers.first(name: "authorization"), connection.peer(of: head.headers), connection)
            .flatMap { $0.rights == nil ? true : $0.pushes[topic] }
    }

    /// Splits off the URI's query if that consists only of an `origin` without escapes.
    private static func split(_ uri: String) -> (path: Substring, origin: String?) {
        let query: String = "?origin="
        guard let mark: String.Index = uri.utf8.firstIndex(of: UInt8(ascii: "?")),
            uri.utf8[mark...].starts(with: query.utf8),
            !uri.utf8[mark...].contains(where: { "&#%+".utf8.contains($0) })
        else { return (uri[...], nil) }
        return (uri[..<mark], String(decoding: uri.utf8[mark...].dropFirst(query.utf8.count), as: UTF8.self))
    }

    /// The topic, if the request is a small, plain push.
    private func topic(of head: HTTPRequestHead) -> String? {
        let (prefix, suffix): (String, String) = ("/topics/", "/records")
        let path: Substring.UTF8View = Self.split(head.uri).path.utf8
        guard head.method == .POST, head.version == .http1_1, path.starts(with: prefix.utf8),
            path.suffix(suffix.utf8.count).elementsEqual(suffix.utf8)
        else { return nil }
        let name: [UInt8] = Array(path.dropFirst(prefix.utf8.count).dropLast(suffix.utf8.count))
        guard !name.contains(where: { "/?#%".utf8.contains($0) }) else { return nil }
        var (isSmall, hosts): (Bool, Int) = (false, 0)
        for (header, value) in head.headers {
            switch header.lowercased() {
            case "content-length": isSmall = ConnectionWatch.timesBody(of: Int(value))
            case "host":
                guard FailureMiddleware.serves(value, way.settings) else { return nil }
                hosts += 1
            case "content-type":
                guard RecordRoutes.charset(of: value) == nil, !ArrowStreamWriter.isNamed(in: value) else { return nil }
            case "connection":
                guard value.lowercased() == "keep-alive" else { return nil }
            case let other:
                guard !Self.specialHeaders.contains(other) else { return nil }
            }
        }
        return isSmall && hosts == 1 ? String(decoding: name, as: UTF8.self) : nil
    }

    // MARK: Outgoing

    private func finish(_ answer: SmallPushes.Answer, _ context: ChannelHandlerContext) {
        guard case .writing(let request) = exchange(&state, with: .passing) else { return }
        var needsCompletion: Bool = !held.isEmpty
        switch answer {
        case .stored(let body): respond(to: request, 200, body, context)
        case .failed(let failure): respond(to: request, failure.status, failure.json.line, context)
        case .declined:
            guard context.channel.isActive else { return }
            pass(request, context)
            context.fireChannelRead(Self.wrapInboundOut(.end(nil)))
            needsCompletion = true
        }
        guard context.channel.isActive else { return }
        for input in exchange(&held, with: []) { take(input, context) }
        if needsCompletion { context.fireChannelReadComplete() }
        if exchange(&wantsRead, with: false) { read(context: context) }
    }

    private func respond(to request: Request, _ status: Int, _ body: ByteBuffer, _ context: ChannelHandlerContext) {
        var headers: HTTPHeaders = [
            "Content-Type": "application/json", "Content-Length": String(body.readableBytes), "Date": Self.date,
            "Server": HTTPServer.name,
        ]
        if Failure.invitesRetry(status) { headers.add(name: "Retry-After", value: "1") }
        let head: HTTPResponseHead = HTTPResponseHead(
            version: .http1_1, status: .init(statusCode: status), headers: headers)
        way.metrics.record(RecordRoutes.path, status, .nanoseconds((NIODeadline.now() - request.began).nanoseconds))
        guard context.channel.isActive else { return }
        context.write(Self.wrapOutboundOut(.head(head)), promise: nil)
        context.write(Self.wrapOutboundOut(.body(.byteBuffer(body))), promise: nil)
        context.writeAndFlush(Self.wrapOutboundOut(.end(nil)), promise: nil)
    }

    private static var date: String {
        var (now, parts): (time_t, tm) = (time(nil), tm())
        gmtime_r(&now, &parts)
        return String(unsafeUninitializedCapacity: 32) { text in
            text.withMemoryRebound(to: CChar.self) {
                strftime($0.baseAddress.unsafelyUnwrapped, $0.count, "%a, %d %b %Y %H:%M:%S GMT", &parts)
            }
        }
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        if case .end = Self.unwrapOutboundIn(data) { passed -= 1 }
        context.write(data, promise: promise)
    }

    /// Stops reading from a client that sends ahead, until the requests that it has sent are taken.
    func read(context: ChannelHandlerContext) {
        if held.isEmpty { context.read() } else { wantsRead = true }
    }
}
