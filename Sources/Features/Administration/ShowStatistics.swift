internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// The statement `SHOW STATISTICS FOR relation`, which lists what the planner knows about the relation's columns.
struct ShowStatistics: CustomStatement {
    static let form: String = "SHOW STATISTICS FOR relation"

    private let name: NameSyntax

    private static let columns: [ColumnSchema] = [
        ColumnSchema(name: "column_name", type: .text), ColumnSchema(name: "rows", type: .bigint),
        ColumnSchema(name: "distinct_values", type: .bigint), ColumnSchema(name: "nulls", type: .bigint),
        ColumnSchema(name: "frequent_values", type: .text),
    ]

    init(_ parser: inout StatementParser) throws(Failure) { name = try parser.name() }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        _ = try binder.readable(name)
        let relation: Relation = try binder.relation(name, "table or materialized view") {
            ($0.schema != nil || $0.hasShards) && !$0.isTemporary
        }
        var action = Action(name: "SHOW", needs: [.read(relation.id)], isReadOnly: true) { context in
            let found: RowStatistics = try await StatisticsCache.sample(relation, context.services)
            let rows: [[Datum]] = zip(relation.columns, found.columns).map { column, values in
                let frequent: [String] = values.frequent.map { (-$1, TextFormat.string($0)) }.sorted(by: <).prefix(5)
                    .map { "\($1.prefix(40)) (\(Int((-100 * $0).rounded()))%)" }
                let counts: [Datum] = [found.rows, values.distinct, found.rows * values.nullShare].map {
                    .bigint(Int64($0.rounded()))
                }
                return [.text(column.name)] + counts + [.text(frequent.joined(separator: ", "))]
            }
            return StatementResult(.rows(Rows(Self.columns, rows), of: .show))
        }
        action.columns = Self.columns
        return .action(action)
    }
}
