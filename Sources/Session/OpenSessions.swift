internal import Dataflow
internal import Log
internal import SQL
internal import Synchronization

// Keeps track of the sessions that have a PostgreSQL connection. `pg_stat_activity` lists them from here, and other
// code uses their entries to cancel a statement, close a connection, or send a notice.
//
// The extension of `SQLSession` at the end has what a connection asks of its session between statements, such as how
// long the client may stay idle and whether the session accepts more work.

/// What other sessions can see of a session that has a connection, and how they can ask it to cancel or close.
package final class OpenSession: Sendable {
    /// The values of the column `state` in `pg_stat_activity`.
    package enum State: String, Sendable {
        case active, idle
        case inTransaction = "idle in transaction"
        case inFailedTransaction = "idle in transaction (aborted)"
    }

    /// What the session is doing now. Times are microseconds since 1970.
    package struct Activity: Sendable {
        package var application: String = ""
        package var state: State = .idle
        /// The running statement, or the last one.
        package var query: String = ""
        package var queryStart: Int64?
        package var transactionStart: Int64?
        package var stateChange: Int64 = WallClock.microseconds
    }

    /// A request to the session's connection.
    package enum Request: Sendable {
        /// Cancel the running statement, if there is one.
        case cancel
        /// Tell the client, and close.
        case terminate
        /// Another transaction waits for a table's lock of this session. Close if the client has stalled.
        case lockWanted
        /// Send this notice now, while the statement runs.
        case notice(String)
        /// Send this notification when no transaction is open. It replaces a waiting notification of the same channel.
        case notification(channel: String, payload: String)
    }

    /// The session's id, which is unique among the node's open sessions.
    package let pid: Int32
    package let user: String
    package let address: String
    package let port: Int
    /// Where the client has reached the node.
    package let server: (address: String?, port: Int?)
    package let isEncrypted: Bool
    package let start: Int64 = WallClock.microseconds
    /// Passes a request to the session's connection. Any thread may call it, and it does not wait.
    package let ask: @Sendable (Request) -> Void
    private let current: Mutex<Activity> = Mutex(Activity())

    package init(
        pid: Int32, user: String, address: String, port: Int, server: (address: String?, port: Int?), isEncrypted: Bool,
        ask: @escaping @Sendable (Request) -> Void
    ) {
        (self.pid, self.user, self.address, self.port) = (pid, user, address, port)
        (self.server, self.isEncrypted, self.ask) = (server, isEncrypted, ask)
    }

    package var activity: Activity { current.withLock { $0 } }

    package func name(application: String) { current.withLock { $0.application = application } }

    package func begin(_ query: String) {
        let now: Int64 = WallClock.microseconds
        current.withLock {
            ($0.state, $0.query, $0.queryStart, $0.stateChange) = (.active, query, now, now)
            $0.transactionStart = $0.transactionStart ?? now
        }
    }

    package func rest(_ status: TransactionStatus) {
        let now: Int64 = WallClock.microseconds
        current.withLock {
            $0.state = status == .idle ? .idle : status == .open ? .inTransaction : .inFailedTransaction
            $0.stateChange = now
            if status == .idle { $0.transactionStart = nil }
        }
    }
}

/// The registry of a node's sessions that have a connection. Through it, one session can list the others, cancel their
/// statements or end them.
package final class OpenSessions: Sendable {
    private let sessions: Mutex<[Int32: OpenSession]> = Mutex([:])
    /// When the node began, in microseconds since 1970.
    package let start: Int64 = WallClock.microseconds

    /// The open sessions, sorted by pid.
    package var all: [OpenSession] { sessions.withLock { Array($0.values) }.sorted { $0.pid < $1.pid } }

    package subscript(pid pid: Int32) -> OpenSession? { sessions.withLock { $0[pid] } }

    package func add(_ session: OpenSession) { sessions.withLock { $0[session.pid] = session } }

    package func remove(_ session: OpenSession) { sessions.withLock { $0[session.pid] = nil } }
}

extension SQLSession {
    /// Tells the client at once, while the statement runs. A client without a connection of its own hears nothing.
    nonisolated func notify(_ notice: String) { connection?.ask(.notice(notice)) }

    /// Notes that the session now waits for its client. Returns how long the session may stay idle, or nil for no
    /// limit.
    package func rest() -> (status: TransactionStatus, limit: Duration?) {
        let status: TransactionStatus = transactionStatus
        connection?.rest(status)
        let limit: Duration = status == .idle ? settings.idleLimit : settings.idleInTransactionLimit
        return (status, limit == SessionSettings.noLimit ? nil : limit)
    }

    /// How long the client may be silent while others wait for this session's locks of tables. nil if the session holds
    /// no such lock.
    package var stallLimit: Duration? {
        transaction?.lock == nil ? nil : min(settings.stalledClientLimit, settings.idleInTransactionLimit)
    }

    /// Calls `ending` when the transaction ends, or is rolled back to a savepoint from before now. The argument says
    /// whether the transaction was committed.
    package func atEndOfTransaction(_ ending: @escaping @Sendable (Bool) -> Void) {
        transaction?.endings.append { _, isCommitted in ending(isCommitted) }
    }

    /// Throws if a session without a connection is given a cursor or a COPY, which need PostgreSQL's protocol.
    func admitTransfers(_ statements: [ParsedStatement]) throws(SessionError) {
        guard connection == nil, let found: ParsedStatement = statements.first(where: { $0.transfer != nil }) else {
            return
        }
        var error: SessionError = SessionError(
            .statement, .featureNotSupported,
            "\(found.text.prefix(while: \.isLetter).uppercased()) is not supported here",
            hint: "Cursors and COPY need PostgreSQL's protocol. Connect with psql or a driver.")
        error.position = found.position
        throw error
    }

    /// Refuses what a failed transaction does not accept, and begins an implicit transaction if one is due.
    /// It also refuses a log-in that no longer counts.
    package func admitWork() async throws(SessionError) {
        try admit()
        _ = try await backend.caller.rights()
    }
}

/// Lends its executor to a session that was given none.
actor SessionExecutor {}
