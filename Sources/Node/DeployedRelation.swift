internal import Coordination
internal import Dataflow
internal import Roles
internal import SQL
internal import Session

/// One table, view or sink of a running pipeline, with the SQL statement that created it and those that set its grants
/// and owner. `GET /admin/v1/pipeline` answers with a list of these, so that a client can see what is deployed.
struct DeployedRelation: Sendable, Equatable, Codable {
    var name: String
    /// The kind, as its CREATE statement names it: `TABLE`, `MATERIALIZED VIEW`, `VIEW` or `SINK`.
    var kind: String
    var statement: String
    /// The relations that it reads.
    var dependencies: [String]
    /// Whether this is a table whose first records were deleted, and whether their rows were lost with them. nil means
    /// no.
    var lostRecords: Bool?
    var lostRows: Bool?
    /// See ``Relation/since``.
    var since: Int64?
    /// The statements that give a relation with this name the same grants and owner. nil if none are needed.
    var rights: [String]?
    /// The tables that its foreign keys refer to. nil if there are none.
    var references: [String]?

    /// Lists the relations in the order in which they were created.
    static func all(_ relations: [Relation]? = nil, of catalog: Catalog, _ access: Access?) -> [DeployedRelation] {
        var rights: [RelationID: [String]] = access?.statements(catalog) ?? [:]
        for relation in catalog.ordered {
            guard let owner: String = relation.owner else { continue }
            let subject: String =
                relation.isDefinition
                ? "\(relation.kind.statementName) \(SQLText.typed(relation))"
                : "\(relation.kind == .sink ? "SINK" : "TABLE") \(SQLText.identifier(of: relation))"
            rights[relation.id, default: []].append(
                "ALTER \(subject) OWNER TO \(SQLText.identifier(owner))"
            )
        }
        return (relations ?? catalog.ordered).map { relation in
            let targets: [RelationID] = relation.constraints?.compactMap(\.target) ?? []
            return DeployedRelation(
                name: relation.name, kind: relation.kind.statementName, statement: relation.statement,
                dependencies: catalog.names(of: relation.dependencies), lostRecords: relation.cut.map { _ in true },
                lostRows: relation.lostRows.map { _ in true }, since: relation.since, rights: rights[relation.id],
                references: targets.isEmpty ? nil : catalog.names(of: Set(targets)))
        }
    }
}
