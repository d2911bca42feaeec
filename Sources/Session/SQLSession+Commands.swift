internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

/// Statements about the session itself.
extension SQLSession {
    func execute(_ command: SessionCommand) async throws(SessionError) -> StatementResult {
        switch command {
        case .transaction(let command): return try await execute(command)
        case .transfer: return StatementResult(.skipped)
        case .set(let name, let text):
            guard let setting = Setting.named(name) else {
                throw SessionError(
                    .statement, .undefinedObject, "unrecognized configuration parameter \"\(name)\"",
                    hint: "The parameters are \(Setting.all.map(\.name).joined(separator: ", ")).")
            }
            guard setting.change(&settings, text) else {
                throw SessionError(
                    .statement, .invalidParameterValue, "invalid value for parameter \"\(name)\": \"\(text ?? "")\"",
                    hint: "The current value is \(setting.text(settings)).")
            }
            return StatementResult(.session(text == nil ? "RESET" : "SET"))
        case .resetAll:
            for setting in Setting.all { _ = setting.change(&settings, nil) }
            return StatementResult(.session("RESET"))
        case .prepare(let name, let text):
            guard prepared[name] == nil else {
                throw SessionError(
                    .statement, .duplicatePreparedStatement, "prepared statement \"\(name)\" already exists")
            }
            guard prepared.count < Self.preparedMax else {
                throw SessionError(
                    .statement, .programLimitExceeded,
                    "the session has \(Self.preparedMax) prepared statements already",
                    hint: "DEALLOCATE ALL removes them.")
            }
            prepared[name] = text
            return StatementResult(.session("PREPARE"))
        case .execute(let name, let arguments):
            guard let text = prepared[name] else { throw Self.notPrepared(name) }
            var statements = try await statements(text, arguments)
            guard let result = try await statements.next() else {
                preconditionFailure("a prepared text is a statement")
            }
            return result
        case .deallocate(let name):
            guard let name else {
                prepared = [:]
                return StatementResult(.session("DEALLOCATE ALL"))
            }
            guard prepared.removeValue(forKey: name) != nil else { throw Self.notPrepared(name) }
            return StatementResult(.session("DEALLOCATE"))
        }
    }

    static func notPrepared(_ name: String) -> SessionError {
        SessionError(.statement, .invalidSQLStatementName, "prepared statement \"\(name)\" does not exist")
    }
}
