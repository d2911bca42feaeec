internal import Actors
package import Coordination
package import Dataflow
package import Log
internal import Reading
internal import SQL
internal import Synchronization

/// Records can reach a table without an SQL statement, for example in a push (an HTTP request with records). INSERT's
/// checks never see those records, so this type applies the table's constraints to them before they are appended to the
/// log. `NodeRuntime.push`, below, uses it, and refuses a whole push that could break a unique or foreign key.
///
/// A record that breaks a `CHECK` is appended as a ``RefusedRecord``, which becomes a dead letter: it is kept with the
/// reason, but gives no row. The verdict is thus stored in the log, and reading the log again gives the same rows,
/// whatever constraints the table has by then.
package struct InputRules: Sendable {
    private let table: Relation
    private let rules: [TableRule]
    private let checks: [(name: String, condition: Expression)]

    package init(of table: Relation, _ catalog: CatalogState) {
        self.table = table
        rules = catalog.rules(of: table.id).sorted { $0.name < $1.name }
        checks = (table.constraints ?? []).compactMap { constraint in
            constraint.check.flatMap { Self.condition($0, of: table) }.map { (constraint.name, $0) }
        }
    }

    /// Returns the name of a unique or foreign key that such records could break unnoticed, or nil if there is none.
    package func bypassedKey(ifItDeletes deletes: Bool) -> String? {
        rules.first { $0.kind == .key || deletes && $0.kind == .referenceToPrimaryKey }?.name
    }

    /// Returns the reason for each row that breaks a `CHECK`, by the row's index in the batch. Deletions break no
    /// `CHECK`.
    package func violations(in rows: Delta, clock: Int64) -> [Int: String] {
        var reasons: [Int: String] = [:]
        for (name, condition) in checks {
            let subject: String = "check constraint \"\(name)\""
            let compiled: CompiledExpression
            do throws(GraphError) {
                compiled = try CompiledExpression(condition.at(clock: .timestamptz(clock)))
            } catch {
                for row in 0..<rows.count { reasons[row] = "\(subject) cannot be computed: \(error.message)" }
                continue
            }
            var errors: [RowError] = []
            let holds: Column = compiled.evaluate(rows.columns, count: rows.count, errors: &errors)
            for error in errors where reasons[error.row] == nil { reasons[error.row] = "\(subject): \(error.message)" }
            let read: Set<Int> = condition.columns
            holds.withValues(as: UInt8.self) { values in
                for row in 0..<rows.count where reasons[row] == nil {
                    let weight: Int64 = rows.weight(at: row)
                    if UpsertWeight.keepsAny(weight), read.contains(where: { UpsertWeight.keeps($0, weight) }) {
                        reasons[row] = "the record leaves out a value that \(subject) reads"
                    } else if values[row] == 0, !holds.isNull(row) {
                        reasons[row] = "the row violates \(subject)"
                    }
                }
            }
        }
        return reasons.filter { rows.weight(at: $0.key) > 0 }
    }

    /// The records, with a ``RefusedRecord`` in the place of each one that breaks a `CHECK`. nil if none does.
    package func screened(_ records: RecordSet, clock: Int64) -> RecordSet? {
        guard !checks.isEmpty, let schema: TableSchema = table.schema else { return nil }
        var reasons: [Int: String] = [:]
        Self.decoders.use(for: records, of: schema) {
            SourceDecoder(timeless: schema)
        } _: { decoder in
            records.forEachBatch(from: 0, appendTime: clock) { raw in
                let rows: Delta = decoder.decode(raw).rows
                let found: [Int: String] = rows.count == 0 ? [:] : violations(in: rows, clock: clock)
                guard !found.isEmpty else { return }
                let numbers: [Int64] = rows.offsets(at: schema.columns.count + 1)
                for (row, reason) in found { reasons[Int(numbers[row])] = reason }
            }
        }
        guard !reasons.isEmpty else { return nil }
        var screened = RecordSet()
        records.forEachRecord { key, value in
            var bytes: [UInt8]? = value.map { Array($0) }
            if let value, let reason: String = reasons[screened.count] {
                var refused: [UInt8] = []
                RefusedRecord.append(value, because: reason, to: &refused)
                // The log keeps as much of the record as fits, although the dead letter shows only its beginning.
                let rest = value.dropFirst(SourceDecoder.deadRecordBytesMax)
                bytes = refused + rest.prefix(max(0, SourceDecoder.recordBytesMax - refused.count))
            }
            screened.append(key: key.map { Array($0) }, value: bytes)
        }
        return screened
    }

    private static let decoders = TableTools<SourceDecoder>()

    private struct CheckText: Hashable {
        let text: String
        let table: String
        let columns: [ColumnSchema]
    }

    /// Binding a condition takes longer than a small push, so the results are kept.
    private static let conditions = Mutex<[CheckText: Expression]>([:])
    private static let conditionsMax: Int = 4096

    private static func condition(_ text: String, of table: Relation) -> Expression? {
        let key = CheckText(text: text, table: table.localName, columns: table.columns)
        if let known: Expression = conditions.withLock({ $0[key] }) { return known }
        let bound: Expression? = table.standardCondition(ofCheck: text)
        conditions.withLock {
            if $0.count >= conditionsMax { $0 = [:] }
            $0[key] = bound
        }
        return bound
    }
}

extension NodeRuntime {
    /// Appends the records of a push. Those that break a `CHECK` become dead letters: see ``AppendReceipt/screened``.
    ///
    /// - Throws: `notWritable` if the push could break a unique or a foreign key, and the errors of an append.
    package nonisolated func push(
        _ records: RecordSet, to topic: String, requests: [AppendRequest], idempotency: AppendKey? = nil
    ) async throws(CoordinationError) -> AppendReceipt {
        try await append(topic: topic, records: records, requests: requests, idempotency: idempotency) {
            records, catalog throws(CoordinationError) in
            let deletes: Bool = records.lengths.contains { $0.value < 0 }
            var screened: RecordSet?
            for table in catalog.relations(with: .topic(topic)) where table.inactive == nil {
                let rules = InputRules(of: table, catalog)
                if let key: String = rules.bypassedKey(ifItDeletes: false) {
                    throw CoordinationError(
                        .notWritable,
                        "table \"\(table.name)\" takes no pushes, because they could break constraint \"\(key)\". "
                            + "Write its rows with INSERT or COPY, or replace the constraint with an expectation")
                }
                if let key: String = rules.bypassedKey(ifItDeletes: deletes) {
                    throw CoordinationError(
                        .notWritable,
                        "a push cannot delete rows of table \"\(table.name)\", because foreign key \"\(key)\" refers to them. "
                            + "Use DELETE, or declare the foreign key as NOT ENFORCED")
                }
                screened = rules.screened(screened ?? records, clock: WallClock.microseconds) ?? screened
            }
            return screened
        }
    }
}
