package import Coordination
package import Dataflow
package import SQL
internal import Session

// Prints the stored grants and row policies as the SQL statements that would create them again. The node uses these to
// describe its deployed relations together with their rights.

extension Access {
    /// For each relation, the statements that give it its policies and then its grants. All grants become the owner's.
    package func statements(_ catalog: Catalog) -> [RelationID: [String]] {
        var grants: [RelationID: Set<String>] = [:]
        for role in roleNames {
            for grant in self[role: role]?.grants ?? [] where Right.ofRelations.contains(grant.right) {
                guard let relation: Relation = catalog[RelationID(grant.object ?? "")] else { continue }
                let column: String = grant.column.map { " (\(SQLText.identifier($0)))" } ?? ""
                grants[relation.id, default: []].insert(
                    "GRANT \(grant.right.rawValue.uppercased())\(column) ON TABLE \(SQLText.identifier(of: relation)) TO \(SQLText.identifier(role))"
                        + (grant.isOption == nil ? "" : " WITH GRANT OPTION"))
            }
        }
        var all: [RelationID: [String]] = grants.mapValues { $0.sorted() }
        for (id, security) in rowSecurity ?? [:] {
            guard let relation: Relation = catalog[RelationID(id)] else { continue }
            let name: String = SQLText.identifier(of: relation)
            let policies: [String] = security.policies.filter { !$0.roles.isEmpty }.map { $0.statement(on: name) }
            let enabling: [String] = security.isEnabled ? ["ALTER TABLE \(name) ENABLE ROW LEVEL SECURITY"] : []
            all[relation.id] = enabling + policies + (all[relation.id] ?? [])
        }
        return all
    }
}
