internal import Cluster
internal import Commands
internal import Coordination
internal import Logging
internal import NIOCore
internal import Postgres
internal import ServiceLifecycle
internal import Session

// Runs the server for PostgreSQL's clients as one of the node's services, and chooses its address from the setting
// `--postgres`.

/// Where a node speaks PostgreSQL's protocol.
struct PostgresAddress: Sendable {
    var host: String = "127.0.0.1"
    /// The ports to try; the first free one is taken. If the user has given a port, the range has only that port.
    var ports: ClosedRange<Int> = PostgresServer.defaultPort...PostgresServer.defaultPort + 1000

    func text(port: Int) -> String { "\(host.contains(":") ? "[\(host)]" : host):\(port)" }
}

extension PostgresAddress {
    /// Parses the setting. Returns nil for `off`, and for `false`, because YAML reads `off` as that.
    init?(given text: String?) throws {
        self.init()
        guard let text else { return }
        if text == "off" || text == "false" { return nil }
        let (host, port): (String, Int) = try NodeSettings.address(
            text, key: "postgres", example: PostgresServer.defaultPort)
        (self.host, ports) = (host, port...port)
    }
}

/// Serves PostgreSQL's clients until the node stops.
struct PostgresService: Service {
    private let server: PostgresServer
    /// The host and port at which the server listens.
    let address: String

    /// Binds the port at once, so that a node that cannot serve does not join its cluster. Returns nil if the setting
    /// is `off`.
    init?(_ sessions: Sessions, _ runtime: NodeRuntime, _ gate: Gate, _ settings: NodeSettings, _ logger: Logger)
        async throws
    {
        guard let wanted: PostgresAddress = settings.postgres else { return nil }
        let authenticator = PostgresAuthenticator(
            gate: gate, runtime: runtime, settings: settings)
        server = PostgresServer(sessions, memory: runtime.memory, authenticator: authenticator)
        // The node's other ports are not bound yet, so they are left out here.
        let ports: [Int] = wanted.ports.filter { $0 == 0 || $0 != settings.port && $0 != settings.cluster?.listen.port }
        do {
            address = wanted.text(
                port: try await server.listen(host: wanted.host, ports: ports) { AcceptWatch(logger) })
        } catch {
            throw CommandFailure(
                "cannot serve on \(wanted.text(port: wanted.ports.lowerBound)): \(error.whyNotBound(flag: "--postgres"))"
            )
        }
    }

    func run() async throws {
        do { try await gracefulShutdown() } catch { return await server.stop() }
        await server.stop()
    }
}
