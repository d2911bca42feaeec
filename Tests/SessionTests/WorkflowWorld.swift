import Actors
import Connectors
import Coordination
import Dataflow
import SQL
import Session

/// Users, and drivers that run all workflows, over the real fold. A change reaches the log late or never, and a driver may crash
/// between any two steps. A model says what must hold.
struct WorkflowWorld: World {
    /// A mistake in how workflows are run.
    enum Mutant: CaseIterable {
        case stepTwice, stalePrecondition
        case noRebuild, noEnd, switchBeforeBuilt
        case erasureKeepsOtherVersions, erasureKeepsSnapshots, erasureKeepsRows
    }

    /// A change on its way to the log.
    private struct Sent {
        let operations: [CatalogOperation]
        let after: Int64
        var isRepeat = false
    }

    static let seeds: Range<UInt64> = 0..<60
    var random: UInt64
    private let mutant: Mutant?
    private let connectors = ConnectorRegistry.standard()
    private var state: ControlState
    private var sent: [Sent] = []
    private var now: Int64 = 0
    private var nextNumber: Int64 = 0
    private var attempts: [Int: ErasureWorkflow.Attempt] = [:]
    /// The model: the relations that have their rows, the records that must give none, and those that snapshots have.
    private var built: Set<RelationID> = []
    private var void: [String: Set<Int64>] = [:]
    private var snapshotted: Set<Int64> = []
    private(set) var seen: Set<String> = []

    private static let tables = ["t": "(id int", "u": "(id int PRIMARY KEY"]
    private static let views = ["v": "t", "w": "u", "x": "v"]

    init(seed: UInt64, mutant: Mutant?) {
        random = seed
        self.mutant = mutant
        state = ControlState(connectors)
    }

    private var catalog: Catalog {
        var catalog = state.catalog
        catalog.numbersIDs = true
        return catalog
    }

    private var act: Release.Act { Release.Act(user: "admin", time: now) }

    mutating func run() throws {
        for name in ["t", "u", "v", "w", "x"] {
            let parsed = try SQLCompiler.parse(statement(name))[0]
            guard
                case .create(let new, _) = try SQLCompiler.bind(
                    parsed, catalog: catalog, connectors: connectors.descriptions)
            else { throw Fault(text: "\(name) is not created") }
            try deliver(Sent(operations: [.create(new)], after: state.catalogVersion), checks: false)
        }
        built = Set(catalog.ordered.map(\.id))
        for _ in 0..<120 {
            now += 1
            switch below(10) {
            case 0, 1: try ask()
            case 2, 3, 4: if let release = any(catalog.releases.all.filter(hasWork)) { try advance(release) }
            case 5: if let relation = any(catalog.ordered.filter { !built.contains($0.id) }) { build(relation) }
            case 6 where below(4) == 0: attempts = [:]
            case _ where sent.isEmpty: built.formUnion(catalog.ordered.map(\.id))
            default:
                let change = sent.remove(at: below(sent.count))
                if below(8) > 0 { try deliver(change) }
            }
        }
        // Without users and faults, all comes to an end.
        now += 1_000_000
        for _ in 0..<40 {
            while let change = sent.popLast() { try deliver(change) }
            built.formUnion(catalog.ordered.map(\.id))
            for number in catalog.releases.all.filter(hasWork).map(\.number) {
                if let release = catalog.releases[number] { try advance(release) }
                while let change = sent.popLast() { try deliver(change) }
            }
        }
        for release in catalog.releases.all
        where release.isRunning || release.isOutdated || release.erasure != nil
            || release.keptUntil ?? .max <= now
        {
            throw Fault(text: "release \(release.number) (\(release.source)) never ends")
        }
    }

    private func hasWork(_ release: Release) -> Bool { release.isKept || release.erasure != nil }

    private mutating func build(_ relation: Relation) { built.insert(relation.id) }

    private mutating func send(_ operations: [CatalogOperation]) {
        if !operations.isEmpty { sent.append(Sent(operations: operations, after: state.catalogVersion)) }
    }

    // MARK: Users

    private mutating func statement(_ name: String) -> String {
        nextNumber += 1
        if let columns = Self.tables[name] { return "CREATE TABLE \(name) \(columns), c\(nextNumber) int)" }
        return "CREATE MATERIALIZED VIEW \(name) AS SELECT id FROM \(Self.views[name] ?? "") WHERE id > \(nextNumber)"
    }

    private mutating func ask() throws {
        switch below(6) {
        case 0, 1:
            let name = any(["t", "u", "v", "w", "x"]) ?? ""
            var draft = try ReleaseDraft(text: statement(name), file: nil, own: [])
            draft.keep = 200
            try stage(draft, isAutomatic: below(3) == 0)
        case 2, 3:
            guard let release = any(catalog.releases.kept.filter { $0.keep > 0 && !$0.isRunning }),
                catalog.running(beside: release) == nil, isBuilt(release)
            else { return }
            exchange(release)
        case 4:
            nextNumber += 1
            try amend(any(["t", "u"]) ?? "", Amendment(.delete, void: OffsetSet(offsets: [0: [nextNumber]])))
        default:
            nextNumber += 1
            var release = Release(number: catalog.releases.nextNumber, source: "ERASE", staged: act)
            release.state = .erasing
            release.isKept = false
            release.erasure = Release.Erasure(topic: any(["t", "u"]) ?? "", acceptsLoss: false)
            release.erasure?.records = OffsetSet(offsets: [0: [nextNumber]])
            snapshotted.insert(nextNumber)
            send([.release(release)])
        }
    }

    private mutating func amend(_ name: String, _ amendment: Amendment) throws {
        guard let table = catalog[named: name], let all = table.schema?.amended(by: amendment).amendments else {
            return
        }
        var draft = ReleaseDraft(source: "amend \(name)", tag: "")
        draft.rebuilt = [table.id]
        draft.keep = 0
        draft.adjust = { new, old, _ in if old?.id == table.id { new.set(amendments: all) } }
        try stage(draft, isAutomatic: true)
    }

    private mutating func stage(_ draft: ReleaseDraft, isAutomatic: Bool) throws {
        let plan = try ReleasePlan(draft, catalog, connectors.descriptions, by: act)
        if plan.after.running(beside: plan.release) == nil { send(plan.staging(isAutomatic: isAutomatic)) }
    }

    private func isBuilt(_ release: Release) -> Bool {
        !release.isOutdated && release.ids.allSatisfy { catalog[$0]?.standby == nil || built.contains($0) }
    }

    private mutating func exchange(_ release: Release) {
        var exchange = ReleaseExchange(release, catalog, connectors.descriptions)
        do {
            try exchange.run(toNew: release.state != .switched, by: act)
            send(exchange.operations)
        } catch { if release.isRunning { send(catalog.ending(release, note: error.message)) } }
    }

    // MARK: The driver

    private mutating func advance(_ release: Release) throws {
        if let erasure = release.erasure { return try advance(release, erasure) }
        let facts = ReleaseWorkflow.Facts(
            now: now, isBuilt: isBuilt(release) || mutant == .switchBeforeBuilt, isInEffect: below(4) > 0)
        guard let step = ReleaseWorkflow.step(of: release, in: catalog, facts) else { return }
        seen.insert("release \(step)")
        switch step {
        case .makeWay: send(catalog.makingWay(for: release))
        case .switchOver: exchange(release)
        case .end: if mutant != .noEnd { send(catalog.ending(release)) }
        case .rebuild:
            guard mutant != .noRebuild else { return }
            let other = OtherVersion(of: release)
            let plan = try ReleasePlan(other.draft(catalog), catalog, connectors.descriptions, by: act)
            guard let operations = other.restoring(plan) else { throw Fault(text: "release \(release.number) is lost") }
            send(operations)
        }
    }

    private mutating func advance(_ release: Release, _ erasure: Release.Erasure) throws {
        var attempt = attempts[release.number] ?? ErasureWorkflow.Attempt()
        var shown = catalog
        if mutant == .erasureKeepsOtherVersions {
            for other in shown.releases.kept where !other.isRunning {
                for step in shown.ending(other) { shown.apply(step) }
            }
        }
        guard let step = ErasureWorkflow.step(of: release, in: shown, attempt),
            let table = catalog[named: erasure.topic],
            let offset = erasure.records.ranges[0]?.first?.lowerBound
        else { return }
        seen.insert("erasure \("\(step)".prefix { $0 != "(" })")
        switch step {
        case .deleteRows:
            attempt.found = (mutant == .erasureKeepsRows ? OffsetSet() : erasure.records, OffsetSet(), OffsetSet())
            if mutant != .erasureKeepsRows { attempt.found?.rows = erasure.records }
        case .rebuild(let records): try amend(table.name, Amendment(.erase, void: records))
        case .makeWay(let operations): send(operations)
        case .amend(let kind, let records): send([.dismiss(table.id, Amendment(kind, void: records))])
        case .replaceSnapshots:
            attempt.hasReplacedSnapshots = true
            let versions = catalog.ordered.compactMap(\.schema).filter { $0.topic == erasure.topic }
            if mutant != .erasureKeepsSnapshots, versions.allSatisfy({ $0.void.contains(offset, in: 0) }) {
                snapshotted.remove(offset)
            }
        case .overwrite:
            guard !snapshotted.contains(offset) else { throw Fault(text: "a snapshot has erased record \(offset)") }
            void[erasure.topic, default: []].insert(offset)
            var ended = release
            ended.state = .erased
            ended.erasure = nil
            send([.release(ended)])
        }
        attempts[release.number] = attempt
    }

    // MARK: The log, and the model

    private mutating func deliver(_ change: Sent, checks: Bool = true) throws {
        let ignoresVersion = mutant == .stalePrecondition || change.isRepeat
        var record = ControlRecord.Change(
            after: ignoresVersion ? state.catalogVersion : change.after, operations: change.operations,
            partitions: ["t": 1, "u": 1])
        record.wire = 10
        let before = catalog
        switch state.apply(.record(.change(record)), offset: state.nextOffset, appendTime: now) {
        case .accepted: break
        case .stale: return
        case .rejected(let reason): throw Fault(text: "the fold refuses a step: \(reason)")
        }
        if mutant == .stepTwice, checks, !change.isRepeat {
            sent.append(Sent(operations: change.operations, after: 0, isRepeat: true))
        }
        if checks { try check(after: before) }
    }

    private mutating func check(after before: Catalog) throws {
        let catalog = catalog
        for name in ["t", "u", "v", "w", "x"] {
            guard let relation = catalog[named: name], relation.standby == nil, built.contains(relation.id),
                relation.dependencies == [Self.views[name].flatMap { catalog[named: $0]?.id }].compactMap({ $0 })
            else { throw Fault(text: "no whole version of \(name) serves") }
            guard let table = relation.schema else { continue }
            if let lost = void[name]?.first(where: { !table.void.contains($0, in: 0) }) {
                throw Fault(text: "record \(lost) of \(name) counts again")
            }
            void[name, default: []].formUnion(table.void.ranges.values.joined().joined())
        }
        let kept = Set(catalog.releases.kept.flatMap(\.ids))
        if let stray = catalog.ordered.first(where: { $0.standby != nil && !kept.contains($0.id) }) {
            throw Fault(text: "\(stray.name) belongs to no release")
        }
        for release in catalog.releases.all where release.isKept && before.releases[release.number]?.isKept == false {
            throw Fault(text: "release \(release.number) has come back")
        }
    }
}
