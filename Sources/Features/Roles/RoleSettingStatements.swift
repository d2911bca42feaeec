internal import Coordination
internal import Dataflow
internal import SQL
internal import Session
internal import Synchronization

// The statements `ALTER ROLE … SET` and `ALTER DATABASE … SET`, with their `RESET` forms. They store the settings, such
// as the time zone, with which new sessions begin.

/// Stores a setting for the new sessions of one user, or of all.
struct AlterRoleSetting: RightsStatement {
    static let form: String = "ALTER {ROLE | USER} {name | ALL} [IN DATABASE dataprism] \(SettingChange.form)"
    private let change: SettingChange

    init(_ parser: inout StatementParser) throws(Failure) {
        guard parser.take("ROLE") || parser.take("USER") else { throw parser.unexpected() }
        let role: RoleName? = parser.take("ALL") ? nil : try RoleName(&parser)
        let database: String? = parser.take("IN DATABASE") ? try parser.identifier() : nil
        change = try SettingChange(of: role, in: database, &parser)
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement { change.bound(tag: "ALTER ROLE") }
}

/// The statement `ALTER DATABASE … SET`, which means the same as `ALTER ROLE ALL IN DATABASE … SET`.
struct AlterDatabaseSetting: RightsStatement {
    static let form: String = "ALTER DATABASE dataprism \(SettingChange.form)"
    private let change: SettingChange

    init(_ parser: inout StatementParser) throws(Failure) {
        change = try SettingChange(of: nil, in: try parser.identifier(), &parser)
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement { change.bound(tag: "ALTER DATABASE") }
}

private struct SettingChange: Sendable {
    static let form: String = "{SET setting {TO value | FROM CURRENT} | RESET {setting | ALL}}"

    private enum Step {
        case set(String, to: String)
        case setFromCurrent(String)
        case reset(String)
        case resetAll
    }

    /// The role whose setting changes, or nil for all roles.
    private let role: RoleName?
    private let database: String?
    private let step: Step

    init(of role: RoleName?, in database: String?, _ parser: inout StatementParser) throws(Failure) {
        self.role = role
        self.database = database
        // A list in brackets has the limits of a role, which another statement sets.
        guard !parser.sees("SET ("), !parser.sees("RESET (") else { throw parser.unexpected() }
        if let name: String = Self.takeFromCurrent(&parser) {
            step = .setFromCurrent(name)
            return
        }
        let location: Int = parser.location
        switch try parser.settingCommand() {
        case .set(let name, let value?, isLocal: false)?: step = .set(name, to: value)
        case .set(let name, nil, isLocal: false)?, .reset(let name?)?: step = .reset(name)
        case .reset(nil)?: step = .resetAll
        default: throw .unsupported("this form of SET for a role", at: location, hint: "SET name = value")
        }
    }

    /// Reads `SET name FROM CURRENT` if that comes next, and returns the name.
    private static func takeFromCurrent(_ parser: inout StatementParser) -> String? {
        var ahead: StatementParser = parser
        guard ahead.take("SET") else { return nil }
        var parts: [String] = []
        repeat {
            do throws(Failure) { parts.append(try ahead.identifier(allowsKeywords: true)) } catch { return nil }
        } while ahead.take(".")
        guard ahead.take("FROM CURRENT") else { return nil }
        parser = ahead
        return parts.joined(separator: ".")
    }

    func bound(tag: String) -> BoundStatement {
        let current: Mutex<SessionSettings> = Mutex(SessionSettings())
        var action = Action(name: tag, needs: [.logIn], isReadOnly: false, auditsItself: true) { context in
            guard database == nil || database == "dataprism" else {
                throw SessionError(
                    .statement, .invalidCatalogName, "database \"\(database ?? "")\" does not exist",
                    hint: "The only database is dataprism.")
            }
            let name: String? = try role?.resolved(context)
            guard name != Access.everybody else {
                throw SessionError(
                    .statement, .undefinedObject, "role \"public\" does not exist",
                    hint: "ALTER ROLE ALL sets a value for everybody.")
            }
            let operation: RoleDefaults.Operation = try await operation(
                for: name ?? Access.everybody, current.withLock { $0 }, context)
            return try await context.change(
                [.defaults(operation)], needs: [name.map(Demand.be) ?? .right(.admin)], tag: tag)
        }
        action.onSession = { session in
            let own: SessionSettings = session.settings
            current.withLock { $0 = own }
        }
        return .action(action)
    }

    private func operation(for role: String, _ current: SessionSettings, _ context: Action.Context) async throws
        -> RoleDefaults.Operation
    {
        let isForDatabase: Bool = database != nil
        let given: String
        var value: String?
        switch step {
        case .resetAll:
            return .resetAll(
                role: role, isForDatabase: isForDatabase, keepsApplicationSettings: !context.allows(.right(.admin)))
        case .reset(let name): given = name
        case .set(let name, let text):
            given = name
            value = text
        case .setFromCurrent(let name):
            given = name
            value = current.text(of: name)
            guard value != nil else {
                throw SessionError(
                    .statement, .undefinedObject, "unrecognized configuration parameter \"\(name.prefix(200))\"")
            }
        }
        let name: String = try SessionSettings.storedName(of: given, for: value)
        if StoredSetting.isOfApplication(name), let rights: Rights = context.rights, !rights.allows(.right(.admin)) {
            let error = SessionError(
                .statement, .insufficientPrivilege, "permission denied to set parameter \"\(name)\"",
                hint: "Policies can read such a setting, so only administrators store one for a role.")
            throw await context.caller.refused(error, rights, "set \(name) for \(role)")
        }
        guard let value else { return .reset(name: name, role: role, isForDatabase: isForDatabase) }
        if name == "role", value != "none" { try Self.check(taking: value, for: role, context) }
        return .set(StoredSetting(name: name, value: value, isForDatabase: isForDatabase), role: role)
    }

    /// Checks that `user` can store this role. As in PostgreSQL, each new session checks the membership.
    private static func check(taking role: String, for user: String, _ context: Action.Context) throws {
        guard user != Access.everybody, user != Access.admin else {
            throw SessionError(
                .statement, .reservedName,
                "parameter \"role\" cannot be set for all roles or for \"admin\", who must always be able to repair the settings of other roles",
                hint: "Set it for each user.")
        }
        guard role != Access.everybody, try context.policy.access[role: role] != nil else {
            throw SessionError(.statement, .invalidParameterValue, "role \"\(role.prefix(200))\" does not exist")
        }
    }
}
