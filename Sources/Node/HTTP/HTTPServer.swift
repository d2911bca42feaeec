internal import Hummingbird
internal import HummingbirdCore
internal import Logging
internal import NIOCore

/// Creates the Hummingbird server that listens on the node's HTTP port, and runs the routes of ``HTTPAPI``.
enum HTTPServer {
    /// The most bytes of a request's header, including its path and query.
    static let headerBytesMax = 16 << 10
    static let name: String = "dataprism"

    /// Returns a server for `api`. The server calls `listening` with its port once it takes requests.
    static func application(
        _ api: HTTPAPI, logger: Logger, listening: @escaping @Sendable (Int) async -> Void
    ) -> some ApplicationProtocol {
        let reports = logger
        var logger = logger
        // The node itself reports that the server runs.
        logger.logLevel = max(logger.logLevel, .warning)
        var limits = api.connections
        limits.bodyTime = api.bodies.time
        let connections = limits
        let way = PushShortcut.Shared(
            pushes: SmallPushes(api.runtime), metrics: api.requests, settings: api.settings, gate: api.gate)
        return Application(
            responder: api.router().buildResponder(),
            server: HTTPServerBuilder { ClientChannel(responder: $0, limits: connections, way: way) },
            configuration: ApplicationConfiguration(
                address: .hostname(api.settings.host, port: api.settings.port), serverName: name),
            onServerRunning: { channel in
                channel.eventLoop.execute {
                    do {
                        try channel.pipeline.syncOperations.addHandler(AcceptWatch(reports), position: .first)
                    } catch {
                        reports.debug("nobody watches refused connections", metadata: ["error": "\(error)"])
                    }
                }
                await listening(channel.localAddress?.port ?? api.settings.port)
            },
            logger: logger)
    }
}
