internal import NIOCore
internal import NIOHTTP1

/// A subscriber to a view keeps its HTTP answer open for ever. The HTTP server's task for such a connection holds about
/// 20 kB, which is as much as everything else that the subscriber needs. To save that memory, ``EventStream`` uses this
/// handler to take the connection away from the server.
///
/// The answer's body throws an error on purpose, which ends the server's task. The server would then close the
/// connection, and this handler swallows that request.
final class Takeover: ChannelOutboundHandler, RemovableChannelHandler, Sendable {
    typealias OutboundIn = NIOAny

    private struct TakenOver: Error {}

    private let begin: @Sendable () -> Void

    private init(_ begin: @escaping @Sendable () -> Void) { self.begin = begin }

    /// Takes the connection over. Call this in an answer's body, and let its error propagate. The server stops reading,
    /// so a handler in front of the server's handlers must ask for reads.
    ///
    /// - Parameter begin: is called on the event loop once the server's task has ended.
    static func take(_ channel: any Channel, then begin: @escaping @Sendable () -> Void) async throws -> Never {
        try await channel.eventLoop.submit {
            let pipeline: ChannelPipeline.SynchronousOperations = channel.pipeline.syncOperations
            let encoder: ChannelHandlerContext = try pipeline.context(handlerType: HTTPResponseEncoder.self)
            try channel.syncOptions?.setOption(.autoRead, value: false)
            try pipeline.addHandler(Takeover(begin), position: .before(encoder.handler))
        }.get()
        throw TakenOver()
    }

    /// Completes a takeover, if one was begun. Call this when the server's task for the connection has ended.
    static func complete(on channel: any Channel) {
        channel.pipeline.handler(type: Takeover.self).whenSuccess { takeover in
            channel.pipeline.syncOperations.removeHandler(takeover).whenSuccess(takeover.begin)
        }
    }

    func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) { promise?.succeed() }
}
