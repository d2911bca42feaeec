package import Dataflow
internal import Glibc
package import NIOCore
internal import NIOPosix
package import Session
internal import Synchronization

/// The server for PostgreSQL's protocol 3.0, through which `psql` and database drivers reach a node.
///
/// The node starts it with `listen` and ends it with ``stop()``. It creates a ``Connection`` for each client, limits
/// the number of connections, and passes cancel requests to the connection that they name.
package final class PostgresServer: Sendable {
    package static let defaultPort: Int = 5433
    /// The name of the only database, and of the user of a node that asks for no log-in.
    package static let name: String = "dataprism"
    /// How many cancel requests with a wrong key are checked for one connection in a second.
    private static let guessesMax: Int = 20
    /// How long a stop waits for the connections to end.
    private static let stopLimit: Duration = .seconds(3)

    /// Statements run on these threads, so they are not the ones that HTTP and the cluster use.
    private static let loops: MultiThreadedEventLoopGroup = MultiThreadedEventLoopGroup(
        numberOfThreads: max(2, System.coreCount))

    private struct Known {
        let connection: Connection
        let secret: Int32
        /// When the client connected. It is nil once the client has logged in.
        var arrival: ContinuousClock.Instant? = .now
        var guesses: (count: Int, end: ContinuousClock.Instant) = (0, .now)
    }

    private struct State {
        var listener: (any Channel)?
        var isStopping: Bool = false
        var known: [Int32: Known] = [:]
        /// The connections that have not logged in.
        var starting: Set<Int32> = []
        var sessionCount: Int = 0
    }

    let sessions: Sessions
    let memory: MemoryBudget
    let authenticator: any Authenticator
    private let sessionsMax: Int
    private let startingMax: Int
    private let state: Mutex<State> = Mutex(State())

    package init(_ sessions: Sessions, memory: MemoryBudget, authenticator: any Authenticator) {
        self.sessions = sessions
        self.memory = memory
        self.authenticator = authenticator
        // The log and the other ports need files, too.
        let files: Int = sysconf(Int32(_SC_OPEN_MAX))
        (sessionsMax, startingMax) = (min(4096, files / 2), min(1024, files / 8))
    }

    /// Begins to take connections, and returns the port. It takes the first of `ports` that is free. The handler from
    /// `pace` may let clients wait.
    package func listen(
        host: String, ports: [Int], pace: @escaping @Sendable () -> any ChannelHandler
    ) async throws -> Int {
        let bootstrap: ServerBootstrap = ServerBootstrap(group: Self.loops)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .serverChannelOption(.backlog, value: 1024)
            .childChannelOption(.autoRead, value: false)
            .childChannelOption(
                .recvAllocator, value: AdaptiveRecvByteBufferAllocator(minimum: 256, initial: 1024, maximum: 64 << 10)
            )
            // A client whose machine is gone may have a table's lock. Linux alone would notice after two hours.
            .childChannelOption(.socketOption(.so_keepalive), value: 1)
            .childChannelOption(.tcpOption(NIOBSDSocket.Option(rawValue: TCP_KEEPIDLE)), value: 60)
            .childChannelOption(.tcpOption(NIOBSDSocket.Option(rawValue: TCP_KEEPINTVL)), value: 10)
            .childChannelOption(.tcpOption(NIOBSDSocket.Option(rawValue: TCP_KEEPCNT)), value: 6)
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .serverChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandlers(
                        pace(), AcceptBackoffHandler(shouldForwardIOErrorCaught: false))
                }
            }
            .childChannelInitializer { channel in channel.eventLoop.makeCompletedFuture { try self.accept(channel) } }
        for port in ports {
            do {
                let listener: any Channel = try await bootstrap.bind(host: host, port: port).get()
                state.withLock { $0.listener = listener }
                return listener.localAddress?.port ?? port
            } catch let error as IOError where error.errnoCode == EADDRINUSE {
                continue
            }
        }
        throw IOError(errnoCode: EADDRINUSE, reason: "bind")
    }

    /// Takes no more connections, and tells the clients that theirs end.
    package func stop() async {
        let (listener, known): ((any Channel)?, [Known]) = state.withLock { state in
            state.isStopping = true
            return (exchange(&state.listener, with: nil), Array(state.known.values))
        }
        listener?.close(promise: nil)
        for one in known { one.connection.end(.stopping) }
        let end: ContinuousClock.Instant = .now + Self.stopLimit
        while state.withLock({ !$0.known.isEmpty }), .now < end {
            do { try await Task.sleep(for: .milliseconds(5)) } catch { return }
        }
    }

    private func accept(_ channel: any Channel) throws {
        let (connection, ended, reason): (Connection, Connection?, SessionError) = state.withLock { state in
            var pid: Int32
            repeat { pid = .random(in: 1 ... .max) } while state.known[pid] != nil
            let secret: Int32 = .random(in: .min ... .max)
            let connection: Connection = Connection(channel, of: self, pid: pid, secret: secret)
            state.known[pid] = Known(connection: connection, secret: secret)
            state.starting.insert(pid)
            if state.isStopping { return (connection, connection, .stopping) }
            // Connections that never log in must not keep others out, so the oldest makes room.
            guard state.starting.count > startingMax else { return (connection, nil, .gone) }
            let oldest: (pid: Int32, arrival: ContinuousClock.Instant)? = state.starting
                .compactMap { pid in state.known[pid]?.arrival.map { (pid, $0) } }.min { $0.1 < $1.1 }
            guard let oldest else { return (connection, nil, .gone) }
            state.starting.remove(oldest.pid)
            let reason: SessionError = SessionError(.overload, .tooManyConnections, "too many clients are logging in")
            return (connection, state.known[oldest.pid]?.connection, reason)
        }
        ended?.end(reason)
        Task { await connection.begin() }
        try connection.assumeIsolated { try $0.attach() }
    }

    /// Counts a connection that has logged in.
    func reserveSlot(_ pid: Int32) throws(SessionError) {
        let hasRoom: Bool = state.withLock { state in
            guard state.sessionCount < sessionsMax else { return false }
            state.sessionCount += 1
            state.starting.remove(pid)
            state.known[pid]?.arrival = nil
            return true
        }
        guard hasRoom else {
            throw SessionError(
                .overload, .tooManyConnections, "sorry, too many clients already",
                hint:
                    "This node takes \(sessionsMax) connections: half of its limit of open files, and at most 4096. Close some, or use a pool."
            )
        }
    }

    func forget(_ pid: Int32) {
        state.withLock { state in
            state.starting.remove(pid)
            if let known: Known = state.known.removeValue(forKey: pid), known.arrival == nil { state.sessionCount -= 1 }
        }
    }

    /// Cancels the statement of the connection with this key. It returns when that connection has taken note.
    func cancel(pid: Int32, secret: Int32) async {
        let target: Connection? = state.withLock { state in
            guard var known: Known = state.known[pid] else { return nil }
            if known.guesses.end < .now { known.guesses = (0, .now + .seconds(1)) }
            guard known.guesses.count < Self.guessesMax else { return nil }
            if known.secret == secret { return known.connection }
            known.guesses.count += 1
            state.known[pid] = known
            return nil
        }
        await target?.cancel()
    }
}

extension SessionError {
    fileprivate static let stopping: SessionError = SessionError(
        .execution, .adminShutdown, "terminating connection because the node is stopping")
}
