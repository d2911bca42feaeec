internal import Coordination
internal import Dataflow
internal import SQL

/// Applications call PostgreSQL's `pg_advisory_lock(42)` to exclude each other, for example so that only one process
/// runs a migration. This type is one such advisory lock that a session holds, and the extension below takes, checks
/// and releases these locks.
///
/// Advisory locks reuse the mechanism of table locks. One node, called the driver, grants those for the whole cluster,
/// and identifies each lock by the name of the table's topic (its part of the log). An advisory lock has a name that no
/// topic can have, so it never collides with a table's lock.
struct AdvisoryLock {
    let tableLock: TableLock
    /// How many times the session has taken the lock at session level. It must unlock it as many times.
    var sessionCount: Int = 0
    var isOfTransaction: Bool = false
}

extension SQLSession {
    private static let advisoryLocksMax: Int = 1_000

    /// Takes an advisory lock. Returns false if another session holds the lock and `waits` is false.
    package func lock(_ name: String, waits: Bool, forTransaction: Bool) async throws(SessionError) -> Bool {
        guard advisoryLocks[name] != nil || advisoryLocks.count < Self.advisoryLocksMax else {
            throw SessionError(
                .statement, .programLimitExceeded, "the session has \(Self.advisoryLocksMax) advisory locks already")
        }
        try await confirmLock(name)
        var held: AdvisoryLock = advisoryLocks[name] ?? AdvisoryLock(tableLock: backend.runtime.makeLock())
        if advisoryLocks[name] == nil, try await !take(name, with: held.tableLock, waits: waits) { return false }
        if !forTransaction {
            held.sessionCount += 1
        } else if let open: Transaction = transaction, !held.isOfTransaction {
            held.isOfTransaction = true
            open.endings.append { [weak tableLock = held.tableLock] session, _ in
                guard let own: AdvisoryLock = session.advisoryLocks[name], own.tableLock === tableLock else { return }
                session.advisoryLocks[name]?.isOfTransaction = false
                if own.sessionCount == 0 { session.advisoryLocks[name] = nil }
            }
        }
        advisoryLocks[name] = held
        await releaseLocks { !$0.isOfTransaction }
        return true
    }

    private func take(_ name: String, with tableLock: TableLock, waits: Bool) async throws(SessionError) -> Bool {
        let (end, lockEnd): (ContinuousClock.Instant, ContinuousClock.Instant) = (deadline, .now + settings.lockLimit)
        do throws(CoordinationError) {
            if case .taken = try await tableLock.take(name, waits: waits, until: min(end, lockEnd)) { return true }
        } catch { throw Task.isCancelled ? .cancelled : SessionError(error) }
        guard waits else { return false }
        if Task.isCancelled { throw .cancelled }
        if end < lockEnd { throw .late }
        throw SessionError(.execution, .lockNotAvailable, "canceling statement due to lock timeout")
    }

    /// Checks that the session still holds an advisory lock. When another node becomes the driver, which grants all
    /// locks, the former locks are lost. This then forgets the lock and throws, so the session is told once.
    func confirmLock(_ name: String) async throws(SessionError) {
        guard let tableLock: TableLock = advisoryLocks[name]?.tableLock else { return }
        do throws(SessionError) {
            _ = try await take(name, with: tableLock, waits: false)
        } catch {
            guard error.origin == .node(.conflict) else { throw error }
            advisoryLocks[name] = nil
            throw SessionError(
                .execution, .lockNotAvailable, "the session has lost its \(name), because the nodes have changed")
        }
    }

    package func unlock(_ name: String) async throws(SessionError) -> Bool {
        try await confirmLock(name)
        guard let count: Int = advisoryLocks[name]?.sessionCount, count > 0 else { return false }
        advisoryLocks[name]?.sessionCount = count - 1
        await releaseLocks { !$0.isOfTransaction }
        return true
    }

    /// Releases the advisory locks of the session. Locks that the transaction holds stay.
    package func unlockAll() async {
        for name in Array(advisoryLocks.keys) { advisoryLocks[name]?.sessionCount = 0 }
        await releaseLocks { !$0.isOfTransaction }
    }

    /// Releases the locks that `isOver` accepts, except those held at the level of the session. Returns once others can
    /// take them.
    func releaseLocks(where isOver: (AdvisoryLock) -> Bool) async {
        for (name, held) in advisoryLocks where held.sessionCount == 0 && isOver(held) {
            advisoryLocks[name] = nil
            await held.tableLock.release()
        }
    }
}
