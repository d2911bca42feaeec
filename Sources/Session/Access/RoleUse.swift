package import Coordination
internal import Dataflow
internal import Synchronization

/// What the members of each role use on this node, held against the role's limits.
package final class RoleUse: Sendable {
    private struct Key: Hashable {
        let role: String
        let limit: RoleLimit
    }

    private let used: Mutex<[Key: Int]> = Mutex([:])

    /// What one connection or query uses of one limit. It is given back when this goes.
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

        /// Returns the reason if a role would then use more than it may.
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

    /// nil if no role of these rights has this limit.
    package func share(_ limit: RoleLimit, _ rights: Rights?) -> Share? {
        guard let roles: [(role: String, most: Int)] = rights?.limits(limit), !roles.isEmpty else { return nil }
        return Share(self, limit, roles)
    }
}
