internal import Coordination

/// What a client needs in order to use an HTTP route, once the node asks for log-ins. ``GateMiddleware`` enforces the
/// rule.
enum RouteRule: String, Sendable {
    case nobody = "nothing"
    /// Any log-in will do. The route itself checks the rights on the relations that it touches.
    case logIn = "a log-in"
    case monitor = "the role monitor"
    case operate = "the role operator"
    case admin = "the role admin"

    /// The rule of each route, by path. A route that is missing here is refused to everybody.
    static let all: [String: RouteRule] = others.merging(AdminRoutes.all.map { ($0.path, $0.rule) }) { $1 }

    private static let others: [String: RouteRule] = [
        "/healthz": .nobody, "/readyz": .nobody, "/openapi.json": .logIn, "/sql": .logIn, "/views": .logIn,
        "/views/{view}": .logIn, RecordRoutes.path: .logIn, "/metrics": .monitor, "/status": .operate,
        ChangeRoutes.path: .logIn, QueryRoutes.namedPath: .logIn, LiveRoutes.path: .nobody,
    ]

    var demand: Demand {
        switch self {
        case .nobody, .logIn: .logIn
        case .monitor: .right(.monitor)
        case .operate: .right(.operate)
        case .admin: .right(.admin)
        }
    }
}
