internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

// PostgreSQL's maintenance statements: `VACUUM`, `ANALYZE`, `CHECKPOINT` and `REFRESH MATERIALIZED VIEW`. Dataprism
// needs almost none of that maintenance, but accepts the statements so that clients written for PostgreSQL work.

/// The options and tables that follow `VACUUM` and `ANALYZE`. State is tidied as it changes, so there is nothing to
/// vacuum, and both statements only refresh the planner's statistics.
private struct Upkeep {
    private var targets: [(name: NameSyntax, columns: [String])] = []

    init(_ parser: inout StatementParser) throws(Failure) {
        if parser.sees("(") { _ = try parser.utilityOptions() }
        for word in ["FULL", "FREEZE", "VERBOSE", "ANALYZE", "ANALYSE"] { _ = parser.take(word) }
        guard !parser.isAtEnd else { return }
        repeat {
            let name: NameSyntax = try parser.name()
            var columns: [String] = []
            if parser.take("(") {
                repeat { columns.append(try parser.identifier()) } while parser.take(",")
                try parser.expect(")")
            }
            targets.append((name, columns))
        } while parser.take(",")
    }

    func bind(_ tag: String, _ binder: StatementBinder) throws(Failure) -> BoundStatement {
        for (name, columns) in targets where name.qualifier != "pg_catalog" && name.qualifier != "information_schema" {
            let relation: Relation = try binder.readable(name)
            for column in columns where !relation.columns.contains(where: { $0.name == column }) {
                throw Failure(.undefinedColumn, "column \"\(column)\" of relation \"\(name.name)\" does not exist")
            }
        }
        let ids: [RelationID] = targets.compactMap { binder.catalog[$0.name]?.id }
        return .action(tag, needs: [], isReadOnly: true) { context in
            context.sessions.statistics.forget { ids.isEmpty || ids.contains($0) }
            return StatementResult(.session(tag))
        }
    }
}

struct Vacuum: CustomStatement {
    static let form: String = "VACUUM [(options)] [tables]"
    private let upkeep: Upkeep

    init(_ parser: inout StatementParser) throws(Failure) { upkeep = try Upkeep(&parser) }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement { try upkeep.bind("VACUUM", binder) }
}

struct Analyze: CustomStatement {
    static let form: String = "ANALYZE [(options)] [tables]"
    private let upkeep: Upkeep

    init(_ parser: inout StatementParser) throws(Failure) { upkeep = try Upkeep(&parser) }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement { try upkeep.bind("ANALYZE", binder) }
}

struct Analyse: CustomStatement {
    static let form: String = "ANALYSE [(options)] [tables]"
    private let upkeep: Upkeep

    init(_ parser: inout StatementParser) throws(Failure) { upkeep = try Upkeep(&parser) }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement { try upkeep.bind("ANALYZE", binder) }
}

/// The statement `CHECKPOINT`, which does nothing, because every write is durable before it is acknowledged.
struct Checkpoint: CustomStatement {
    static let form: String = "CHECKPOINT"

    init(_ parser: inout StatementParser) {}

    func bind(_ binder: StatementBinder) -> BoundStatement {
        .action(Self.form, needs: [], isReadOnly: true) { _ in StatementResult(.session(Self.form)) }
    }
}

/// The statement `REFRESH MATERIALIZED VIEW`. A view is always kept up to date, so the statement only waits for a view
/// that is still being built.
struct RefreshView: CustomStatement {
    static let form: String = "REFRESH MATERIALIZED VIEW [CONCURRENTLY] name"
    private let name: NameSyntax

    init(_ parser: inout StatementParser) throws(Failure) {
        _ = parser.take("CONCURRENTLY")
        name = try parser.name()
        if parser.sees("WITH NO DATA") {
            throw .unsupported("REFRESH … WITH NO DATA", at: parser.location, hint: "DROP the view to free its rows.")
        }
        _ = parser.take("WITH DATA")
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        _ = try binder.readable(name)
        let view: Relation = try binder.relation(name, "materialized view", where: \.isQueryable)
        let tag: String = "REFRESH MATERIALIZED VIEW"
        var action: Action = Action(name: tag, needs: [], isReadOnly: true) { context in
            var watch = BuildWatch([view], context.services, context.connection)
            while try await context.services.isBeingBuilt(view.id) {
                guard await watch.pause() else { throw SessionError.cancelled }
            }
            return StatementResult(.session(tag))
        }
        action.onSession = { session in session.awaitAtCommit(view.id) }
        return .action(action)
    }
}
