package import Dataflow

// Records that a table has refused, and rows that a sink has failed to write, are kept as *dead letters*. A statement
// that acts on dead letters lets the user choose them with a WHERE condition. This file compiles that choice into a
// query over the relation `<name>.dead`, which lists the dead letters of a table or a sink.

extension StatementBinder {
    /// Returns a query for the partition, the offset, the reason and the `record` expression of a table's open dead
    /// letters.
    package func deadLetters(of table: Relation, where condition: ExpressionSyntax?, record: ExpressionSyntax?)
        throws(Failure) -> WritePlan.Query
    {
        func column(_ name: String) -> ExpressionSyntax { ExpressionSyntax(.column(qualifier: nil, name: name)) }
        // Other tables of the topic have dead letters of their own.
        let own: ExpressionSyntax = ExpressionSyntax(
            .binary("=", column("source"), ExpressionSyntax(.string(table.schema?.name ?? ""))))
        let text: [ExpressionSyntax] =
            record.map { [ExpressionSyntax(.assigned($0, ColumnSchema(name: "record", type: .text)))] } ?? []
        let query: QuerySyntax = QuerySyntax(
            items: (["_partition", "_offset", "reason"].map(column) + text).map { ($0, nil) },
            from: [.relation(NameSyntax(name: table.name + RelationID.deadSuffix, location: -1), nil)],
            where: condition.map { ExpressionSyntax(.and([own, $0])) } ?? own)
        return try QueryBinder(catalog: catalog, mode: .adHoc).query(query).query
    }

    /// Returns a query for the dead letters of a sink.
    package func errors(of sink: Relation, where condition: ExpressionSyntax?) throws(Failure) -> WritePlan.Query {
        let query: QuerySyntax = QuerySyntax(
            items: TableSchema.rowErrorColumns.map { (ExpressionSyntax(.column(qualifier: nil, name: $0.name)), nil) },
            from: [.relation(NameSyntax(name: sink.name + RelationID.deadSuffix, location: -1), nil)], where: condition)
        return try QueryBinder(catalog: catalog, mode: .adHoc).query(query).query
    }
}
