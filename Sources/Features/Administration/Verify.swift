internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

/// The statement `VERIFY`, with which a user checks that Dataprism's results are right. It computes views again and
/// compares the result with their stored rows, and it compares sources and sinks with the external systems that they
/// read and write. `WITH REPAIR` also repairs the named sources and sinks. The answer has a row for each relation, or
/// for each key that differs.
struct Verify: RowStatement {
    static let form: String = "VERIFY [name, …] [WITH REPAIR]"
    static var resultColumns: [ColumnSchema]? { columns }
    private var names: [NameSyntax] = []
    private var repairs: Bool = false

    static let columns: [ColumnSchema] =
        [ColumnSchema(name: "view", type: .text), ColumnSchema(name: "result", type: .text)]
        + ["epoch", "rows", "differing_rows"].map { ColumnSchema(name: $0, type: .bigint) }
        + ["key", "served", "computed", "note"].map { ColumnSchema(name: $0, type: .text) }

    init(_ parser: inout StatementParser) throws(Failure) {
        if !parser.isAtEnd, !parser.sees("WITH") { repeat { names.append(try parser.name()) } while parser.take(",") }
        repairs = parser.take("WITH")
        if repairs { try parser.expect("REPAIR") }
        if repairs, names.isEmpty {
            throw Failure(.syntaxError, "a repair may delete rows: name the sources and sinks to repair")
        }
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        var (named, needs): ([Relation], [Demand]) = ([], names.isEmpty ? [.right(.admin)] : [])
        for name in names {
            if try binder.relation(name).kind != .sink { _ = try binder.readable(name) }
            let relation: Relation = try binder.relation(name, "materialized view or table with a key") {
                $0.hasShards || $0.kind == .sink
            }
            named.append(relation)
            // A sink's differences show rows of its input and of its target.
            needs.append(repairs || relation.kind == .sink ? .own(relation.id) : .steer(relation.id))
            if relation.kind == .sink { needs += relation.dependencies.map { .read($0) } }
        }
        var action: Action = Action(name: "VERIFY", needs: needs, isReadOnly: !repairs) {
            [named, catalog = binder.catalog] context in
            for sink in named.compactMap({ SinkDefinition($0, catalog.state) }) {
                try await context.caller.require(
                    context.caller.reach(sink.connector, sink.options), context.rights, in: catalog,
                    for: "verify \(sink.name)")
            }
            var rows: [[Datum]] = []
            for view in named.isEmpty ? await context.services.verifiable() : named {
                rows += Self.rows(of: try await verify(view, context))
            }
            return StatementResult(.rows(Rows(Self.columns, rows), of: .show))
        }
        action.columns = Self.columns
        return .action(action)
    }

    /// Verifies one relation, and reports the progress to the client if the client has a connection.
    private func verify(_ view: Relation, _ context: Action.Context) async throws -> Verification {
        let watch: Task<Void, Never>? = context.connection?.tellProgress {
            await context.services.lastVerifications()[view.id]?.progress.map {
                "\"\(view.name)\": \($0.done) of \($0.total) records are read"
            }
        }
        defer { watch?.cancel() }
        return try await context.services.verify(view.id, repairs: repairs)
    }

    private static func rows(of found: Verification) -> [[Datum]] {
        let head: [Datum] = [
            .text(found.view), .text(found.result.rawValue), found.epoch.map { .bigint($0.rawValue) } ?? .null,
            .bigint(found.rows), .bigint(found.differingRows),
        ]
        let parts: [[String?]] = found.differences.map { [$0.key, $0.served, $0.computed] }
        return (parts.isEmpty ? [[nil, nil, nil]] : parts).map { part in
            head + (part + [found.note]).map { $0.map(Datum.text) ?? .null }
        }
    }
}
