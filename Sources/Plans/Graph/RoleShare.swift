/// What the members of a role may use of each node. A limit is nil if the role has none.
package struct RoleShare: Hashable, Sendable, Codable {
    package var role: String
    /// Percent of the node's processor time.
    package var cpu: Int?
    /// The views and sinks that they own, and the bytes that these may keep together.
    package var views: Set<RelationID> = []
    package var memory: Int?
    package var disk: Int?

    package init(role: String, cpu: Int?) {
        self.role = role
        self.cpu = cpu
    }
}
