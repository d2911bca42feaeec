internal import Dataflow

// A user may want to enrich each order with the customer's row as it was when the order arrived, although the customers
// table has no column that says when a row changed. That is a *lookup join*: `JOIN customers FOR SYSTEM_TIME AS OF
// orders._append_time`, where `_append_time` is when the record was appended to Dataprism's log.
//
// This file has the helpers that the binder of as-of joins needs for it. They check that the written time really is
// such an append time, perhaps minus a fixed *distance*, and decide whether a source database's commit order can be
// used instead. See docs/decisions/0112-lookups.md.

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
                    "To look the row up when the event arrives, write AS OF e._append_time, where e is a table without a primary key. The source of a database needs inserts_only = true for that. A plain view or a sub-query can pass that column on."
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
        guard distance > 0 || !catalog.isLogInKafka || followsCommits(at: time, of: rows, in: table) else {
            throw Failure(
                .featureNotSupported, "with the log in Kafka, a join by append time needs a distance",
                at: moment.location,
                hint:
                    "Kafka shows a record some time after its append time. Subtract more than that can take, as in e._append_time - INTERVAL '5 seconds'."
            )
        }
        return time
    }

    /// Whether the events and the table come from one stream of a database, whose commits then order them.
    func followsCommits(at time: Expression, of rows: Source, in table: TableSchema) -> Bool {
        guard let (events, distance) = appendTime(time, in: rows.plan) else { return false }
        return distance == 0 && events.hasCommitOrder && table.hasCommitOrder && events.connector == table.connector
            && events.databaseStream == table.databaseStream
    }

    /// The table whose append time a value is, and how many microseconds it lies before that.
    private func appendTime(_ value: Expression, in plan: Plan) -> (table: TableSchema, distance: Int64)? {
        guard let (leaf, column, distance) = plan.leafColumn(behind: value), leaf.names[column] == "_append_time",
            let table: TableSchema = catalog[leaf.id]?.schema, table.primaryKey.isEmpty
        else { return nil }
        return (table, distance)
    }
}

extension Plan {
    /// These versions of a table, for events that wait for its second copies.
    var datingCopiesBack: Plan {
        switch self {
        case .project(let input, let values): return .project(input.datingCopiesBack, values)
        case .leaf(var leaf):
            if leaf.versions?.datesLoadBack == true { leaf.versions?.datesCopiesBack = true }
            return .leaf(leaf)
        default: preconditionFailure("the versions of a table are projections of a leaf")
        }
    }

    /// Traces a value back through the plan to a relation's column. Returns that column, and how many microseconds were
    /// subtracted from it.
    func leafColumn(behind value: Expression) -> (leaf: Leaf, column: Int, distance: Int64)? {
        if case .call(let key, let operands, .timestamp) = value, key.functionName == "-",
            let length: Int64 = TimeRange.span(operands[1]), (0..<1 << 50).contains(length)
        {
            return leafColumn(behind: operands[0]).map { ($0.leaf, $0.column, $0.distance + length) }
        }
        guard let column: Int = value.columnIndex else { return nil }
        switch self {
        case .leaf(let leaf): return (leaf, column, 0)
        case .project(let input, let values): return input.leafColumn(behind: values[column])
        case .values, .aggregate, .unionAll, .analytic(_, .recursion): return nil
        default:
            var place: Int = column
            for input in inputs {
                if place < input.types.count { return input.leafColumn(behind: .column(place, type: value.type)) }
                place -= input.types.count
            }
            return nil
        }
    }
}
