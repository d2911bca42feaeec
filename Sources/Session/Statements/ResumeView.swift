internal import Coordination
internal import Dataflow
internal import SQL

/// Builds a suspended view again.
struct ResumeView: OwnStatement {
    static let form = "ALTER MATERIALIZED VIEW name RESUME"
    private let ifExists: Bool
    private let name: NameSyntax

    init(_ parser: inout StatementParser) throws(Failure) {
        ifExists = parser.take("IF EXISTS")
        name = try parser.name()
        if parser.sees(",") {
            throw .unsupported("RESUME of several views", at: parser.location, hint: "Use a statement for each.")
        }
        try parser.expect("RESUME")
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        if ifExists, binder.catalog[named: name.text] == nil {
            return .nothing(notice: "materialized view \"\(name.text)\" does not exist, skipping")
        }
        let view = try binder.relation(name, "materialized view", where: \.isQueryable).id
        let notice = Self.sinkNotice(view, binder.catalog)
        return .action("ALTER MATERIALIZED VIEW ... RESUME") { context in
            _ = try await context.coordinator.resume(view)
            return StatementResult(.session("ALTER MATERIALIZED VIEW"), notice: notice)
        }
    }

    /// A sink that has written rows does not go on by itself when its view is built again.
    private static func sinkNotice(_ view: RelationID, _ catalog: Catalog) -> String? {
        var (readers, sinks): (Set<RelationID>, [String]) = ([view], [])
        for relation in catalog.ordered where relation.dependencies.contains(where: readers.contains) {
            readers.insert(relation.id)
            if case .sink = relation.kind { sinks.append("\"\(relation.name)\"") }
        }
        guard !sinks.isEmpty else { return nil }
        return
            "these sinks may need your help to go on: \(sinks.joined(separator: ", ")); see `dataprism admin connectors`"
    }
}
