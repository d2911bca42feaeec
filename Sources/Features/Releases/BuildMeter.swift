internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// Estimates the time and memory that a release will need, for the forecast that a user sees before deploying. A
/// release is a change of the pipeline's SQL, for which new versions of the views are built from the log, beside the
/// running ones.
///
/// The meter runs the new versions over a sample of the records (a "trial"), and scales the cost up with
/// ``BuildProjection``. Where those records have been deleted, it estimates from the running versions instead.
struct BuildMeter {
    private let plan: ReleasePlan
    private let catalog: Catalog
    private let services: ReleaseServices
    let status: PipelineStatus
    let facts: OperatorFacts
    /// For each topic: its records, and the seconds in which one thread reads them.
    private var topics: [String: (records: Int64, seconds: Double)] = [:]
    /// The seconds that all operators together take on one thread.
    private var work: Double = 0
    private var projection: BuildProjection = BuildProjection()

    init(_ plan: ReleasePlan, _ catalog: Catalog, _ services: ReleaseServices) async {
        self.plan = plan
        self.catalog = catalog
        self.services = services
        status = await services.status(isBrief: false)
        let built: [ReleasePlan.Version] = plan.versions.filter { $0.new.relation.kind != .sink }
        let new: [GraphNode] = Self.graph(to: built.compactMap(\.new.relation.node), plan.after)
        let owners: Set<RelationID> = Set(new.map(\.owner) + built.compactMap(\.old?.id))
        facts = await services.operators(of: owners.filter { catalog[$0]?.isQueryable == true }.sorted())
        // The old versions run in the trial too. Their real size is known, so they calibrate the estimate.
        let graph: [GraphNode] = Self.graph(
            to: built.flatMap { [$0.new.relation.node, $0.old?.node] }.compactMap { $0 }, plan.after)
        var (tables, empty): ([OperatorID: (schema: TableSchema, like: RelationID)], Set<OperatorID>) = ([:], [])
        for node in graph {
            guard case .source = node.kind, let schema: TableSchema = plan.after[node.owner]?.schema else { continue }
            tables[node.id] = reader(of: schema.topic).map { (schema, $0.id) }
            if tables[node.id] == nil, schema.connector == "http" { empty.insert(node.id) }
        }
        do throws(CoordinationError) {
            let trial: BuildTrial = try await services.tryBuilding(graph, tables: tables)
            projection = BuildProjection(trial, graph, entries: entries(of: new), empty: empty)
        } catch {
            // A node that is not ready has no numbers.
            return
        }
    }

    /// Returns the operators in `ends`, and all operators that feed them.
    private static func graph(to ends: [OperatorID], _ catalog: Catalog) -> [GraphNode] {
        var needed: Set<OperatorID> = Set(ends)
        for node in catalog.nodes.reversed() where needed.contains(node.id) { needed.formUnion(node.inputs) }
        return catalog.nodes.filter { needed.contains($0.id) }
    }

    private func reader(of topic: String) -> Relation? { catalog.ordered.first { $0.schema?.topic == topic } }

    private func size(of relation: Relation) -> (rows: Int, bytes: Int) {
        status.views[relation.name].map { ($0.rows, $0.bytes) }
            ?? status.tables?[relation.name].map { ($0.rows, $0.bytes) } ?? (0, 0)
    }

    /// Returns the number of state entries of each operator in `nodes` that is already running, or that takes over the
    /// rows of a running one.
    private func entries(of nodes: [GraphNode]) -> [OperatorID: Int] {
        let running: [OperatorID: Int] = Dictionary(facts.views.values.joined().map { ($0.id, $0.stateEntries) }) { $1 }
        var found: [OperatorID: Int] = [:]
        for node in nodes {
            let owner: Relation? =
                catalog[node.owner] ?? plan.after[node.owner]?.inheritance.flatMap { catalog[$0.from] }
            switch node.kind {
            case .upsert: found[node.id] = owner.map { size(of: $0).rows }
            case .view(let view): found[node.id] = view.key.isEmpty ? nil : owner.map { size(of: $0).rows }
            default: found[node.id] = running[node.id]
            }
        }
        return found
    }

    private var workers: Double { Double(max(status.workers.count, 1) * max(facts.nodes, 1)) }
    var seconds: Double { (work + topics.values.reduce(0) { $0 + $1.seconds }) / workers }

    mutating func fill(
        _ line: inout ReleaseForecast.Line, _ version: ReleasePlan.Version, _ most: (new: Int64, other: Int64)
    ) async throws(SessionError) {
        let new: Relation = version.new.relation
        guard !new.isInlined, new.kind != .sink else { return (line.seconds, line.bytes) = (0, 0) }
        let kept: Set<OperatorID> = Set(version.estimate.kept.map(\.id).filter { $0.rawValue < catalog.nextOperator })
        line.operatorsKept = kept.count
        line.operatorsBuilt = version.estimate.built.count
        if let schema: TableSchema = new.schema {
            let old: TableSchema? = version.old?.schema.flatMap { $0.topic == schema.topic ? $0 : nil }
            let trials: [TableTrial] = try await read([schema] + (old.map { [$0] } ?? []), most.new)
            line.trial = trials.first.map {
                ReleaseForecast.Trial(
                    read: $0.read, refused: $0.refused, refusedBefore: trials.dropFirst().first?.refused,
                    reasons: $0.reasons)
            }
        }
        var reading: Double = 0
        for table in version.estimate.tablesRead.map({ plan.after[$0] ?? new }) {
            guard let schema: TableSchema = table.schema else { continue }
            if topics[schema.topic] == nil { _ = try await read([schema], most.other) }
            let sources: [GraphNode] = plan.after.nodes.filter { $0.owner == table.id && $0.inputs.isEmpty }
            if let cost = projection.cost(of: sources.map(\.id)) { topics[schema.topic]?.seconds = cost.seconds }
            line.records += topics[schema.topic]?.records ?? 0
            reading += topics[schema.topic]?.seconds ?? 0
        }
        let shared: Set<OperatorID> = Set(
            plan.after.state.feeders(of: Set(version.new.graph.nodes.map(\.id))).map(\.id))
        let all: [OperatorStatistics] = version.old.flatMap { facts.views[$0.id] } ?? []
        line.bytesKept = Set(facts.views.values.joined().filter { kept.contains($0.id) }).reduce(0) {
            $0 + $1.stateBytes
        }
        let replaced: [OperatorStatistics] = all.filter { !shared.contains($0.id) }
        var own: (seconds: Double?, bytes: Int?) =
            new.hasShards ? projected(version, replaced) ?? asBefore(version, replaced, records: line.records) : (0, 0)
        // Nothing is computed for a view that takes all state of the former one.
        if new.inheritsAllState { own.seconds = 0 }
        // If no view changes, each new version shares its operators with its former version, and needs no memory.
        if new.canBorrow, plan.versions.map(\.new.relation).allSatisfy({ !$0.isQueryable || $0.canBorrow }) {
            own.bytes = 0
        }
        work += own.seconds ?? 0
        (line.seconds, line.bytes) = (own.seconds.map { ($0 + reading) / workers }, own.bytes)
    }

    /// Returns the seconds and bytes that the trial predicts for a version's own operators, or nil if it has no
    /// figures.
    private func projected(_ version: ReleasePlan.Version, _ replaced: [OperatorStatistics]) -> (Double?, Int?)? {
        let own: [GraphNode] = version.new.graph.nodes.filter { !$0.inputs.isEmpty }
        guard var cost: BuildProjection.Cost = projection.cost(of: own.map(\.id)) else { return nil }
        if !version.estimate.tablesRead.isEmpty {
            let again: [GraphNode] = version.estimate.kept.filter { !version.estimate.fromState.contains($0.owner) }
            cost.seconds += projection.cost(of: again.map(\.id))?.seconds ?? 0
        }
        // If both versions grow alike, the projection errs by the same factor for both. So correct it by that factor.
        if let old: Relation = version.old, old.hasShards,
            let before = projection.cost(of: Set(replaced.map(\.id) + [old.node].compactMap { $0 })),
            before.bytes > before.bytesTried, cost.bytes > cost.bytesTried,
            (0.67...1.5).contains(cost.bytes / cost.bytesTried / (before.bytes / before.bytesTried))
        {
            cost.bytes *= Double(replaced.reduce(size(of: old).bytes) { $0 + $1.stateBytes }) / before.bytes
        }
        return (cost.seconds, Int(min(cost.bytes, 1e18)))
    }

    /// Estimates a version on the assumption that its new operators cost as much as those that they replace.
    private func asBefore(_ version: ReleasePlan.Version, _ replaced: [OperatorStatistics], records: Int64)
        -> (Double?, Int?)
    {
        guard let old: Relation = version.old, old.hasShards else { return (nil, nil) }
        let bytes: Int = replaced.reduce(size(of: old).bytes) { $0 + $1.stateBytes }
        let rows: Int64 =
            records > 0 ? records : Int64(replaced.reduce(size(of: old).rows) { max($0, $1.stateEntries) })
        let measured: Int64 = replaced.map(\.rowsIn).max() ?? 0
        guard measured > 0 || rows == 0 else { return (nil, bytes) }
        return (
            Double(replaced.reduce(0) { $0 + $1.nanoseconds }) / 1e9 / Double(max(measured, 1)) * Double(rows), bytes
        )
    }

    /// Reads a sample of the topic with each schema. Returns no trials if no table reads that topic yet.
    private mutating func read(_ schemas: [TableSchema], _ most: Int64) async throws(SessionError) -> [TableTrial] {
        let topic: String = schemas[0].topic
        guard let table: Relation = reader(of: topic) else { return [] }
        do throws(CoordinationError) {
            guard
                let (trials, records) = try await services.tryReading(
                    table.id, as: schemas, atMost: most, findsReplaced: false)
            else { return [] }
            topics[topic] = (records, trials[0].time / .seconds(1) / Double(max(trials[0].read, 1)) * Double(records))
            return trials
        } catch { throw SessionError(error) }
    }
}
