package import Coordination
internal import Dataflow
internal import Synchronization

/// Enforces the limits of roles on one node, such as the number of connections or queries and their memory. It counts
/// how much of each limit the members of each role are using now.
package final class RoleUse: Sendable {
    private struct Key: Hashable {
        let role: String
        let limit: RoleLimit
    }

    private let used: Mutex<[Key: Int]> = Mutex([:])

    /// The amount of one limit that one connection or query uses. It is given back when this object is released.
    package final class Share: Sendable {
        private let use: RoleUse
        private let limit: RoleLimit
        private let roles: [(role: String, most: Int)]
        private let amount: Mutex<Int> = Mutex(0)

        fileprivate init(_ use: RoleUse, _ limit: RoleLimit, _ roles: [(role: String, most: Int)]) {
            (self.use, self.limit, self.roles) = (use, limit, roles)
        }

        deinit { release() }

        package func release() { _ = set(0) }

        /// Changes the amount. If a role would then use more than it may, changes nothing and returns the reason.
        package func set(_ wanted: Int) -> String? {
            amount.withLock { amount in
                use.used.withLock { used in
                    let more: Int = wanted - amount
                    for (role, most) in roles
                    where more > 0 && used[Key(role: role, limit: limit), default: 0] + more > most {
                        let what: String =
                            limit == .memory ? "bytes of memory for queries" : "\(limit.rawValue) at once"
                        return "role \"\(role)\" may have \(most) \(what) on a node"
                    }
                    for (role, _) in roles {
                        let sum: Int = used[Key(role: role, limit: limit), default: 0] + more
                        used[Key(role: role, limit: limit)] = sum == 0 ? nil : sum
                    }
                    amount = wanted
                    return nil
                }
            }
        }
    }

    /// How much of a limit the members of a role use on this node now. Use is counted only for roles with that limit.
    package func amount(of limit: RoleLimit, usedBy role: String) -> Int {
        used.withLock { $0[Key(role: role, limit: limit), default: 0] }
    }

    /// Returns a new, empty share of a limit, or nil if no role of these rights has this limit.
    package func share(_ limit: RoleLimit, _ rights: Rights?) -> Share? {
        guard let roles: [(role: String, most: Int)] = rights?.limits(limit), !roles.isEmpty else { return nil }
        return Share(self, limit, roles)
    }
}
