internal import Actors
internal import CHiredis
internal import Dataflow
internal import NIOCore
internal import NIOPosix
internal import NIOSSL
internal import Synchronization

/// A connection to Redis, through which the sink and its verification send batches of commands. The library hiredis
/// parses the answers. The socket is NIO's, because Debian's hiredis has no TLS.
final class RedisLink: Sendable {
    private let channel: any Channel
    private let ending = Ending()
    private let address: String

    /// How long Redis may take for a transaction.
    private static let timeout: TimeAmount = .seconds(60)

    init(_ access: BrokerAccess) async throws(ConnectorError) {
        address = access.address
        let (authorities, certificate, key): (String?, String?, String?) = (
            try access.secret("ssl_ca_pem"), try access.secret("ssl_certificate_pem"), try access.secret("ssl_key_pem")
        )
        do {
            var settings: TLSConfiguration = TLSConfiguration.makeClientConfiguration()
            if let authorities {
                settings.trustRoots = .certificates(try NIOSSLCertificate.fromPEMBytes(Array(authorities.utf8)))
            }
            if let certificate, let key {
                settings.certificateChain = try NIOSSLCertificate.fromPEMBytes(Array(certificate.utf8)).map {
                    .certificate($0)
                }
                settings.privateKey = .privateKey(try NIOSSLPrivateKey(bytes: Array(key.utf8), format: .pem))
            }
            let tls: NIOSSLContext? = access.usesTLS ? try NIOSSLContext(configuration: settings) : nil
            let isAddress: Bool = access.host.contains(":") || access.host.allSatisfy { $0.isNumber || $0 == "." }
            channel = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton).connectTimeout(
                .seconds(5)
            )
            .channelInitializer { [ending] channel in
                channel.eventLoop.makeCompletedFuture {
                    if let tls {
                        try channel.pipeline.syncOperations.addHandler(
                            NIOSSLClientHandler._makeSSLClientHandler(
                                context: tls, serverHostname: isAddress ? nil : access.host
                            ) {
                                ServerIdentity.check($1, isFor: access.host)
                            })
                    }
                    try channel.pipeline.syncOperations.addHandler(Answers(ending))
                }
            }.connect(host: access.target, port: access.port).get()
        } catch {
            throw ConnectorError("Redis \(address): \(BrokerAccess.unreachable): \(RequestFailure.reason(error))")
        }
        if let password: String = try access.secret("password") {
            _ = try await ask(["AUTH"] + (access.user.map { [$0] } ?? []) + [password])
        }
        let database: String = access.options.text("database") ?? "0"
        _ = try await ask(database == "0" ? ["PING"] : ["SELECT", database])
    }

    deinit { channel.close(promise: nil) }

    var isOpen: Bool { channel.isActive }

    func ask(_ words: [String]) async throws(ConnectorError) -> String? {
        var bytes: [UInt8] = []
        RedisCommands.append(words, to: &bytes)
        return try await send(bytes, count: 1)
    }

    /// Sends the commands, and returns all texts of each command's answer.
    func answers(to commands: [[[UInt8]]]) async throws(ConnectorError) -> [[[UInt8]]] {
        guard !commands.isEmpty else { return [] }
        var bytes: [UInt8] = []
        for words in commands { RedisCommands.append(words: words, to: &bytes) }
        return try await send(bytes, count: commands.count, keepsAll: true).all
    }

    /// Sends `count` encoded commands. Returns the text of the last answer, which is empty for an array, and nil for a
    /// null.
    func send(_ commands: [UInt8], count: Int) async throws(ConnectorError) -> String? {
        try await send(commands, count: count, keepsAll: false).last
    }

    private func send(_ commands: [UInt8], count: Int, keepsAll: Bool) async throws(ConnectorError) -> Answers.Texts {
        let (channel, ending): (any Channel, Ending) = (channel, ending)
        do {
            return try await withTaskCancellationHandler {
                try await channel.eventLoop.flatSubmit {
                    let promise: EventLoopPromise<Answers.Texts> = channel.eventLoop.makePromise()
                    do {
                        guard channel.isActive else {
                            throw ending.error.withLock { $0 } ?? ChannelError.ioOnClosedChannel
                        }
                        try channel.pipeline.syncOperations.handler(type: Answers.self).expect(
                            count, keepsAll: keepsAll, promise)
                    } catch {
                        promise.fail(error)
                    }
                    let timer: Scheduled<Void> = channel.eventLoop.scheduleTask(in: Self.timeout) {
                        channel.pipeline.fireErrorCaught(ConnectorError("no answer has come within a minute"))
                    }
                    channel.writeAndFlush(ByteBuffer(bytes: commands), promise: nil)
                    return promise.futureResult.always { _ in timer.cancel() }
                }.get()
            } onCancel: {
                channel.pipeline.fireErrorCaught(ConnectorError.cancelled)
            }
        } catch {
            throw ConnectorError("Redis \(address): \(RequestFailure.reason(error))")
        }
    }
}

/// Why a connection has ended. The handshake may fail before anything is asked.
private final class Ending: Sendable {
    let error = Mutex<(any Error)?>(nil)
}

/// Counts answers. The first error ends the connection.
private final class Answers: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias Texts = (last: String?, all: [[[UInt8]]])

    private let reader: UnsafeMutablePointer<redisReader>? = redisReaderCreate()
    private var missing: Int = 0
    private var promise: EventLoopPromise<Texts>?
    /// The texts of all answers, or nil if the caller does not want them.
    private var all: [[[UInt8]]]?
    private let ending: Ending

    init(_ ending: Ending) { self.ending = ending }

    deinit { redisReaderFree(reader) }

    func expect(_ count: Int, keepsAll: Bool, _ promise: EventLoopPromise<Texts>) {
        (missing, self.promise, all) = (count, promise, keepsAll ? [] : nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        Self.unwrapInboundIn(data).withUnsafeReadableBytes {
            _ = redisReaderFeed(reader, $0.assumingMemoryBound(to: CChar.self).baseAddress, $0.count)
        }
        while true {
            var next: UnsafeMutableRawPointer?
            guard redisReaderGetReply(reader, &next) == REDIS_OK else {
                return errorCaught(context: context, error: ConnectorError("the server does not answer as Redis does"))
            }
            guard let reply: redisReply = next?.load(as: redisReply.self) else { return }
            defer { freeReplyObject(next) }
            let parts: UnsafeBufferPointer<UnsafeMutablePointer<redisReply>?> = .init(
                start: reply.element, count: reply.elements)
            let failed: redisReply? = parts.lazy.compactMap { $0?.pointee }.first { $0.type == REDIS_REPLY_ERROR }
            guard failed == nil, reply.type != REDIS_REPLY_ERROR else {
                return errorCaught(context: context, error: ConnectorError(Self.text(failed ?? reply)))
            }
            missing -= 1
            all?.append(Self.texts(reply))
            if missing == 0 {
                promise.take()?.succeed((reply.type == REDIS_REPLY_NIL ? nil : Self.text(reply), all.take() ?? []))
            }
        }
    }

    private static func texts(_ reply: redisReply) -> [[UInt8]] {
        if let text = reply.str { return [Array(UnsafeRawBufferPointer(start: text, count: reply.len))] }
        return UnsafeBufferPointer(start: reply.element, count: reply.elements).compactMap { $0?.pointee }.flatMap(
            texts)
    }

    private static func text(_ reply: redisReply) -> String {
        String(
            decoding: UnsafeRawBufferPointer(start: reply.str, count: reply.str == nil ? 0 : reply.len), as: UTF8.self)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        ending.error.withLock { $0 = $0 ?? error }
        promise.take()?.fail(error)
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        promise.take()?.fail(ConnectorError("the server has closed the connection"))
    }
}
