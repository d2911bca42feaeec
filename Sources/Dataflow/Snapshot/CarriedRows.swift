/// When a user changes a table with a primary key, the table gets a new version, which normally reads its records from
/// the log again. If the log no longer has these records, the rows must come from a snapshot of the previous version.
/// This type carries them over, on one worker.
///
/// The code that restores the snapshot first loads the old rows into ``table``. ``handOver()`` then converts them to
/// the new columns, and gives them to the new version's operator.
package struct CarriedRows {
    private let former: UpsertOperator
    private let successor: UpsertOperator
    private let plan: Inheritance.Rows
    private let own: [Bool]
    /// The table that receives the previous version's rows from the snapshot.
    package let table: StateTable

    /// Whether the key's types have changed. Keys then hash differently, so a row that any worker has saved may now
    /// belong to this worker.
    package var moves: Bool { plan.key.map { plan.types[$0] } != successor.keys.encoder.types }

    /// nil if the worker has no such upsert operator.
    package init?(_ plan: Inheritance.Rows, from old: OperatorID, to new: OperatorID, on worker: Worker) {
        guard let successor: UpsertOperator = worker.nodes[new]?.operation as? UpsertOperator else { return nil }
        self.plan = plan
        self.successor = successor
        own = worker.ownVNodes
        former = UpsertOperator(key: plan.key, types: plan.types)
        var table: StateTable = former.tables[0]
        (table.name, table.place) = ("\(old.rawValue).0", .columns(plan.key))
        self.table = table
    }

    /// Converts the rows that ``table`` has received, and gives them to the new version.
    /// - Throws: if a row does not fit the new version. No row is silently left out.
    package func handOver() throws(StateError) {
        let values: [CompiledExpression]
        do throws(GraphError) {
            values = try plan.values.map { (value) throws(GraphError) in try CompiledExpression(value) }
        } catch { throw StateError(error.message) }
        var problem: String?
        former.showAll { rows in
            guard problem == nil else { return }
            var errors: [RowError] = []
            let columns: [Column] = values.map { $0.evaluate(rows.columns, count: rows.count, errors: &errors) }
            let lacking: String? = plan.required.first { (0..<rows.count).contains(where: columns[$0.key].isNull) }?
                .value
            problem = errors.first?.message ?? lacking.map { "column \"\($0)\" would be NULL" }
            guard problem == nil else { return }
            var converted: Delta = Delta(columns: columns, count: rows.count)
            if moves {
                let keys: EncodedKeys = successor.keys.encoder.encode(
                    successor.key.map { columns[$0] }, count: rows.count)
                let shift: UInt64 = VNode.shift
                converted = converted.kept { own[VNode.of(hash: keys.hash(at: $0), shift: shift)] }
            }
            if converted.count > 0 { successor.takeBack(converted) }
        }
        if let problem { throw StateError(problem) }
    }
}
