internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// A role as a SQL statement names it: by its name, or as `CURRENT_USER` or `SESSION_USER`. The parser does not know
/// who is logged in, so statements such as `ALTER ROLE … SET` keep this value, and resolve it to a real name when they
/// run.
enum RoleName: Sendable {
    case named(String)
    case currentUser
    case sessionUser

    init(_ parser: inout StatementParser) throws(Failure) {
        if parser.take("CURRENT_USER") || parser.take("CURRENT_ROLE") {
            self = .currentUser
        } else if parser.take("SESSION_USER") {
            self = .sessionUser
        } else {
            _ = parser.take("GROUP")
            self = .named(try parser.identifier())
        }
    }

    static func list(_ parser: inout StatementParser) throws(Failure) -> [RoleName] {
        var names: [RoleName] = []
        repeat { names.append(try RoleName(&parser)) } while parser.take(",")
        return names
    }

    func resolved(_ context: Action.Context) throws(SessionError) -> String {
        switch self {
        case .currentUser: context.user
        case .sessionUser: context.rights?.login.user ?? Access.admin
        // PostgreSQL's clients know `admin` by this name, unless a role has it.
        case .named("dataprism"): try context.policy.access[role: "dataprism"] == nil ? Access.admin : "dataprism"
        case .named(let name): name
        }
    }
}
