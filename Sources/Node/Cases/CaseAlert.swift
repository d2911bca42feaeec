internal import Commands
internal import Dataflow
internal import Log
internal import Quality
internal import Reading
internal import SQL
internal import Session

/// Lets users test their alerts with `dataprism test`. An alert is a query whose rows mean trouble. A running node
/// evaluates that query regularly, and writes the pending, firing and resolved alerts into a table. A test has no such
/// node, so this type produces the same records for that table, by the test's simulated clock. ``CaseRun`` calls it.
struct CaseAlert {
    struct Plan: Sendable {
        let name: String
        let alert: Alert
        let table: TableSchema
        let query: QueryPlan
        let relations: [RelationID]
    }

    private struct Row {
        let state: AlertStep.State
        /// The row's labels and annotations.
        let texts: [String?]
    }

    let plan: Plan
    /// The alert's rows that are pending or firing.
    private var rows: [String: Row] = [:]

    init(_ plan: Plan) { self.plan = plan }

    /// Returns the alerts on which these relations depend. Each alert comes after the alerts that it reads.
    static func plans(behind ids: [RelationID], in catalog: Catalog) throws -> [Plan] {
        var (plans, seen): ([Plan], Set<RelationID>) = ([], [])
        func visit(_ id: RelationID) throws {
            guard let relation: Relation = catalog[id.ownerOfDeadLetters.map { RelationID($0) } ?? id],
                seen.insert(relation.id).inserted
            else { return }
            try relation.dependencies.forEach(visit)
            guard let alert: Alert = relation.alert, let table: TableSchema = relation.schema else { return }
            let text: String = AlertStep.query(of: alert, named: relation.name, in: catalog)
            guard
                case .query(let query, let read) = try SQLCompiler.bind(
                    try SQLCompiler.parse(text)[0], catalog: catalog),
                query.readsSystem != true
            else {
                throw CommandFailure(
                    "alert \"\(relation.name)\" reads the state of a node, and a case has none; expect the rows of a view or an expectation instead"
                )
            }
            try read.forEach(visit)
            plans.append(Plan(name: relation.name, alert: alert, table: table, query: query, relations: read))
        }
        try ids.forEach(visit)
        return plans
    }

    /// Returns the records that bring the alert's table up to date with `findings`, the rows of the alert's query.
    mutating func records(for findings: [[String?]], now: Int64) throws -> RecordSet {
        guard findings.count <= AlertStep.firingsMax else {
            throw CommandFailure("it would fire more than \(AlertStep.firingsMax) times at once; give it fewer labels")
        }
        let found: [String: [String?]] = Dictionary(findings.map { ($0[0] ?? "", Array($0.dropFirst())) }) { $1 }
        let step: AlertStep = AlertStep(
            plan.alert, rows.mapValues(\.state), found: found.mapValues { _ in plan.alert.pending }, now: now)
        var records: RecordSet = RecordSet()
        for (id, finding, state) in step.written.sorted(by: { $0.id < $1.id }) {
            let row: Row = Row(state: state, texts: found[finding] ?? [])
            rows[id] = row
            records.append(value: try record([id, state.status] + row.texts, [state.start, nil, state.expiry]))
        }
        for id in step.resolved.sorted() {
            guard let row: Row = rows.removeValue(forKey: id) else { continue }
            records.append(value: try record([id, "resolved"] + row.texts, [row.state.start, now, nil]))
        }
        for id in step.gone.sorted() {
            rows[id] = nil
            records.append(key: try record([id], []), value: nil)
        }
        return records
    }

    /// Makes a record that has these values in the first columns of the alert's table.
    private func record(_ texts: [String?], _ times: [Int64?]) throws -> [UInt8] {
        let cells: [String?] = texts + times.map { $0.map { TextFormat.string(.timestamptz($0)) } }
        return try CasePlan.record(of: plan.table, cells.enumerated().map { ($0, $1) })
    }
}
