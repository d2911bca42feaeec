internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

// Runs the statements that concern the session itself instead of data or definitions, such as SET, RESET, DISCARD,
// PREPARE and DEALLOCATE.

extension SQLSession {
    func execute(_ command: SessionCommand) async throws(SessionError) -> StatementResult {
        switch command {
        case .transaction(let command): return try await execute(command)
        case .transfer:
            try await admitWork()
            return StatementResult(.skipped)
        case .set(let name, let text, let saysLocal):
            // Over HTTP, SET LOCAL holds for the rest of the request if no transaction is open.
            let isLocal: Bool = saysLocal && (beginsImplicitly || isInTransaction)
            try set(name, to: text, isLocal: isLocal)
            if name.lowercased() == "default_text_search_config", text?.hasSuffix("english") == false {
                return StatementResult(.session("SET"), notice: "it has no effect: name the language in each call")
            }
            let isIdle: Bool = isLocal && !isInTransaction
            return StatementResult(
                .session("SET"), notice: isIdle ? "SET LOCAL can only be used in transaction blocks" : nil)
        case .reset(let name):
            let role: String? = settings.facts.role
            if let name { try set(name, to: nil, isLocal: false) } else { resetSettings() }
            // As in PostgreSQL, RESET ALL does not reset the role.
            if name == nil { try set("role", to: role ?? "none", isLocal: false) }
            return StatementResult(.session("RESET"))
        case .discardAll:
            guard !isInTransaction else {
                throw SessionError(
                    .statement, .activeSQLTransaction, "DISCARD ALL cannot run inside a transaction block")
            }
            resetSettings()
            prepared.removeAll()
            drawn = DrawnNumbers()
            unlisten(nil)
            discardTemporary()
            await unlockAll()
            return StatementResult(.session("DISCARD ALL"))
        case .discardTemporary:
            discardTemporary()
            return StatementResult(.session("DISCARD TEMP"))
        case .unlisten(let name):
            unlisten(name)
            return StatementResult(.session("UNLISTEN"))
        case .nothing(let tag): return StatementResult(.session(tag))
        case .prepare(let name, let text, let types):
            try await prepare(text, named: name, types: types)
            return StatementResult(.session("PREPARE"))
        case .execute(let name, let arguments): return try await execute(named: name, arguments)
        case .deallocate(let name):
            guard let name else {
                prepared.removeAll()
                return StatementResult(.session("DEALLOCATE ALL"))
            }
            _ = try statement(named: name)
            deallocate(name)
            return StatementResult(.session("DEALLOCATE"))
        }
    }
}
