internal import Coordination
internal import Dataflow
internal import NIOCore
internal import SQL
internal import Session

/// Manages one PostgreSQL client's connection, from its first byte to its last.
///
/// ``PostgresServer`` creates it, and calls ``attach()`` and then ``begin()``. ``StartUp`` handles TLS and the log-in.
/// After that, a ``Conversation`` handles the client's messages, which arrive through a ``Link``.
///
/// The connection and its SQL session run on the channel's event loop. At most one task handles messages at a time, and
/// an idle connection has no task, which keeps its memory small.
actor Connection {
    nonisolated let channel: any Channel
    private let server: PostgresServer
    private let pid: Int32
    private let secret: Int32
    private let executor: any SerialExecutor
    private lazy var link: Link = Link(channel, server.memory)
    private var conversation: Conversation?
    /// The task that handles the messages that have come. An idle connection has no such task.
    private var worker: Task<Void, Never>?
    /// Whether something has happened that the running task may have missed.
    private var hasUpdates: Bool = false
    /// What this connection counts against its roles' limit of connections.
    private var share: RoleUse.Share?

    init(_ channel: any Channel, of server: PostgresServer, pid: Int32, secret: Int32) {
        (self.channel, self.server, self.pid, self.secret) = (channel, server, pid, secret)
        executor = channel.eventLoop.executor
    }

    nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }

    /// Call it before the channel is active, so that no byte is lost.
    func attach() throws { try channel.pipeline.syncOperations.addHandler(link) }

    /// Carries out the start-up, and returns after the log-in. A task keeps the memory of its deepest calls, so no task
    /// lasts as long as the connection.
    func begin() async {
        do throws(SessionError) {
            guard let greeting: Greeting = try await StartUp(link, server).run() else { return await close() }
            share = greeting.entry.share
            try server.reserveSlot(pid)
            try await converse(greeting)
        } catch {
            link.end(error)
            await close()
        }
    }

    private func close() async {
        if let talk: Conversation = conversation.take() {
            talk.subscription = nil
            await talk.session.abandonTransaction()
            server.sessions.connected.remove(talk.open)
        }
        share.take()?.release()
        link.close()
        server.forget(pid)
    }

    private func converse(_ greeting: Greeting) async throws(SessionError) {
        let open: OpenSession = OpenSession(
            pid: pid, user: greeting.entry.user, address: greeting.entry.client.address,
            port: channel.remoteAddress?.port ?? 0,
            server: (channel.localAddress?.ipAddress, channel.localAddress?.port), isEncrypted: link.isEncrypted
        ) { [weak self] in self?.take($0) }
        var settings: SessionSettings = SessionSettings()
        settings.statementLimit = SessionSettings.noLimit
        let session: SQLSession = server.sessions.open(settings, for: greeting.entry.client, as: open, on: executor)
        await session.useImplicitTransactions()
        try await session.start(with: greeting.settings)
        guard await session.settings.applicationName != "pg_dumpall" else {
            throw SessionError(
                .statement, .featureNotSupported, "pg_dumpall is not supported",
                hint: "pg_dump writes the one database, and the command dataprism backup saves everything.")
        }
        let warning: String? = try await session.dumpWarning()
        server.sessions.connected.add(open)
        let talk: Conversation = Conversation(link, session, open, greeting.entry, server.memory) { [weak self] in
            let (scope, isCommitted): (Int, Bool) = ($0, $1)
            self?.assumeIsolated { $0.conversation?.close(scope: scope, isCommitted: isCommitted) }
        } wake: { [weak self, loop = channel.eventLoop] in
            loop.execute { [weak self] in self?.assumeIsolated { $0.link.wake() } }
        }
        conversation = talk
        if let warning { talk.tell(warning, isWarning: true) }
        talk.greet(pid: pid, secret: secret)
        link.whenWoken = { self.work() }
        link.whenEnding = { self.worker?.cancel() }
        work()
    }

    /// Starts a task that handles the messages that have come, unless one is running. A new task begins on the event
    /// loop, whereas a task that had waited would resume by way of another thread.
    private func work() {
        hasUpdates = worker != nil
        guard worker == nil else { return }
        guard link.ending == nil else {
            // `worker` is never reset after this, so that no other task begins.
            worker = Task { await close() }
            return
        }
        if conversation?.lookUpAtOnce() == true { return }
        worker = Task {
            await conversation?.serve()
            worker = nil
            if hasUpdates || Task.isCancelled { work() }
        }
    }

    /// Cancels the running statement, if there is one.
    func cancel() {
        guard conversation?.isBusy == true else { return }
        conversation?.subscription?.isCancelled = true
        worker?.cancel()
        link.wake()
    }

    nonisolated func end(_ reason: SessionError) { soon { $0.link.end(reason) } }

    private nonisolated func take(_ request: OpenSession.Request) {
        switch request {
        case .cancel: soon { $0.cancel() }
        case .lockWanted: soon { $0.conversation?.endIfStalled() }
        case .terminate:
            end(SessionError(.execution, .adminShutdown, "terminating connection due to administrator command"))
        case .notification(let channel, let payload): soon { $0.conversation?.notify(channel, payload) }
        case .notice(let text):
            soon { connection in
                connection.conversation?.tell(text)
                connection.link.flush()
            }
        }
    }

    private nonisolated func soon(_ body: @escaping @Sendable (isolated Connection) -> Void) {
        if channel.eventLoop.inEventLoop { return assumeIsolated(body) }
        channel.eventLoop.execute { self.assumeIsolated(body) }
    }
}
