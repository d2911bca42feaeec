internal import Dataflow

// `JOIN prices FOR SYSTEM_TIME AS OF o.time` needs the row that a key had at an earlier time. But a table with a
// primary key normally shows only the latest row of each key. So for the right side of such a join, this file changes
// the plan to read all of the table's records from the log, and to make a *version* of each: the row, with the time
// from which it counts. It also helps the join's binder find the conditions that name the primary key.

extension QueryBinder {
    struct Versions {
        /// The written columns, and hidden ones: the number of the version's transaction if the table has such numbers,
        /// and the two that ``OperatorKind/Versions`` adds.
        var source: Source
        /// The written columns, over those of the table.
        var values: [Expression]
        /// The key columns of the table.
        var key: [Int]
        var names: [String]
        var table: TableSchema

        /// For each type, the types to which a cast gives equal results exactly for equal values. A cast from timestamp
        /// to date is not among them: it would mix up the versions of different keys.
        private static let oneToOneCasts: [DataType: Set<DataType>] = [
            .smallint: [.integer, .bigint, .numeric, .real, .double, .text],
            .integer: [.smallint, .bigint, .numeric, .double, .text], .bigint: [.smallint, .integer, .numeric, .text],
            .real: [.double], .boolean: [.integer, .text], .character: [.text], .uuid: [.text], .bytea: [.text],
            .date: [.timestamp, .timestamptz, .text], .time: [.interval, .text], .timestamp: [.timestamptz, .text],
            .timestamptz: [.timestamp, .text],
        ]

        /// The column of the primary key that a value is, perhaps in another type that tells all keys apart.
        func keyColumn(_ value: Expression) -> Int? {
            if case .call(let name, let operands, let type) = value, operands.count == 1,
                FunctionRegistry.cast(from: operands[0].type, to: type)?.functionKey == name,
                Self.oneToOneCasts[operands[0].type]?.contains(type) == true
            {
                return keyColumn(operands[0])
            }
            guard let place: Int = value.columnIndex, place < values.count else { return nil }
            return key.first { $0 == values[place].columnIndex }
        }

        /// The column of the primary key that a condition compares with a constant.
        func fixedColumn(_ condition: Expression) -> Int? {
            guard let (first, second, _) = JoinSides.equality(condition), !condition.readsClock else { return nil }
            return second.isConstant ? keyColumn(first) : first.isConstant ? keyColumn(second) : nil
        }
    }

    /// Returns the versions of the table that `written` reads, or nil unless it has all rows of a table with a key.
    /// Without an event time, the versions go by append time.
    func versions(of written: Source, at location: Int) throws(Failure) -> Versions? {
        var plan: Plan = Self.shown(written)
        var values: [Expression] = plan.columns
        while case .project(let input, let inner) = plan {
            (plan, values) = (input, values.map { $0.substituting(inner) })
        }
        guard case .leaf(var leaf) = plan, leaf.isPlacedByKey, let schema: TableSchema = catalog[leaf.id]?.schema
        else { return nil }
        let time: TableSchema.EventTime? = schema.plannedTime
        guard mode == .maintained else {
            throw .unsupported(
                "FOR SYSTEM_TIME AS OF over a table with a primary key, outside a materialized view,", at: location,
                hint: "The table keeps only its last rows. CREATE MATERIALIZED VIEW … AS this query keeps the versions."
            )
        }
        guard schema.connector != "generator" || schema.options["storage"] == "stored" else {
            throw .unsupported("FOR SYSTEM_TIME AS OF over a virtual generator table with a key", at: location)
        }
        // The join reads the former versions of the table's rows.
        if readsAsClient { try catalog.check(.history, leaf.id, at: location) }
        var newestBy: Int?
        for node in catalog.nodes where node.owner == leaf.id {
            if case .source = node.kind { leaf.node = node.id }
            if case .upsert(_, let column) = node.kind { newestBy = column }
        }
        let width: Int = leaf.types.count
        let type: DataType = time.map { leaf.types[$0.column] } ?? .timestamp
        leaf.versions = OperatorKind.Versions(
            key: schema.primaryKey, newestBy: newestBy, time: time, width: schema.columns.count)
        if time == nil, schema.waitsForLoad { leaf.versions?.datesLoadBack = true }
        leaf.names += ["valid_from", "is_valid"]
        leaf.types += [type, .boolean]
        leaf.isNullable += [false, false]
        // A key's records are in one partition, so their offsets give their order.
        leaf.arrival = [schema.columns.count + 1] + schema.primaryKey
        (leaf.key, leaf.isPlacedByKey, leaf.isAppendOnly) = ([], false, true)
        leaf.eventTimes = (time.map { [$0] } ?? []).map {
            EventTimeColumn(column: width, offset: EventTimeProof.offset(lateness: $0.lateness), sources: [leaf.id])
        }
        var scope: Scope = written.scope
        for place in scope.columns.indices { scope.columns[place].isKey = false }
        var added: [Expression] = [.column(width, type: type), .column(width + 1, type: .boolean)]
        let hasCommits: Bool = time == nil && schema.hasCommitOrder
        if hasCommits { added.insert(.column(width - 1, type: .integer), at: 0) }
        scope.columns += added.map { Scope.Column(name: "", type: $0.type, isNullable: false, isHidden: true) }
        return Versions(
            source: (.project(.leaf(leaf), values + added), scope), values: values, key: schema.primaryKey,
            names: leaf.names, table: schema)
    }
}
