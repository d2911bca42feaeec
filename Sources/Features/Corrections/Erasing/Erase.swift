internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

/// The statement `ERASE FROM`, which removes records for good, for example when a person demands that their data be
/// deleted. Without `CONFIRM`, it only counts the records. Its condition is never stored, because it may contain the
/// data to be erased. This type parses and checks the statement, and ``Erasure`` carries it out.
struct Erase: RowStatement {
    static let form: String = "ERASE FROM table WHERE condition [CONFIRM [ACCEPT LOSS]]"
    static var resultColumns: [ColumnSchema]? { columns }
    private let name: NameSyntax
    private let condition: ExpressionSyntax
    private let isConfirmed: Bool
    private let acceptsLoss: Bool

    static let columns: [ColumnSchema] = [
        ColumnSchema(name: "what", type: .text), ColumnSchema(name: "count", type: .bigint),
        ColumnSchema(name: "place", type: .text),
    ]

    init(_ parser: inout StatementParser) throws(Failure) {
        name = try parser.name()
        try parser.expect("WHERE")
        condition = try parser.expression(before: "CONFIRM")
        isConfirmed = parser.take("CONFIRM")
        acceptsLoss = isConfirmed && parser.take("ACCEPT LOSS")
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        _ = try binder.readable(name)
        let table: Relation = try binder.relation(name, "table") { $0.schema != nil }
        let columns: [String] = (table.columns + TableSchema.metadataColumns).map(\.name)
        let bound: BoundStatement = try binder.query(RowQuery.syntax(columns, from: name, where: condition))
        guard let schema: TableSchema = table.schema, case .query(let plan, let read) = bound, plan.readsSystem != true,
            read.allSatisfy({ $0 == table.id }),
            plan.graph.nodes.count(where: { if case .scan = $0.kind { true } else { false } }) <= 1
        else { throw .unsupported("ERASE with a sub-query or with EXPLAIN", at: nil, hint: "Name the values.") }
        let search: RecordSearch = RecordSearch(table: schema, plan: plan.at(clock: WallClock.microseconds))
        // An erasure needs an administrator, because it deletes the snapshots of all relations.
        var action: Action = Action(name: "ERASE", needs: [.right(.admin), .own(table.id)], isReadOnly: !isConfirmed) {
            context in
            let erasure: Erasure = Erasure(table: table, search: search, acceptsLoss: acceptsLoss, context: context)
            do {
                let rows: [[Datum]] = isConfirmed ? try await erasure.run() : try await erasure.preview()
                return StatementResult(.rows(Rows(Self.columns, rows), of: .show))
            } catch let error as QueryError {
                // The original message is dropped, because it may quote a value that is to be erased.
                throw SessionError(.execution, error.code, "the condition fails for a record; nothing was erased")
            }
        }
        action.columns = Self.columns
        return .action(action)
    }
}
