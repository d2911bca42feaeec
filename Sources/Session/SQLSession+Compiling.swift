internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

// Binds a parsed statement: resolves its names, plans it under the session's settings, and checks the client's rights.
// Compiling runs on the compiler's threads and within the statement's time limit, so that it cannot block the session's
// thread.

extension SQLSession {
    /// When a statement that begins now must end.
    package var deadline: ContinuousClock.Instant {
        let own = ContinuousClock.now + settings.statementLimit
        return settings.deadline.map { min($0, own) } ?? own
    }

    /// Binds a statement, and throws unless the client may run it now.
    func bind(_ statement: ParsedStatement, _ given: Catalog) async throws(SessionError) -> BoundStatement {
        let catalog: Catalog = statement.createsTemporary ? temporary.added(to: given) : withTemporary(given)
        rights = try await backend.caller.rights()
        guard let rights else { return try await plan(statement, catalog) }
        let bound: BoundStatement
        do {
            bound = try await plan(statement, catalog.limited(to: rights))
        } catch {
            guard error.code == .insufficientPrivilege else { throw error }
            let action: String =
                statement.isQuery ? "query" : statement.isWrite ? statement.words(1).first ?? "copy" : "statement"
            throw await backend.caller.refused(error, rights, action)
        }
        let (permitted, own): (BoundStatement, [Demand]) = try await backend.caller.permit(
            bound, rights, catalog)
        var demands: [Demand] = own
        if case .write(let plan) = bound {
            for step in plan.steps {
                demands += try await backend.caller.permit(.write(step), rights, catalog).1
            }
        }
        if let transaction, !demands.isEmpty, !transaction.needed.suffix(16).contains(where: { $0.demands == demands })
        {
            transaction.needed.append((demands, catalog))
        }
        return permitted
    }

    func compile(_ given: ParsedStatement, _ catalog: Catalog) async throws(SessionError) -> BoundStatement {
        var styled: ParsedStatement = given
        if given.lacksColumns { styled = try await withColumns(given, settings.applied(to: catalog)) }
        styled.style = settings.style.forPlans
        let statement: ParsedStatement = connection == nil ? styled : styled.withCosts
        let connectors = backend.runtime.connectors.descriptions
        let catalog: Catalog = settings.applied(to: catalog).with(backend.sessions.system.objects)
        let bytes: Int? = statement.isPlain ? nil : statement.text.utf8.count
        let use = StatisticsCache.Use(
            backend.sessions.statistics, ageMax: statement.createdView == nil ? StatisticsCache.ageMax : .zero)
        @Sendable func bind() throws(SQLError) -> BoundStatement {
            var own: Catalog = catalog
            own.statistics = use.statistics
            return try SQLCompiler.bind(statement, catalog: own, connectors: connectors)
        }
        if statement.isQuery { backend.sessions.plans.countPlan() }
        var bound: BoundStatement = try await compile(bytes: bytes, bind)
        if await use.sampleMissed(catalog, backend.sessions) { bound = try await compile(bytes: bytes, bind) }
        guard case .action(let draft as ReleaseDraft) = bound else { return bound }
        return try await release(draft, of: statement, temporary.removed(from: catalog))
    }

    /// Runs `body` on one of the compiler's threads, until the statement's time is over. `bytes` is the size of the
    /// text to compile. If it is nil, `body` runs at once on the calling thread.
    func compile<Value: Sendable>(
        bytes: Int?, _ body: @escaping @Sendable () throws(SQLError) -> Value
    ) async throws(SessionError) -> Value {
        guard let bytes else {
            do throws(SQLError) { return try body() } catch { throw SessionError(error) }
        }
        let deadline = deadline
        let budget: MemoryBudget = queries.memory
        let result = await withTaskGroup(of: Result<Value, SessionError>.self) { group in
            group.addTask {
                do throws(SQLError) {
                    return .success(try await SQLCompiler.inBackground(bytes: bytes, budget: budget, body))
                } catch {
                    return .failure(error.code == .queryCanceled ? .cancelled : SessionError(error))
                }
            }
            group.addTask {
                await AsyncSignal().wait(atMost: deadline - .now)
                return .failure(Task.isCancelled ? .cancelled : .late)
            }
            defer { group.cancelAll() }
            return await group.next() ?? .failure(.cancelled)
        }
        return try result.get()
    }
}
