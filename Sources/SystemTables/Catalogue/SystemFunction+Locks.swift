internal import Dataflow
internal import SQL
internal import Session

// Applications use PostgreSQL's advisory locks to exclude each other: they agree on a number, and call
// `pg_advisory_lock(42)`. This file declares the SQL functions that take and release such locks. Each function only
// passes its request to the client's session, which holds the locks. The file also has `hashtext`, with which clients
// compute a lock's number from a name.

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
            // Connection pools call this function whenever they take a connection back, so the case without locks must
            // be cheap.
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
