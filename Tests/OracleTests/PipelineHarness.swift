import Actors
import Connectors
import Dataflow
import Reading
import SQL

/// Runs compiled pipelines on several workers in one thread, with a seeded order of everything that may happen.
///
/// It is what the node's runtime does, without actors, log and clock: any order of batches and messages that the
/// protocol allows can come up, and every one must give the same rows. See also `PipelineHarness+Moves.swift`.
final class PipelineHarness {
    var workerCount: Int { workers.count }
    var workers: [Worker]
    private(set) var catalog = Catalog(CatalogState.withNamesAsIDsForTests)
    var rng: SeededGenerator
    var rowOutputs: [RowOutputs]
    var decoders: [String: [SourceDecoder]] = [:]
    var offsets: [String: [Int64]] = [:]
    var epoch: Int64 = 0
    var clock: Int64?
    /// The time zone and the date style in which statements are read.
    var style: TextStyle = .standard
    /// Whether views and queries are planned without rewrites.
    var plansAsWritten: Bool = false
    /// Why records were refused, one line each.
    var refusals: [String] = []
    /// Of one that moves: what it has written so far.
    var moves: Moves?
    /// Whether operators and views go to disk at random.
    let spills: Bool
    /// nil if the planner's claims are not checked. Checks make operators build all columns.
    private var checks: [ClaimCheck]?
    /// Partitions per table.
    private let partitions: [String: Int]

    /// One record of a table's topic.
    struct TopicRecord {
        var table: String
        var partition: Int
        /// A JSON object; of a tombstone, the key.
        var text: String
        var isTombstone = false
    }

    /// The view tables of one worker.
    final class RowOutputs: OutputProvider {
        var views: [String: ViewTable] = [:]
        var errors: [Delta] = []
        var epoch: Int64 = 0

        final class ViewOutput: RowOutput {
            let table: ViewTable
            unowned let owner: RowOutputs

            init(_ table: ViewTable, _ owner: RowOutputs) {
                self.table = table
                self.owner = owner
            }

            func consume(_ delta: Delta) { table.apply(delta, epoch: owner.epoch) }
        }

        final class ErrorOutput: RowOutput {
            unowned let owner: RowOutputs

            init(_ owner: RowOutputs) { self.owner = owner }

            func consume(_ delta: Delta) { owner.errors.append(delta) }
        }

        func rowOutput(view: OperatorKind.View, types: [DataType]) -> any RowOutput {
            let table = ViewTable(types: types, key: view.key)
            views[view.id.rawValue] = table
            return ViewOutput(table, self)
        }

        func rowOutput(sink: OperatorKind.Sink, types: [DataType]) -> any RowOutput { BlackholeOutput() }

        func errorOutput(owner: RelationID) -> any RowOutput { ErrorOutput(self) }
    }

    /// With `moves` it starts again now and then from what its workers have written, with another number of them.
    init(
        workers: Int, seed: UInt64, partitions: [String: Int] = Workload.partitions, moves: Bool = false,
        maySpill: Bool = false
    ) {
        if moves { self.moves = Moves() }
        self.partitions = partitions
        if !moves, seed % 3 == 0 { checks = [] }
        spills = maySpill && seed % (moves ? 5 : 13) < 2
        rng = SeededGenerator(seed: seed)
        self.workers = (0..<workers).map { Worker(index: $0, workerCount: workers) }
        rowOutputs = (0..<workers).map { _ in RowOutputs() }
    }

    /// Creates what the statements say.
    func create(_ text: String) throws {
        for statement in try SQLCompiler.parse(text) {
            guard case .create(let deployment, _) = try bind(statement) else {
                throw OracleError(message: "not a CREATE statement: \(text)")
            }
            // Claims are those of the ordinary plan in the standard style.
            let hasClaims = checks != nil && epoch == 0 && !plansAsWritten && style == .standard
            let claims = !hasClaims ? [:] : try SQLCompiler.claims(of: statement, catalog: catalog)
            catalog.apply(deployment)
            moves?.isNew = true
            note(deployment)
            for (worker, rowOutputs) in zip(workers, rowOutputs) {
                try worker.install(deployment.graph.nodes, rowOutputs: rowOutputs)
            }
            let spans = ClaimCheck.spansOfClock(in: deployment.graph.nodes)
            for node in deployment.graph.nodes {
                guard let own = claims[node.id] else { continue }
                checks?.append(ClaimCheck(node, own, of: statement.text, workers, checksKeys: !spans.contains(node.id)))
            }
            if case .table(let schema) = deployment.relation.kind, schema.format != .native {
                let partitions = partitions[schema.name] ?? 1
                decoders[schema.name] = (0..<partitions).map { SourceDecoder(schema: schema, partition: $0) }
                offsets[schema.name] = [Int64](repeating: 0, count: partitions)
            }
        }
    }

    private func bind(_ parsed: ParsedStatement) throws -> BoundStatement {
        var statement = parsed
        statement.style = style
        if plansAsWritten, !statement.text.hasPrefix("CREATE TABLE") {
            return try SQLCompiler.bindAsWritten(statement, catalog: catalog)
        }
        return try SQLCompiler.bind(statement, catalog: catalog, connectors: ConnectorRegistry.shared.descriptions)
    }

    /// The rows of a view after the last epoch.
    func rows(_ view: String) -> [String] {
        Canonical.rows(rowOutputs.flatMap { $0.views[view]?.rows(asOf: epoch) ?? [] })
    }

    /// The rows of a view after the last epoch, as the operators left them.
    func deltas(_ view: String) -> [Delta] { rowOutputs.flatMap { $0.views[view]?.rows(asOf: epoch) ?? [] } }

    /// The answer of an ad-hoc query at the last epoch.
    func query(_ text: String) throws -> QueryResult {
        try run(try bound(text).plan)
    }

    /// Runs a query twice: over all rows at one place, and in parts where the rows are; both must have one answer.
    ///
    /// `view` names the view that has the rows of a relation.
    func run(_ plan: QueryPlan, view: (String) -> String = { $0 }) throws -> QueryResult {
        var scans: [RelationID: [Delta]] = [:]
        let parts = [plan] + (plan.recursions ?? []).flatMap { [$0.base, $0.step] }
        for case .scan(let relation) in parts.flatMap(\.graph.nodes).map(\.kind) {
            scans[relation] = deltas(view(relation.rawValue))
        }
        let whole = try QueryRunner.run(plan, scans: scans)
        let (fragments, rest) = plan.split { _ in true }
        for (relation, fragment) in fragments {
            scans[relation] = []
            for rowOutputs in rowOutputs {
                guard let table = rowOutputs.views[view(relation.rawValue)] else { continue }
                scans[relation, default: []] += try rows(of: table, fragment)
            }
        }
        let answer = try QueryRunner.run(rest, scans: scans)
        guard RowTexts.rows(answer.batches) == RowTexts.rows(whole.batches) else {
            throw OracleError(message: "run where the rows are, the query has another answer: \(plan)")
        }
        return answer
    }

    private func rows(of table: ViewTable, _ fragment: QueryFragment) throws -> [Delta] {
        let runner = try FragmentRunner(fragment)
        if table.findsByKey, let key = fragment.values(of: table.key) {
            try runner.push(table.rows(asOf: epoch, key: key))
        } else {
            for start in stride(from: 0, to: table.slotEnd, by: 100) {
                try runner.push(table.rows(asOf: epoch, slots: start..<start + 100, needed: fragment.needed))
            }
        }
        return try runner.finish()
    }

    func plan(_ text: String) throws -> QueryPlan { try bound(text).plan }

    private func bound(_ text: String) throws -> (plan: QueryPlan, relations: [RelationID]) {
        guard let statement = try SQLCompiler.parse(text).first,
            case .query(let plan, let relations) = try bind(statement)
        else { throw OracleError(message: "not a query: \(text)") }
        return (plan, relations)
    }

    /// Row errors that any operator reported: SQLSTATE, message and input of each, with their weights.
    var errors: [Delta] { rowOutputs.flatMap(\.errors) }

    /// Row errors that any operator reported, net of those retracted.
    var errorCount: Int {
        var weights: [String: Int64] = [:]
        for delta in errors {
            for row in 0..<delta.count {
                let text = delta.columns.map { TextFormat.string($0.datum(at: row)) }.joined(
                    separator: RowTexts.separator)
                weights[text, default: 0] += delta.weight(at: row)
            }
        }
        return weights.values.reduce(0) { $0 + Int(abs($1)) }
    }

    /// Processes one epoch of records.
    func run(_ records: [(table: Workload.Table, record: Workload.Record)]) throws {
        try run(records.map { $0.record.topicRecord(of: $0.table) })
    }

    /// Processes one epoch of records.
    func run(_ records: [TopicRecord]) throws {
        if moves == nil { try runEpoch(records) } else { try runMoving(records) }
    }

    func runEpoch(_ records: [TopicRecord]) throws {
        var watermarks: [RelationID: Int64] = [:]
        for (table, partitions) in decoders {
            let times = partitions.compactMap(\.origins.watermark)
            if times.count == partitions.count { watermarks[RelationID(table)] = times.min() }
        }
        var shares = [[String: [TopicRecord]]](repeating: [:], count: workerCount)
        for record in records { shares[record.partition % workerCount][record.table, default: []].append(record) }
        run(pushes: try zip(shares, workers).map { try pushes(of: $0, for: $1) }, watermarks: watermarks)
    }

    /// Processes one epoch of rows that are decoded already: per worker, its batches in their order.
    func run(batches: [[(OperatorID, Delta)]], watermarks: [RelationID: Int64]) {
        run(pushes: batches.map { $0.map { Push(source: $0, rows: $1) } }, watermarks: watermarks)
    }

    private struct Push {
        var source: OperatorID
        var rows: Delta
        /// Set if `rows` have only what is read.
        var whole: Delta?
    }

    private func run(pushes: [[Push]], watermarks: [RelationID: Int64]) {
        if spills { spillSome() }
        epoch += 1
        var pending = pushes
        let changed = Set(pushes.joined().map(\.source))
        for (worker, rowOutputs) in zip(workers, rowOutputs) {
            rowOutputs.epoch = epoch
            worker.beginEpoch(watermarks: watermarks, clock: clock, changed: changed)
        }
        var mail = WorkerMail(workers: workerCount)
        var finished = [Bool](repeating: false, count: workerCount)
        while !workers.allSatisfy(\.isEpochComplete) {
            let index = rng.below(workerCount)
            let worker = workers[index]
            if let snapshots = moves?.running, rng.chance(20) { _ = snapshots[index].advance() }
            if spills, rng.chance(5) { spillSoon(on: worker) }
            let senders = mail.senders(to: index)
            if let sender = senders.isEmpty || (rng.chance(50) && !finished[index]) ? nil : rng.pick(senders) {
                mail.deliver(from: sender, to: worker)
            } else if let push = pending[index].first {
                pending[index].removeFirst()
                worker.push(push.rows, source: push.source) { push.whole ?? push.rows }
            } else if !finished[index] {
                finished[index] = true
                worker.finishSources()
            } else {
                continue
            }
            mail.collect(from: worker)
        }
        precondition(mail.isEmpty, "the epoch ended with messages in flight")
        for index in (checks ?? []).indices { checks?[index].endEpoch(watermarks: watermarks) }
    }

    /// A worker's share of the records, decoded, in batches of random sizes.
    private func pushes(of share: [String: [TopicRecord]], for worker: Worker) throws -> [Push] {
        var result: [Push] = []
        for table in share.keys.sorted() {
            guard let partitions = decoders[table], let source = sourceNodes[table] else { continue }
            for partition in partitions.indices {
                let mine = (share[table] ?? []).filter { $0.partition == partition }
                var position = 0
                // Small batches find what depends on where one ends; long streams need larger ones to be quick.
                let sizes = max(40, mine.count / 20)
                while position < mine.count {
                    let size = min(mine.count - position, 1 + rng.below(sizes))
                    let (decoder, records) = (partitions[partition], Array(mine[position..<position + size]))
                    let whole = SourceDecoder(
                        schema: decoder.schema, partition: partition, origins: decoder.origins
                    ).decode(records, from: offsets[table]?[partition] ?? 0)
                    decoder.needs = worker.needs(of: source)
                    let batch = decoder.decode(records, from: offsets[table]?[partition] ?? 0)
                    offsets[table]?[partition] += Int64(size)
                    guard batch.read == batch.applied + batch.late + batch.skewed + batch.malformed + batch.skipped
                    else {
                        throw OracleError(message: "the counters of a batch do not balance: \(batch)")
                    }
                    refusals += RowTexts.rows([batch.dead])
                    result.append(Push(source: source, rows: batch.rows, whole: whole.rows))
                    position += size
                }
            }
        }
        return result
    }

    private var sourceNodes: [String: OperatorID] = [:]

    /// The node that reads a table.
    func sourceNode(of table: String) -> OperatorID? { sourceNodes[table] }

    /// Notes which node is a table's source: the deployment's first.
    private func note(_ deployment: Deployment) {
        for node in deployment.graph.nodes {
            if case .source(let table) = node.kind { sourceNodes[table.rawValue] = node.id }
        }
    }
}

extension SourceDecoder {
    /// Decodes test records as they would lie in the log.
    func decode(_ records: [PipelineHarness.TopicRecord], from offset: Int64) -> SourceBatch {
        var bytes: [UInt8] = []
        var lengths: [Int32] = []
        for record in records {
            let count = Int32(record.text.utf8.count)
            bytes += record.text.utf8
            lengths += record.isTombstone ? [count, -1] : [-1, count]
        }
        bytes.append(0)
        return bytes.withUnsafeBytes { bytes in
            lengths.withUnsafeBytes { lengths in
                guard let base = bytes.baseAddress, let lengthBase = lengths.baseAddress else {
                    preconditionFailure("a batch has at least one record")
                }
                return decode(
                    RawRecords(
                        bytes: base, lengths: lengthBase, count: records.count, firstOffset: offset,
                        appendTime: Workload.baseTime))
            }
        }
    }
}
