internal import Coordination
internal import Dataflow
internal import SQL

/// A lock that means what its clients agree on. It is the turn of a name that no topic can have, so it holds on all nodes.
struct AdvisoryLock {
    let turn: TableTurn
    /// How often the session must unlock it.
    var sessionCount: Int = 0
    var isOfTransaction: Bool = false
}

extension SQLSession {
    private static let advisoryLocksMax: Int = 1_000

    /// false if another session has it, and this one does not wait.
    fileprivate func lock(_ name: String, waits: Bool, forTransaction: Bool) async throws(SessionError) -> Bool {
        guard advisoryLocks[name] != nil || advisoryLocks.count < Self.advisoryLocksMax else {
            throw SessionError(
                .statement, .programLimitExceeded, "the session has \(Self.advisoryLocksMax) advisory locks already")
        }
        try await confirmLock(name)
        var held: AdvisoryLock = advisoryLocks[name] ?? AdvisoryLock(turn: platform.coordinator.makeTurn())
        if advisoryLocks[name] == nil, try await !take(name, with: held.turn, waits: waits) { return false }
        if !forTransaction {
            held.sessionCount += 1
        } else if let open: Transaction = transaction, !held.isOfTransaction {
            held.isOfTransaction = true
            open.endings.append { [weak turn = held.turn] session, _ in
                guard let own: AdvisoryLock = session.advisoryLocks[name], own.turn === turn else { return }
                session.advisoryLocks[name]?.isOfTransaction = false
                if own.sessionCount == 0 { session.advisoryLocks[name] = nil }
            }
        }
        advisoryLocks[name] = held
        await releaseLocks { !$0.isOfTransaction }
        return true
    }

    private func take(_ name: String, with turn: TableTurn, waits: Bool) async throws(SessionError) -> Bool {
        let (end, lockEnd): (ContinuousClock.Instant, ContinuousClock.Instant) = (deadline, .now + settings.lockLimit)
        do throws(CoordinationError) {
            if case .taken = try await turn.take(name, waits: waits, until: min(end, lockEnd)) { return true }
        } catch { throw Task.isCancelled ? .cancelled : SessionError(error) }
        guard waits else { return false }
        if Task.isCancelled { throw .cancelled }
        if end < lockEnd { throw .late }
        throw SessionError(.execution, .lockNotAvailable, "canceling statement due to lock timeout")
    }

    /// A new driver knows no locks. Their sessions are told once.
    func confirmLock(_ name: String) async throws(SessionError) {
        guard let turn: TableTurn = advisoryLocks[name]?.turn else { return }
        do throws(SessionError) {
            _ = try await take(name, with: turn, waits: false)
        } catch {
            guard error.origin == .node(.conflict) else { throw error }
            advisoryLocks[name] = nil
            throw SessionError(
                .execution, .lockNotAvailable, "the session has lost its \(name), because the nodes have changed")
        }
    }

    fileprivate func unlock(_ name: String) async throws(SessionError) -> Bool {
        try await confirmLock(name)
        guard let count: Int = advisoryLocks[name]?.sessionCount, count > 0 else { return false }
        advisoryLocks[name]?.sessionCount = count - 1
        await releaseLocks { !$0.isOfTransaction }
        return true
    }

    /// Those of the transaction stay.
    func unlockAll() async {
        for name in Array(advisoryLocks.keys) { advisoryLocks[name]?.sessionCount = 0 }
        await releaseLocks { !$0.isOfTransaction }
    }

    /// Of the locks that the session itself does not hold. Returns when others can take them.
    func releaseLocks(where isOver: (AdvisoryLock) -> Bool) async {
        for (name, held) in advisoryLocks where held.sessionCount == 0 && isOver(held) {
            advisoryLocks[name] = nil
            await held.turn.release()
        }
    }
}

extension SystemFunction {
    static let ofLocks: [SystemFunction] = [
        locking("pg_advisory_lock", waits: true, forTransaction: false),
        locking("pg_advisory_xact_lock", waits: true, forTransaction: true),
        locking("pg_try_advisory_lock", waits: false, forTransaction: false),
        locking("pg_try_advisory_xact_lock", waits: false, forTransaction: true),
        plain("pg_advisory_unlock(int8, int8?) bool", isVolatile: true) { (context, given) throws(RowFailure) in
            try context.lockCalls().answer { (session: isolated SQLSession) async throws(SessionError) -> Datum in
                .boolean(try await session.unlock(lockName(given)))
            }
        },
        plain("pg_advisory_unlock_all() void", isVolatile: true) { (context, _) throws(RowFailure) in
            let calls: LockCalls = try context.lockCalls()
            // Pools call it whenever they take a connection back.
            guard calls.mayHaveLocks else { return Datum.text("") }
            return try calls.answer { (session: isolated SQLSession) async throws(SessionError) -> Datum in
                await session.unlockAll()
                return .text("")
            }
        },
        plain("hashtext(text) int4") { _, given in Int(Int32(bitPattern: lookup3(Array(given[0].string.utf8)))) },
    ]

    private static func lockName(_ keys: [Datum]) -> String {
        "advisory lock " + keys.map(\.string).joined(separator: ", ")
    }

    private static func locking(_ name: String, waits: Bool, forTransaction: Bool) -> SystemFunction {
        plain("\(name)(int8, int8?) \(waits ? "void" : "bool")", isVolatile: true) {
            (context, given) throws(RowFailure) in
            try context.lockCalls().answer { (session: isolated SQLSession) async throws(SessionError) -> Datum in
                let isTaken: Bool = try await session.lock(
                    lockName(given), waits: waits, forTransaction: forTransaction)
                return waits ? .text("") : .boolean(isTaken)
            }
        }
    }

    /// Bob Jenkins's hash, begun and padded so that it gives PostgreSQL's numbers. Clients make keys of locks with it.
    private static func lookup3(_ bytes: [UInt8]) -> UInt32 {
        var words: [UInt32] = Array(repeating: 0x9E37_79B9 &+ 3_923_095 &+ UInt32(clamping: bytes.count), count: 3)
        func turned(_ word: UInt32, _ bits: Int) -> UInt32 { word << bits | word >> (32 - bits) }
        let whole: Int = bytes.count / 12 * 12
        for (place, byte) in bytes.enumerated() {
            // The last block leaves the lowest byte of its third word free.
            let slot: Int = place % 12 + (place >= whole + 8 ? 1 : 0)
            words[slot / 4] &+= UInt32(byte) << (slot % 4 * 8)
            guard place % 12 == 11 else { continue }
            for (step, bits) in [4, 6, 8, 16, 19, 4].enumerated() {
                let (own, other): (Int, Int) = (step % 3, (step + 2) % 3)
                words[own] = (words[own] &- words[other]) ^ turned(words[other], bits)
                words[other] &+= words[(step + 1) % 3]
            }
        }
        for (step, bits) in [14, 11, 25, 16, 4, 14, 24].enumerated() {
            let (own, other): (Int, UInt32) = ((step + 2) % 3, words[(step + 1) % 3])
            words[own] = (words[own] ^ other) &- turned(other, bits)
        }
        return words[2]
    }
}

extension SystemContext {
    fileprivate func lockCalls() throws(RowFailure) -> LockCalls {
        if let locks { return locks }
        throw RowFailure(.featureNotSupported, "advisory locks are only supported in a SELECT that reads no relation")
    }
}
