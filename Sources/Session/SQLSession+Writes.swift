internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

/// Statements that append records.
extension SQLSession {
    func insert(_ plan: InsertPlan, _ catalog: Catalog) async throws(SessionError) -> StatementResult {
        let (records, schema) = try Self.records(plan, catalog)
        let receipt = try await platform.append(records, to: schema.topic)
        seen = seen.merging(receipt.frontier)
        var result = Self.inserted(verdict(on: records, receipt, tables: [schema]))
        result.frontier = receipt.frontier
        return result
    }

    static func records(
        _ plan: InsertPlan, _ catalog: Catalog
    ) throws(SessionError) -> (RecordSet, TableSchema) {
        guard let relation = catalog[plan.table], case .table(let schema) = relation.kind else {
            throw SessionError(.statement, .undefinedTable, "there is no table \"\(plan.table.label)\"")
        }
        return (Insertion.records(plan, schema), schema)
    }

    func verdict(on records: RecordSet, _ receipt: AppendReceipt, tables: [TableSchema]) -> Verdict {
        var verdict = Verdict(records, tables: tables, appendTime: receipt.appendTime ?? WallClock.microseconds)
        verdict.add(verdict.outlook(platform.coordinator.lateForecast, receipt, [AppendRequest(count: records.count)]))
        return verdict
    }

    static func inserted(_ verdict: Verdict) -> StatementResult {
        let counts = verdict.counts
        var result = StatementResult(.inserted(counts.accepted))
        result.notice = verdict.warning
        return result
    }
}
