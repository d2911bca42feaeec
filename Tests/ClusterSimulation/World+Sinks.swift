internal import Actors
internal import Cluster
internal import Coordination
internal import Dataflow
internal import Log

/// A sink's task in a driver's process: the real ``SinkProgress``, and the rows that it has taken.
struct SinkRun {
    let sink: SinkDefinition
    let since: Epoch
    let writer: Int64
    var progress: SinkProgress
    var rows = Rows()
    /// It waits for a commit.
    var isAsleep = false
    var isStopping = false
}

/// The logs and the targets of all sinks, by ``SinkDefinition/id``.
struct SinkWorld {
    /// It recognises a batch that comes again by its last epoch.
    struct Target {
        var batches: [Epoch: Rows] = [:]
        var sum = Rows()
    }

    /// A sink that has begun anew has another target.
    struct Key: Hashable {
        var id: Int64
        var forgetsUpTo: Int64?

        init(_ sink: SinkDefinition) { (id, forgetsUpTo) = (sink.id, sink.forgetsUpTo) }
    }

    /// Whether this cluster has sinks, and views that are too large or too slow.
    let isOn: Bool
    var random: SeededRandom
    /// Whether it has releases, too.
    let hasReleases: Bool
    var releases: SeededRandom
    var logs: [Int64: (writer: Int64, last: SinkRecord?)] = [:]
    /// What the logs keep of batches that have left their rows to the next one.
    var left: [Int64: [Epoch: Rows]] = [:]
    var refusals: SeededRandom
    var targets: [Key: Target] = [:]
    /// The relation of each node, and what each sink reads, by its place in the order of creation.
    var relations: [OperatorID: RelationID] = [:]
    var inputs: [Int64: RelationID] = [:]
    /// What the snapshots have, by their first file.
    var saved: [String: [RelationID: SinkShard]] = [:]
    /// How many records there were when the faults ended.
    var due: Int64 = 0

    init(seed: UInt64) {
        (random, refusals) = (.stream(seed, 7), .stream(seed, 71))
        releases = .stream(seed, 72)
        isOn = random.chance(500)
        let releasesAny = releases.chance(500)
        hasReleases = isOn && releasesAny
    }

    /// Fences earlier writers.
    mutating func open(_ sink: SinkDefinition) -> (writer: Int64, last: SinkRecord?) {
        logs[sink.id, default: (0, nil)].writer += 1
        return logs[sink.id] ?? (0, nil)
    }
}

/// Sinks: their tasks and their targets, and operators who create them and exchange their inputs.
extension World {
    // MARK: Tasks

    mutating func openSink(_ index: Int, _ drive: Drive, _ sink: SinkDefinition) {
        guard machines[index].logCuts == 0 else { return step(index, .openSink(sink), in: 300_000) }
        readControl(index)
        guard machines[index].drive === drive else { return }
        let log = sinks.open(sink)
        drive.logs[sink.id] = log
        self.drive(index, .sinkOpened(sink.id, .success(log.last)))
    }

    mutating func runSink(_ index: Int, _ drive: Drive, _ sink: SinkDefinition, since: Epoch) {
        guard let log = drive.logs.removeValue(forKey: sink.id) else {
            return fail("O1", "\(sink.name) runs without an open log")
        }
        var last = log.last
        switch mutant {
        case .batchTwice: if let from = last?.from { last?.to = from }
        case .gapAtExchange where last?.to.input != sink.input:
            guard let written = last?.to.epoch else { break }
            _ = drive.shards.take(sink.relation, after: written, upTo: drive.committed.epoch)
            last?.to.epoch = drive.committed.epoch
            last?.note = SinkRecord.arrived
        default: break
        }
        var settings = SinkProgress.Settings(
            writer: log.writer, knowsArrival: sink.connector == "file", interval: .seconds(2),
            netsBefore: since,
            backoff: Backoff(first: .milliseconds(300), most: .seconds(3)))
        settings.arrivedUpTo = drive.arrived[sink.id] ?? .min
        drive.sinks[sink.id] = SinkRun(
            sink: sink, since: since, writer: log.writer,
            progress: SinkProgress(sink, last: last, settings: settings, now: now * 1_000))
        step(index, .sink(sink.id), in: 1_000)
    }

    mutating func wakeSinks(_ index: Int, _ drive: Drive) {
        for id in drive.sinks.keys.sorted() where drive.sinks[id]?.isAsleep == true {
            drive.sinks[id]?.isAsleep = false
            step(index, .sink(id), in: 100)
        }
    }

    /// Carries out one step of a sink. Its process may end between any two.
    mutating func sinkStep(_ index: Int, _ drive: Drive, _ id: Int64) {
        guard var run = drive.sinks.removeValue(forKey: id) else { return }
        if run.isStopping {
            drive.arrived[id] = run.progress.arrivedUpTo
            return self.drive(index, .sinkEnded(id, .stopped))
        }
        let appends =
            switch run.progress.step {
            case .record, .pass: true
            default: false
            }
        if appends, sinks.logs[id]?.writer != run.writer {
            occurred(.sinkFenced)
            return self.drive(index, .sinkEnded(id, .fenced))
        }
        defer { drive.sinks[id] = run }
        guard let outcome = outcome(of: &run, drive) else { return run.isAsleep = true }
        if keepsTrace { note("\(drive.own), \(run.sink.relation.rawValue): \(run.progress.step) is \(outcome)") }
        run.progress.handle(outcome, now: now * 1_000)
        var delay: Int64 = 100 + sinks.random.below(sinks.random.chance(100) ? 1_500_000 as Int64 : 50_000)
        if case .pause(let duration) = run.progress.step { delay = Int64(duration / .microseconds(1)) }
        step(index, .sink(id), in: delay)
    }

    /// nil while it waits.
    private mutating func outcome(of run: inout SinkRun, _ drive: Drive) -> SinkProgress.Outcome? {
        let (sink, committed) = (run.sink, drive.committed)
        // Logs and targets fail, before or after they have done what they were asked.
        let (fails, isDone) = (!isLiveness && sinks.random.chance(100), sinks.random.chance(500))
        let failure = SinkProgress.Outcome.failed(ConnectorError("it is away"))
        switch run.progress.step {
        case .open(let last):
            guard let last else { return .opened(hasArrived: true) }
            // A batch whose only row was passed leaves no mark. So this target sometimes denies what has arrived.
            let hasArrived = sinks.targets[.init(sink)]?.batches[last.to.epoch] != nil
            return fails ? failure : .opened(hasArrived: hasArrived && sink.connector == "file")
        case .look: return .looked(newest: committed.epoch)
        case .release(let point): _ = drive.shards.take(sink.relation, after: point.epoch, upTo: point.epoch)
        case .wait(let epoch): return committed.epoch > epoch ? .done : nil
        case .pause, .end: break
        case .take(let epoch, let end, let nets):
            if end != nil { occurred(.batchMadeAgain) }
            let newest = SinkPoint(
                epoch: committed.epoch, frontier: committed.frontier.token, clock: nil, input: sink.input)
            let point = end ?? newest
            guard var rows = drive.shards.take(sink.relation, after: epoch, upTo: point.epoch) else {
                fail("O1", "the workers do not have epoch \(point.epoch) of \(sink.name)")
                return nil
            }
            let left = sinks.left[sink.id]?[epoch] ?? Rows()
            let gross = rows.count + left.count
            rows.add(left)
            run.rows = nets || left.count > 0 ? rows.netted : rows
            return .taken(upTo: point, count: run.rows.count, gross: gross)
        case .examine(let record): return fails ? failure : .examined(hasChanged: committed.epoch > record.to.epoch)
        case .prepare: return fails ? failure : .prepared(note: nil)
        case .record(let record), .pass(let record, _, _):
            if fails, !isDone { return failure }
            // As the log has it.
            sinks.logs[sink.id]?.last = SinkRecord(record.encoded)
            sinks.left[sink.id] = sinks.left[sink.id, default: [:]].filter { record.epochsWithRows.contains($0.key) }
            if case .pass = run.progress.step {
                occurred(.rowLeftToNextBatch)
                sinks.left[sink.id]?[record.to.epoch] = run.rows
            }
            if fails { return failure }
        case .publish(let record):
            // A batch is one row here, so nothing is behind that.
            if record.part?.slice == 1 { break }
            if !isLiveness, sinks.targets[.init(sink)]?.batches[record.to.epoch] == nil,
                sinks.refusals.chance(record.part == nil ? 60 : 700)
            {
                var error = ConnectorError("it is not wanted")
                error.refusal = SinkRefusal(
                    part: SinkPart(slices: 1, slice: 0, rows: 0..<1, size: 1), row: Delta(columns: [], count: 1),
                    name: "", isTooLarge: false)
                return .failed(error)
            }
            if !fails || isDone { receive(run.rows, record, of: sink) }
            if fails { return failure }
        }
        return .done
    }

    // MARK: O1, exactly the difference

    private mutating func receive(_ rows: Rows, _ record: SinkRecord, of sink: SinkDefinition) {
        let (net, batch) = (rows.netted, "the batch of \(sink.name) up to epoch \(record.to.epoch)")
        guard net.count == rows.count else { return fail("O1", "\(batch) removes a row and adds it again") }
        if let before = sinks.targets[.init(sink)]?.batches[record.to.epoch] {
            if before != net { fail("O1", "\(batch) comes again with other rows") }
            return
        }
        if let from = record.from, from.input != record.to.input { occurred(.differenceWritten) }
        sinks.targets[.init(sink), default: .init()].batches[record.to.epoch] = net
        sinks.targets[.init(sink)]?.sum.add(net)
        let sum = sinks.targets[.init(sink)]?.sum ?? Rows()
        guard sum.count == 1, let (term, weight) = sum.weights.first, weight == 1,
            term.logic == sinks.inputs[record.to.input ?? sink.id].map(Rows.logic),
            term.end == Frontier(token: record.to.frontier)?[Self.input]
        else { return fail("O1", "after \(batch), its target has other rows than its input") }
    }

    // MARK: O2, by itself

    /// After the faults, with nothing but `RESUME`, all views run and all sinks write.
    mutating func checkSinks() {
        for sink in folded.sinks where sinks.targets[.init(sink)]?.sum.weights.first?.key.end ?? 0 < sinks.due {
            return fail(
                "O2", "\(sink.name) does not go on: \(folded.suspension(of: sink.relation) ?? "it is not suspended")")
        }
        if let id = folded.suspended.keys.min() { fail("O2", folded.suspension(of: id) ?? "") }
    }

    // MARK: Operators

    /// Now and then, somebody resumes what is suspended, or changes a sink.
    mutating func sinkChange(_ state: ControlState, by author: NodeID) -> ControlRecord? {
        guard sinks.isOn else { return nil }
        if let id = state.suspended.keys.min(), sinks.random.chance(isLiveness ? 1_000 : 40) {
            return .resume(.init(views: [id], author: author.incarnation))
        }
        // Records go as soon as they may, so that snapshots are all that is left of them.
        if sinks.random.chance(300), state.snapshots.allSatisfy({ state.catalog.ordered.allSatisfy($0.has) }),
            let trim = askForRoom(state, by: author)
        {
            return trim
        }
        guard !isLiveness, sinks.random.chance(70) else { return nil }
        let idle = state.idle
        let inputs = state.catalog.ordered.filter { $0.kind != .sink && $0.inactive == nil && !idle.contains($0.id) }
        let input = inputs[sinks.random.below(inputs.count)]
        let all = state.catalog.ordered.filter { $0.kind == .sink }
        var operations: [CatalogOperation] = [.create(sink(of: input, state))]
        if all.count >= 2 {
            let old = all[sinks.random.below(all.count)]
            guard let exchange = exchange(old, for: input, beginsAnew: sinks.random.chance(100), state) else {
                return nil
            }
            operations = exchange
        }
        return .change(.init(after: state.catalogVersion, operations: operations, author: author.incarnation))
    }

    /// What goes with a view: its sinks are dropped, or one of them gets another input in the same change.
    mutating func drop(_ view: Relation, _ state: ControlState) -> [CatalogOperation] {
        let readers = state.catalog.ordered.filter { $0.dependencies.contains(view.id) }
        guard let first = readers.first, let other = state.catalog["v"], !state.idle.contains(other.id), !isLiveness,
            let exchange = exchange(first, for: other, beginsAnew: false, state)
        else { return [.drop(readers.map(\.id) + [view.id])] }
        return exchange + [.drop(readers.dropFirst().map(\.id) + [view.id])]
    }

    /// - Parameter skipped: how many operators the same change creates before.
    mutating func exchange(
        _ old: Relation, for input: Relation, beginsAnew: Bool, _ state: ControlState, skipping skipped: Int = 0
    ) -> [CatalogOperation]? {
        var new = sink(of: input, state, like: SinkDefinition(old, state.catalog), skipping: skipped)
        new.relation.follow(old, beginsAnew: beginsAnew, state.catalog)
        // An operator sees that the target takes nothing long before the history is full.
        let written = sinks.logs[new.relation.history?.id ?? 0]?.last.map { ($0.from ?? $0.to).input ?? 0 } ?? 0
        let since = new.relation.history?.inputs.count { $0.sequence >= written } ?? 0
        guard state.obstacle(toFollowing: new.relation) == nil, since < SinkHistory.inputsMax else { return nil }
        return [.drop([old.id]), .create(new)]
    }

    private mutating func sink(
        of input: Relation, _ state: ControlState, like old: SinkDefinition? = nil, skipping skipped: Int = 0
    ) -> Deployment {
        let number = state.catalog.nextOperator + skipped
        let id = RelationID("s#\(number)")
        let connector = old?.connector ?? (sinks.random.chance(500) ? "file" : "http")
        let node = GraphNode(
            id: OperatorID(number), kind: .sink(OperatorKind.Sink(id: id, connector: connector, options: [:])),
            inputs: input.node.map { [$0] } ?? [], types: input.columns.map(\.type), owner: id)
        let relation = Relation(
            id: id, name: old?.name ?? "s\(number)", kind: .sink, columns: input.columns, node: node.id,
            dependencies: [input.id], statement: "")
        return Deployment(relation: relation, graph: Graph(nodes: [node]))
    }

    /// A change was accepted.
    mutating func noteRelations() {
        for relation in folded.catalog.ordered {
            if let node = relation.node { sinks.relations[node] = relation.id }
            if relation.kind == .sink { sinks.inputs[relation.sequence] = relation.dependencies.first }
        }
    }
}
