internal import Coordination
internal import Dataflow
internal import SQL

/// What one of our own statements does to the node.
struct Action: StatementAction {
    /// What an action works with.
    struct Context {
        let coordinator: Coordinator
        /// The version of the catalog that the statement was checked against. A change that names it fails with a
        /// conflict if another came first. The statement is then checked and run again.
        let version: Int64
    }

    /// The statement, as errors name it.
    let name: String
    /// Whether it changes nothing. Only then may it run inside a transaction, because ROLLBACK cannot take it back.
    let isReadOnly: Bool
    let body: @Sendable (Context) async throws -> StatementResult

    /// Runs what a statement was bound to.
    static func run(
        _ action: any StatementAction, _ context: Context, isInTransaction: Bool
    ) async throws(SessionError) -> StatementResult {
        guard let action = action as? Action else { preconditionFailure("\(action) is no Action") }
        guard action.isReadOnly || !isInTransaction else {
            throw SessionError(
                .statement, .activeSQLTransaction, "\(action.name) cannot run inside a transaction block")
        }
        do {
            return try await action.body(context)
        } catch let error as SessionError {
            throw error
        } catch let error as CoordinationError {
            throw SessionError(error)
        } catch {
            throw SessionError(.execution, .internalError, "\(action.name) failed: \(error)")
        }
    }
}

extension BoundStatement {
    /// Runs `body` on the node. It may throw a `SessionError` or a `CoordinationError`.
    static func action(
        _ name: String, isReadOnly: Bool = false,
        _ body: @escaping @Sendable (Action.Context) async throws -> StatementResult
    ) -> BoundStatement {
        .action(Action(name: name, isReadOnly: isReadOnly, body: body))
    }
}
