/// A statement that Dataprism parses itself, because PostgreSQL's grammar lacks it or reads it differently. Each
/// conforming type holds one statement's grammar, its checks and its effect.
///
/// docs/internals.md says how to add a statement.
package protocol CustomStatement: Sendable {
    /// How it is written, such as `ALTER SINK name PAUSE`. Hints show it. The statement is tried for every text that
    /// begins with the words in capitals at its front.
    static var form: String { get }

    /// Reads what follows those first words. After a syntax error, the next statement with these words is tried, and
    /// then PostgreSQL's grammar. If none fits, the user sees the error of the one that came furthest.
    init(_ parser: inout StatementParser) throws(Failure)

    /// Checks the statement against the relations, and says what to do. It changes nothing, and may be called again.
    ///
    /// - `.action(name) { context in … }`: runs on the node, through `context.services`. Only an action with
    ///   `isReadOnly` may run in a transaction. Without `needs`, only administrators may run it.
    /// - `binder.query(…)`: answers with the rows of a query that `parser.query(before:)` has read.
    /// - `.show(ShowResult(columns: [ColumnSchema(name: "a", type: .text)], rows: [[.text("b")]]))`: answers with
    ///   rows that `bind` knows.
    /// - `binder.create(…)`: creates a table or a materialized view, also in a transaction and after `EXPLAIN`.
    /// - `.change(operations, tag:)`: changes the catalog with a list of `CatalogOperation`, also in a transaction.
    /// - `.nothing(notice:)`: does nothing, and says so.
    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement
}

/// What a statement does to a running node. The module that runs statements defines it.
package protocol StatementAction: Sendable {}

extension SQLCompiler {
    /// The statements that define relations. They need no node. Features and `Session` list the others.
    package static let definitions: [any CustomStatement.Type] = [
        CreateSource.self, CreateTableWithoutColumns.self, CreateSink.self, DropSource.self, DropSink.self,
        SetSinkOptions.self, AlterSink.self, LimitView.self, CreateIndex.self, CreateUniqueIndex.self, DropIndex.self,
        RenameIndex.self, RenameViewColumn.self,
        CreateConnection.self, ReplaceConnection.self, AlterConnection.self, DropConnection.self,
        CreateSchema.self, DropSchema.self, AlterSchema.self, CommentOn.self, GateRule.self, ReplaceView.self,
        CreateExpectation.self, ReplaceExpectation.self, DropExpectation.self, CreateAlert.self, ReplaceAlert.self,
        DropAlert.self, CreateFunction.self, ReplaceFunction.self, DropFunction.self, AlterFunction.self,
        CreateType.self, AlterType.self, DropType.self,
    ]
}
