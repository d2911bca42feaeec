internal import Dataflow

/// `JOIN t FOR SYSTEM_TIME AS OF e._append_time`. See docs/decisions/0112-lookups.md.
extension QueryBinder {
    /// The time at which the rows look up a table without an event time.
    func lookupTime(_ moment: ExpressionSyntax, of rows: Source, in table: TableSchema) throws(Failure) -> Expression {
        let binder = ExpressionBinder(scope: rows.scope, clause: "FOR SYSTEM_TIME AS OF")
        let time: Expression = try binder.value(moment)
        guard let (events, distance) = appendTime(time, in: rows.plan) else {
            throw Failure(
                .wrongObjectType,
                "FOR SYSTEM_TIME AS OF needs a table with an event_time, or the append time of an event",
                at: moment.location,
                hint:
                    "To look the row up when the event arrives, write AS OF e._append_time, where e is a table without a primary key. A plain view or a sub-query can pass that column on."
            )
        }
        guard table.options["storage"] != "virtual",
            events.options["storage"] != "virtual" || events.connector == "file"
        else {
            throw .unsupported(
                "a join by append time with the external table \"\(catalog.name(of: table.options["storage"] == "virtual" ? table.id : events.id))\"",
                at: moment.location, hint: "Its records have no time in the log. Create it with storage = 'stored'.")
        }
        guard events.topic != table.topic else {
            throw .unsupported("a join by append time within one topic", at: moment.location, hint: "Use ASOF JOIN.")
        }
        guard distance > 0 || !catalog.isLogInKafka else {
            throw Failure(
                .featureNotSupported, "with the log in Kafka, a join by append time needs a distance",
                at: moment.location,
                hint:
                    "Kafka shows a record some time after its append time. Subtract more than that can take, as in e._append_time - INTERVAL '5 seconds'."
            )
        }
        return time
    }

    /// The table whose append time a value is, and how many microseconds it lies before that.
    private func appendTime(_ value: Expression, in plan: Plan) -> (table: TableSchema, distance: Int64)? {
        if case .call(let key, let operands, .timestamp) = value, key.functionName == "-",
            let length: Int64 = TimeRange.span(operands[1]), (0..<1 << 50).contains(length)
        {
            return appendTime(operands[0], in: plan).map { ($0.table, $0.distance + length) }
        }
        guard let column: Int = value.columnIndex else { return nil }
        switch plan {
        case .leaf(let leaf):
            guard let table: TableSchema = catalog[leaf.id]?.schema, table.primaryKey.isEmpty,
                leaf.names[column] == "_append_time"
            else { return nil }
            return (table, 0)
        case .project(let input, let values): return appendTime(values[column], in: input)
        case .values, .aggregate, .unionAll, .analytic(_, .recursion): return nil
        default:
            var place: Int = column
            for input in plan.inputs {
                if place < input.types.count { return appendTime(.column(place, type: value.type), in: input) }
                place -= input.types.count
            }
            return nil
        }
    }
}
