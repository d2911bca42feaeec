package import Coordination
internal import Dataflow
internal import Log
package import SQL
internal import Synchronization

// The code that the statements about roles and rights share, such as GRANT and CREATE ROLE. Such a statement runs as an
// `Action`, and calls `change` with the operations that it wants. That checks the client's rights, stores the change in
// the control log (the log of definitions and rights that all nodes read), and writes an audit entry. A few helpers for
// parsing these statements follow.

extension Action.Context {
    /// The roles and rights, as far as this node has read them from the control log.
    package var policy: Policy {
        get throws(SessionError) {
            guard let policy: Policy = rights?.policy ?? runtime.lastPolicy else {
                throw SessionError(CoordinationError(.notReady, "the node is starting"))
            }
            return policy
        }
    }

    package var user: String { rights?.user ?? Access.admin }

    package func allows(_ demand: Demand) -> Bool { rights?.allows(demand) != false }

    /// Makes a change of rights if the client has the rights that it `needs`. The result has a notice if the change
    /// turns the need to log in on or off.
    package func change(_ operations: [AccessOperation], needs: [Demand], tag: String) async throws -> StatementResult {
        if let held {
            held.change.withLock { $0 = (operations, needs) }
            return StatementResult(.session(tag))
        }
        await runtime.readAccessUpdates()
        let before: Policy = try runtime.lastPolicy ?? policy
        let text: String = operations.map { $0.text(before.catalog) }.joined(separator: ", ")
        try await caller.require(needs, rights, for: text)
        var after: Access = before.access
        do throws(AccessError) {
            try after.apply(operations, before.catalog, time: WallClock.microseconds)
        } catch {
            throw SessionError(error)
        }
        if after != before.access {
            try await caller.audited(text, always: true) { () async throws(SessionError) in
                try await decide(operations)
            }
        }
        var result: StatementResult = StatementResult(.session(tag))
        if after.hasUsers != before.hasUsers {
            result.notice =
                after.hasUsers
                ? "all nodes now ask for a log-in. The token of the user admin is in each node's --admin-token-file, or else in admin.token in its data directory"
                : "no user is left: nodes on loopback or with --insecure let everybody in again, unless they have an --admin-token-file"
        }
        return result
    }

    /// Stores changes of rights. Policies are definitions, so a change of a policy is first recorded in the history.
    private func decide(_ operations: [AccessOperation]) async throws(SessionError) {
        let changesPolicies: Bool = operations.contains { $0.securedRelation != nil }
        var conflicts: Int = 0
        while true {
            let history: HistoryLink? =
                changesPolicies ? try await backend.appendHistory(of: [], operations, await backend.catalog().0) : nil
            do throws(CoordinationError) {
                return try await runtime.change(access: operations, history: history)
            } catch {
                conflicts += 1
                guard error.code == .conflict, history != nil, conflicts < SQLSession.conflictsMax else {
                    throw SessionError(error)
                }
            }
        }
    }
}

extension BoundStatement {
    /// Makes a statement that changes roles or rights. The rights that such a statement needs depend on who runs it, so
    /// `body` names them when it calls `change`.
    package static func access(
        _ name: String, _ body: @escaping @Sendable (Action.Context) async throws -> StatementResult
    )
        -> BoundStatement
    {
        .action(Action(name: name, needs: [.logIn], isReadOnly: false, auditsItself: true, body: body))
    }
}

extension SessionError {
    package init(_ error: AccessError) { self.init(.statement, error.code, error.message, hint: error.hint) }
}

extension StatementParser {
    /// Names of roles, with commas between them.
    package mutating func roles() throws(Failure) -> [String] {
        var names: [String] = []
        repeat { names.append(try identifier()) } while take(",")
        return names
    }

    /// Parses ROLE, USER or GROUP. Returns whether the word was USER.
    package mutating func expectRoleOrUser() throws(Failure) -> Bool {
        let isUser: Bool = take("USER")
        if !isUser, !take("GROUP") { try expect("ROLE") }
        guard ["CURRENT_USER", "CURRENT_ROLE", "SESSION_USER"].contains(where: sees) else { return isUser }
        throw .unsupported("this name for the user", at: location, hint: "Write the name that SHOW ACCESS shows.")
    }
}

extension [OptionSyntax] {
    /// Returns the options by name. Throws if an option is not among `names`.
    package func values(among names: [String]) throws(Failure) -> [String: OptionSyntax] {
        if let other: OptionSyntax = first(where: { !names.contains($0.name) }) {
            throw Failure(
                .invalidParameterValue, "unknown option \"\(other.name)\"", at: other.location,
                hint: "The options are \(names.joined(separator: ", ")).")
        }
        return Dictionary(map { ($0.name, $0) }) { $1 }
    }
}

extension OptionSyntax {
    package func refusal(_ wanted: String) -> Failure {
        Failure(.invalidParameterValue, "option \"\(name)\" is \"\(value)\", but must be \(wanted)", at: location)
    }
}
