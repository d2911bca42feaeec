internal import Hummingbird
internal import NIOCore

/// Gives a handler the request's connection.
struct NodeRequestContext: RequestContext {
    var coreContext: CoreRequestContextStorage
    let channel: any Channel
    var peer: ClientPeer
    /// ``GateMiddleware`` sets it.
    var admission: Admission?

    init(source: ApplicationRequestContextSource) {
        coreContext = .init(source: source)
        channel = source.channel
        peer = ClientConnection.current?.peer ?? ClientPeer(address: "unknown", isPrivate: false)
    }

    /// How often a long request checks that its client is still there.
    private static let interval = Duration.milliseconds(250)

    /// Runs `body`, and cancels it if the client goes away.
    func whileConnected<Value: Sendable>(
        _ body: @escaping @Sendable () async throws -> Value
    ) async throws -> Value {
        try await withThrowingTaskGroup(of: Value?.self) { group in
            group.addTask { try await body() }
            group.addTask { [channel] in
                while channel.isActive { try await Task.sleep(for: Self.interval) }
                return nil
            }
            defer { group.cancelAll() }
            guard let value = try await group.next() ?? nil else { throw CancellationError() }
            return value
        }
    }
}
