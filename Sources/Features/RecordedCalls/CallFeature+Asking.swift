internal import Actors
internal import Coordination
package import Dataflow
internal import Log
package import SQL
package import Session

// A recorded function calls a model or a service, and keeps each answer in the log. For views, a background job makes
// the calls. But a user may also try the function in an ad hoc `SELECT`, with arguments (a "question") that have no
// answer yet. That query fails with an error that names the question. The session passes the error to this file, which
// makes the call, and the session then runs the query again. The answer is stored in the log only if the function has
// the option `record_queries`.

extension CallFeature: FunctionCallingFeature {
    package func ask(
        for error: SessionError, _ asked: inout Set<[UInt8]>, among read: [RelationID], _ catalog: inout Catalog,
        in session: isolated SQLSession
    )
        async throws(SessionError)
    {
        let all: [Recording] = read.compactMap { catalog[$0] }.compactMap {
            Recording($0, catalog, session.backend.sessions)
        }
        guard session.settings.asOf == nil, !session.hasPinnedEpoch, asked.count < SQLSession.callsMax,
            let message: String = error.question, asked.insert(Array(message.utf8)).inserted,
            let own: Recording = all.first(where: { $0.table.question(in: message) != nil }),
            let question: Question = own.table.question(in: message)
        else { throw error }
        do {
            guard own.options.isOn("record_queries") else {
                let tableLock: TableLock? = own.spacing > .zero ? try await tableLock(for: question, own, session) : nil
                defer { withExtendedLifetime(tableLock) {} }
                return catalog.answers[own.table.id, default: []].append(
                    (question.arguments, try await result(of: question, own)))
            }
            try await answer(question, message, own, catalog, session)
            session.seen = session.seen.merging(try await session.backend.sessions.services.end(of: own.schema))
        } catch let failure as CallFailure {
            let isShown: Bool = session.rights?.allows(.read(own.table.id)) != false
            let reason: String = isShown ? failure.message : RecordedFunction.hiddenFailure
            throw SessionError(.execution, .externalRoutineException, "\(own.table.name): \(reason)")
        } catch {
            throw SessionError(any: error)
        }
    }

    /// Makes the call under a lock, and records the answer. The whole cluster has `concurrency` locks, or one if there
    /// is a rate limit, and equal questions need the same lock. If a view already waits for the same answer, this
    /// method waits for the background job to get it, instead of calling twice.
    private func answer(
        _ question: Question, _ message: String, _ own: Recording, _ catalog: Catalog, _ session: isolated SQLSession
    ) async throws {
        let sessions: Sessions = session.backend.sessions
        let services: CallServices = sessions.services
        for caller in catalog.callers(of: own.table.id) where await !services.isSuspended(caller.id) {
            let query: String =
                "SELECT 1 FROM \(caller.waitingRows) WHERE message = \(SQLText.literal(message)) LIMIT 1"
            let watch: EventWatch = services.watch(of: .epochs)
            while try await !services.isBeingBuilt(caller.id), try await !sessions.open().rows(of: query).isEmpty {
                guard .now < session.deadline else { throw SessionError.late }
                try await watch.wait(within: min(session.deadline - .now, .seconds(1)))
            }
        }
        let tableLock: TableLock = try await tableLock(for: question, own, session)
        defer { withExtendedLifetime(tableLock) {} }
        try await services.catchUp(with: own.schema)
        guard try await !own.hasAnswer(to: question, sessions) else { return }
        if let most: Int = own.dailyCalls, try await own.callsToday(sessions) >= most { throw own.spent }
        do { try await own.record([(question, .success(try await result(of: question, own)))]) } catch let failure
            as CallFailure where failure.kind == .lasting && own.dailyCalls != nil
        {
            try await own.record([(question, .failure(failure))])
        }
    }

    private func tableLock(for question: Question, _ own: Recording, _ session: isolated SQLSession) async throws
        -> TableLock
    {
        let lock: String = "\(own.schema.topic) \(question.slot(among: own.spacing > .zero ? 1 : own.concurrency))"
        let tableLock: TableLock = session.backend.sessions.services.makeLock()
        guard
            case .taken = try await tableLock.take(
                lock, waits: true, until: min(session.deadline, .now + .seconds(600)))
        else {
            throw SessionError.late
        }
        return tableLock
    }

    private func result(of question: Question, _ own: Recording) async throws -> Datum {
        try await Task.sleep(for: own.spacing)
        return try await own.call([question])[0].get()
    }
}
