internal import HummingbirdCore
internal import Logging
internal import NIOCore
internal import NIOSSL

/// Sets up each HTTP connection that the server accepts: it notes the client's address, and installs the handlers for
/// TLS, for the node's own guards and fast path, and for HTTP.
struct ClientChannel: ServerChildChannel {
    struct Value: ServerChildChannelValue {
        let http: HTTP1Channel.Value
        let connection: ClientConnection

        var channel: any Channel { http.channel }
    }

    let responder: HTTPChannelHandler.Responder
    let limits: ConnectionWatch.Limits
    let way: PushShortcut.Shared

    func setup(channel: any Channel, logger: Logger) -> EventLoopFuture<Value> {
        let tls: NIOSSLContext? = way.settings.https?.context
        let connection: ClientConnection = ClientConnection(
            from: channel.remoteAddress, isEncrypted: tls != nil, proxies: way.settings.proxies)
        if let tls {
            do {
                try channel.pipeline.syncOperations.addHandlers(
                    PlainRequestGuard(), NIOSSLServerHandler(context: tls),
                    HandshakeWatch(connection, time: limits.headerTime))
            } catch {
                return channel.eventLoop.makeFailedFuture(error)
            }
        }
        return http(for: connection).setup(channel: channel, logger: logger).map {
            Value(http: $0, connection: connection)
        }
    }

    func handle(value: Value, logger: Logger) async {
        await ClientConnection.$current.withValue(value.connection) {
            await http(for: value.connection).handle(value: value.http, logger: logger)
        }
        Takeover.complete(on: value.channel)
        value.channel.closeFuture.whenComplete { [connection = value.connection] _ in
            connection.admission.with { exchange(&$0, with: nil) }?.release()
        }
    }

    private func http(for connection: ClientConnection) -> HTTP1Channel {
        HTTP1Channel(
            responder: responder,
            configuration: .init(
                additionalChannelHandlers: [ConnectionWatchInstaller(limits, way, connection)],
                idleTimeout: .seconds(300),
                httpDecoderConfiguration: .init(
                    maxHeaderFieldSize: HTTPServer.headerBytesMax, maxHeaderListSize: HTTPServer.headerBytesMax,
                    maxHeaderFieldCount: 200)))
    }
}
