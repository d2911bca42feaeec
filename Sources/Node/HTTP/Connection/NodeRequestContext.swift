internal import Hummingbird
internal import NIOCore

/// The context that the router passes to each middleware and route: the request's connection, the client's address, and
/// the client's log-in.
struct NodeRequestContext: RequestContext {
    var coreContext: CoreRequestContextStorage
    let channel: any Channel
    var peer: ClientPeer
    /// The client's log-in, which ``GateMiddleware`` sets.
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
