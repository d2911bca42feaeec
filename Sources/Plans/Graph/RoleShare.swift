/// The limits on the processor time, memory and disk that the members of a role may use on each node. They keep one
/// role's queries and views from crowding out those of others. A limit is nil if the role has none.
package struct RoleShare: Hashable, Sendable, Codable {
    package var role: String
    /// Percent of the node's processor time.
    package var cpu: Int?
    /// The views and sinks that the role's members own. `memory` and `disk` limit the bytes that these keep together.
    package var views: Set<RelationID> = []
    package var memory: Int?
    package var disk: Int?

    package init(role: String, cpu: Int?) {
        self.role = role
        self.cpu = cpu
    }
}
