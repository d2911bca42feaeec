internal import Actors
internal import Commands
internal import Dataflow
internal import Foundation
internal import Log
internal import SQL

/// Runs one of a user's test cases for `dataprism test`, once. It feeds the case's input records to the pipeline, moves
/// the simulated clock, and collects the actual rows at each `expect` step. ``CaseResult`` compares them with the
/// expected rows. The ``Mode`` says how the input is split up, which must not change the rows.
struct CaseRun {
    /// How the records are fed to the workers. A pipeline must give the same rows in all modes.
    enum Mode: String, CaseIterable {
        case batch = "in one batch"
        case rowByRow = "row by row"
        case restart = "with restarts"
    }

    /// The actual rows at each expectation, in the columns that the expectation names.
    private(set) var found: [[[String?]]] = []
    /// The dead letters (refused records and failed rows) that no `expect` step reads, by relation. Each row has the
    /// reason or code, and the message.
    private(set) var unexpected: [(name: String, columns: [String], rows: [[String?]])] = []

    /// Runs the case. `store` receives the snapshots of the restarts.
    init(_ plan: CasePlan, _ way: Mode, store: SnapshotStore) async throws {
        let workers: CaseWorkers = CaseWorkers(plan, workers: way == .restart ? 2 : 1)
        do {
            try await workers.start()
            try await run(plan, way, on: workers, store)
        } catch {
            await workers.stop()
            throw error
        }
        await workers.stop()
    }

    private mutating func run(_ plan: CasePlan, _ way: Mode, on workers: CaseWorkers, _ store: SnapshotStore)
        async throws
    {
        // `hasRecords`: records were added that the workers have not processed. `isBehind`: the same, or the clock
        // moved.
        var (hasRecords, isBehind): (Bool, Bool) = (false, true)
        var alerts: [CaseAlert] = plan.alerts.map(CaseAlert.init)
        for (place, step) in plan.steps.enumerated() {
            switch step {
            case .clock(let time):
                let runsAlerts: Bool = place > 0 && isBehind && !alerts.isEmpty
                if hasRecords || runsAlerts { try await workers.run() }
                if runsAlerts { try await Self.run(&alerts, on: workers) }
                (workers.clock, hasRecords, isBehind) = (time, false, true)
            case .records(let records, let topic):
                let parts: [RecordSet] = Self.parts(of: records, way)
                for (index, part) in parts.enumerated() {
                    workers.log.add(part, to: topic, at: workers.clock)
                    if way == .rowByRow { try await workers.run() }
                    if way == .restart, index < parts.count - 1 { try await workers.restart(through: store) }
                }
                (hasRecords, isBehind) = (true, true)
            case .expect(let expectation):
                if isBehind, way == .restart { try await workers.restart(through: store) }
                if isBehind {
                    try await workers.run()
                    try await Self.run(&alerts, on: workers)
                }
                (hasRecords, isBehind) = (false, false)
                try await Self.refuseHeldRows(of: expectation, plan, workers)
                let batches: [Delta] = try await Self.rows(of: expectation.query, over: expectation.relations, workers)
                found.append(Self.texts(batches, expectation.columns.map(\.place)))
            }
        }
        await findUnexpected(plan, workers)
    }

    /// Throws if the `expect` step reads a view that is frozen at its last good state, because rows have failed or a
    /// data-quality rule is violated. That state depends on the mode, so a case cannot expect the view's rows.
    private static func refuseHeldRows(of expectation: CasePlan.Expectation, _ plan: CasePlan, _ workers: CaseWorkers)
        async throws
    {
        for rule in plan.catalog.state.failureRules(over: expectation.relations) {
            var letters: HoldingLetters = [:]
            for source in rule.sources {
                letters[source] = RowErrorCounts(await workers.rows(of: source.deadLetters)).holds
            }
            guard let cause: RelationID = rule.cause(letters) else { continue }
            let reason: String = FailureRule.reason(
                for: rule.relation, behind: rule.relation, cause: cause, plan.catalog.state)
            throw CommandFailure("line \(expectation.line): \(reason)")
        }
        for holder in expectation.holders(in: plan.catalog) {
            let failed: [Delta] = await workers.rows(of: holder.id.deadLetters).map { $0.rowErrors(waiting: false) }
            guard await (workers.rows(of: holder.id) + failed).contains(where: { $0.count > 0 }) else { continue }
            throw CommandFailure(
                "line \(expectation.line): the expectation \"\(holder.name)\" is violated here, and holds \(expectation.subject). Correct the rows first, or expect the rows of \"\(holder.name)\""
            )
        }
    }

    /// The most epochs into which an input is split, because each epoch takes time.
    private static let epochsMax: Int = 1_000

    private static func parts(of records: RecordSet, _ way: Mode) -> [RecordSet] {
        let count: Int = min(records.count, way == .batch ? 1 : way == .restart ? 2 : epochsMax)
        let sets: [UInt16] = (0..<records.count).map { UInt16($0 * count / records.count) }
        return count == 0 ? [] : records.split(by: sets, into: count, placesFrom: nil)
    }

    /// Evaluates the alerts. That happens before the clock moves and before each expectation, so that the alerts see
    /// the same rows in all modes.
    private static func run(_ alerts: inout [CaseAlert], on workers: CaseWorkers) async throws {
        for (place, plan) in alerts.map(\.plan).enumerated() {
            let records: RecordSet
            do {
                let findings: [Delta] = try await rows(of: plan.query, over: plan.relations, workers)
                records = try alerts[place].records(for: texts(findings, [0, 1, 2]), now: workers.clock)
            } catch {
                throw CommandFailure("alert \"\(plan.name)\" fails: \((error as? RowError)?.message ?? "\(error)")")
            }
            guard records.count > 0 else { continue }
            workers.log.add(records, to: CasePlan.topic(of: plan.table), at: workers.clock)
            try await workers.run()
        }
    }

    private static func rows(of query: QueryPlan?, over ids: [RelationID], _ workers: CaseWorkers) async throws
        -> [Delta]
    {
        var scans: [RelationID: [Delta]] = [:]
        for id in ids { scans[id] = await workers.rows(of: id) }
        return try query.map { try QueryRunner.run($0.at(clock: workers.clock), scans: scans).batches }
            ?? scans.values.flatMap { $0 }
    }

    private static func texts(_ batches: [Delta], _ places: [Int]) -> [[String?]] {
        batches.flatMap { batch in
            (0..<batch.count).flatMap { row in
                repeatElement(
                    places.map { CasePlan.text(batch.columns[$0], row) }, count: Int(max(0, batch.weight(at: row))))
            }
        }
    }

    private mutating func findUnexpected(_ plan: CasePlan, _ workers: CaseWorkers) async {
        let seen: Set<RelationID> = plan.scanned
        for relation in workers.relations where !seen.contains(relation.id.deadLetters) {
            if let topic: String = relation.schema?.topic, seen.contains(.deadLetters(ofTopic: topic)) { continue }
            let isTable: Bool = relation.schema != nil
            let (columns, places): ([ColumnSchema], [Int]) =
                isTable ? (TableSchema.deadLetterColumns, [4, 5, 6]) : (TableSchema.rowErrorColumns, [0, 1, 2])
            let rows: [[String?]] = Self.texts(await workers.rows(of: relation.id.deadLetters), places)
            guard !rows.isEmpty else { continue }
            let name: String = (relation.schema?.topic ?? relation.name) + RelationID.deadSuffix
            unexpected.append((name, places.map { columns[$0].name }, rows))
        }
    }

    /// Runs `body` with a snapshot store in a temporary folder, which is in memory if the system has `/dev/shm`.
    static func withStore<Value>(_ body: (SnapshotStore) async throws -> Value) async throws -> Value {
        for place in ["/dev/shm", FileManager.default.temporaryDirectory.path] {
            var name: [CChar] = Array("\(place)/dataprism-test-XXXXXX".utf8CString)
            guard
                let folder: String = name.withUnsafeMutableBufferPointer({
                    $0.baseAddress.flatMap { mkdtemp($0) }.map { String(cString: $0) }
                })
            else { continue }
            defer { rmdir(folder) }
            return try await body(SnapshotStore(folder: folder))
        }
        throw CommandFailure("no temporary folder can be made: \(String(cString: strerror(errno)))")
    }
}

extension CasePlan.Expectation {
    /// Returns the pipeline's expectations (its data-quality rules) that, while violated, hold back the relations that
    /// this step reads.
    func holders(in catalog: Catalog) -> [Relation] {
        catalog.state.expectations(holding: relations + (query?.inlined?.views ?? []))
    }
}
