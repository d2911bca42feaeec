internal import Coordination
internal import Dataflow
internal import NIOCore
internal import SQL
internal import Session

/// Handles the messages of PostgreSQL's protocol after the log-in, by running them in the client's SQL session.
///
/// Its ``Connection`` calls ``serve()`` whenever messages have arrived. They are handled in order. This file has that
/// loop and the simple query protocol. The extensions in the neighbouring files add the extended protocol, cursors and
/// COPY.
final class Conversation {
    let link: Link
    let session: SQLSession
    let memory: MemoryBudget
    let open: OpenSession
    private let entry: Entry
    /// Whether a message is being handled. Only then does a cancel count.
    private(set) var isBusy: Bool = false
    /// Whether messages are skipped. After an error, the extended protocol skips all messages until Sync.
    private(set) var isSkipping: Bool = false
    /// Ends a connection that is idle for longer than its settings allow.
    private var idleTimer: Scheduled<Void>?
    /// Whether this session has made the first user of an open node. It may then finish that work without a log-in.
    private var hasMadeUser: Bool = false

    /// The payloads of the notifications that have not been sent yet, by channel.
    private var notifications: [String: String] = [:]
    var unnamedStatement: Described?
    /// The statements that were bound lately.
    var described: [ObjectIdentifier: Described] = [:]
    var unnamedPortal: Portal?
    var pipeline: WritePipeline?
    /// Named portals and declared cursors.
    var portals: [String: Portal] = [:]
    /// The part of a transaction that new portals belong to: since its beginning, or since its last savepoint.
    var scope: (number: Int, isOpen: Bool) = (0, false)
    /// Leads to ``close(scope:isCommitted:)``.
    let endScope: @Sendable (Int, Bool) -> Void
    /// Set while the answer to a message is a subscription. Later messages wait for its end.
    var subscription: SubscriptionAnswer?
    /// Asks the connection to call ``serve()`` soon. Any thread may call this.
    let wake: @Sendable () -> Void

    init(
        _ link: Link, _ session: SQLSession, _ open: OpenSession, _ entry: Entry, _ memory: MemoryBudget,
        endScope: @escaping @Sendable (Int, Bool) -> Void, wake: @escaping @Sendable () -> Void
    ) {
        (self.link, self.session, self.open, self.entry) = (link, session, open, entry)
        self.memory = memory
        self.endScope = endScope
        self.wake = wake
        link.decoder.isLoggedIn = true
    }

    deinit { idleTimer?.cancel() }

    func greet(pid: Int32, secret: Int32) {
        report(session.assumeIsolated { $0.reportedSettings() })
        link.out.backendKey(pid: pid, secret: secret)
        ready()
    }

    /// Handles the messages that have come, until this task is cancelled.
    func serve() async {
        while !Task.isCancelled || subscription != nil {
            if let answer: SubscriptionAnswer = subscription {
                do { return try await sendUpdates(of: answer) } catch {
                    subscription = nil
                    await end(isOwedReady: answer.isOwedReady, after: error)
                    isBusy = false
                    continue
                }
            }
            guard let message: FrontendMessage = link.take() else {
                sendNotifications()
                return link.rest()
            }
            exchange(&idleTimer, with: nil)?.cancel()
            isBusy = true
            if pipeline?.isSmall == true {
                // Switching between threads would take a third of the time of a small write.
                await withTaskExecutorPreference(LoopExecutor(link.channel.eventLoop)) { await handle(message) }
            } else {
                await handle(message)
            }
            isBusy = subscription != nil
            if link.out.isFull || !link.channel.isWritable { await link.drain() }
        }
    }

    private func handle(_ message: FrontendMessage) async {
        if await joinPipeline(message) { return }
        if let waiting: WritePipeline = pipeline.take() {
            do { try await answer(waiting) } catch { await end(isOwedReady: false, after: error) }
            if await joinPipeline(message) { return }
        }
        var isOwedReady: Bool = false
        do throws(SessionError) {
            switch message {
            case .terminate, .password: link.end(.gone)
            case .sync:
                isOwedReady = true
                try await commit(afterError: exchange(&isSkipping, with: false))
            case _ where isSkipping: break
            case .query(let text):
                isOwedReady = true
                try await query(text)
            case .parse(let name, let text, let types): try await parse(text, name: name, types: types)
            case .bind(let message): try await bind(message)
            case .describe(let name, let isPortal): try await describe(name, isPortal: isPortal)
            case .execute(let name, let limit): try await execute(portal: name, limit: limit)
            case .close(let name, let isPortal): await close(name, isPortal: isPortal)
            case .flush: link.flush()
            // A client may still send these after its COPY has failed.
            case .copyData, .copyDone, .copyFail: break
            case .refused(let error, let isSimple):
                isOwedReady = isSimple
                throw error
            }
        } catch {
            return await end(isOwedReady: isOwedReady, after: error)
        }
        if let subscription {
            subscription.isOwedReady = isOwedReady
        } else if isOwedReady {
            ready()
        }
    }

    /// Ends the answer to a message with an error.
    private func end(isOwedReady: Bool, after error: SessionError) async {
        await session.failTransaction()
        if error.code == .invalidAuthorizationSpecification { link.end(error) }
        guard link.ending == nil else { return }
        link.out.report(error, as: .error)
        isSkipping = !isOwedReady
        if isOwedReady { ready() } else { link.flush() }
    }

    func ready() {
        exchange(&idleTimer, with: nil)?.cancel()
        let (changed, rest) = session.assumeIsolated { ($0.reportedSettings(), $0.rest()) }
        let (status, limit): (TransactionStatus, Duration?) = rest
        report(changed)
        if status == .idle { unnamedPortal = nil }
        link.out.ready(status)
        link.flush()
        guard let limit else { return }
        let (code, name): (SQLState, String) =
            status == .idle
            ? (.idleSessionTimeout, "idle-session") : (.idleInTransactionSessionTimeout, "idle-in-transaction")
        idleTimer = link.end(
            after: limit, SessionError(.execution, code, "terminating connection due to \(name) timeout"))
    }

    func notify(_ channel: String, _ payload: String) {
        notifications[channel] = payload
        if !isBusy { sendNotifications() }
    }

    func sendNotifications() {
        guard !notifications.isEmpty, link.channel.isWritable, session.assumeIsolated({ !$0.isInTransaction }) else {
            return
        }
        for (channel, payload) in exchange(&notifications, with: [:]) {
            link.out.message("A") {
                $0.put(Int32(0))
                $0.put(text: channel)
                $0.put(text: payload)
            }
        }
        link.flush()
    }

    private func report(_ settings: [(name: String, value: String)]) {
        for (name, value) in settings {
            link.out.parameterStatus(name, value)
            if name == "application_name" { open.name(application: value) }
        }
    }

    /// Ends the implicit transaction, if there is one.
    ///
    /// - Parameter afterError: whether the client has got an error since its last Sync. A cancel must not give it a
    ///   second one.
    private func commit(afterError: Bool = false) async throws(SessionError) {
        if Task.isCancelled, !afterError { throw .cancelledByUser }
        if let notice: String = try await session.endImplicitTransaction().notice { tell(notice) }
    }

    /// Adds a notice, if the session's settings let it through.
    func tell(_ text: String, isWarning: Bool = false) {
        // PostgreSQL sends these as warnings, and clients know their codes.
        let code: SQLState =
            switch text {
            case "there is already a transaction in progress": .activeSQLTransaction
            case "there is no transaction in progress": .noActiveSQLTransaction
            case _ where text.hasSuffix(" can only be used in transaction blocks"): .noActiveSQLTransaction
            default: isWarning ? .warning : .successfulCompletion
            }
        let isNotice: Bool = code == .successfulCompletion
        guard session.assumeIsolated({ isNotice ? $0.settings.showsNotices : $0.settings.showsWarnings }) else {
            return
        }
        link.out.report(SessionError(.statement, code, text), as: isNotice ? .notice : .warning)
    }

    var style: TextStyle { session.assumeIsolated { $0.settings.style } }

    var sendsArrow: Bool { session.assumeIsolated { $0.settings.sendsArrow } }

    /// Call it before the session works for a message.
    func checkLogIn() throws(SessionError) {
        if !hasMadeUser, let reason: SessionError = entry.lapse() { throw reason }
    }

    func begin(_ text: String) throws(SessionError) {
        try checkLogIn()
        open.begin(text)
    }

    /// Sends the notices and warnings of a statement's result, and updates the conversation after session commands.
    func note(_ result: StatementResult) {
        if let notice: String = result.notice { tell(notice) }
        if result.epoch != nil, let age: Duration = session.ageOfRows {
            tell("the cluster is recovering, so these rows may be up to \(age.components.seconds + 1) s old")
        }
        for table in result.stoppedTables {
            let cause: String =
                result.loadingTables.contains(table) ? "is still loading" : "has stopped or awaits a correction"
            tell("these rows are stale, because \"\(table)\" \(cause)", isWarning: true)
        }
        guard case .session(let tag) = result.effect else { return }
        switch tag {
        case "SAVEPOINT": scope.isOpen = false
        case "DISCARD ALL": (portals, described) = ([:], [:])
        case "CREATE ROLE", "ALTER ROLE", "CREATE IDENTITY PROVIDER":
            hasMadeUser = entry.client.identity == .anyone && entry.lapse() != nil
        default: break
        }
    }

    // MARK: The simple query

    private func query(_ text: String) async throws(SessionError) {
        (unnamedStatement, unnamedPortal) = (nil, nil)
        try begin(text)
        var statements: StatementResults = try await session.statements(text)
        guard !statements.isEmpty else {
            try await commit()
            return link.out.signal(.emptyQuery)
        }
        var isFirst: Bool = true
        while !statements.isEmpty {
            if Task.isCancelled { throw .cancelledByUser }
            let (transfer, statement): (Transfer?, String) = (statements.transfer, statements.text)
            guard let result: StatementResult = try await statements.next() else { break }
            let answer: Answer = try await answer(
                to: statement, result, transfer, isAlone: exchange(&isFirst, with: false) && statements.isEmpty)
            var count: Int = 0
            if let cursor: Cursor = answer.cursor {
                let layout: RowLayout = RowLayout(cursor.columns)
                link.out.rowDescription(layout, .all(isBinary: answer.isBinary))
                count = try await send(answer, layout, .all(isBinary: answer.isBinary), limit: .max).count
            }
            if subscription != nil { return }
            // The last statement is complete only when its transaction is.
            if statements.isEmpty { try await commit() }
            link.out.complete(answer.tag, rows: answer.showsCount ? count : nil)
            if link.out.isFull { await link.drain() }
        }
    }
}
