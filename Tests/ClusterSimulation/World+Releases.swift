internal import Actors
internal import Cluster
internal import Coordination
internal import Dataflow
internal import Log

/// Releases of two views, `ra` and `rb`, of which the second reads the first. Operators stage, switch, roll back and
/// finish them, and the driver may be killed at each step.
extension World {
    private static let released = ["ra", "rb"]

    static func isReleased(_ relation: Relation) -> Bool { relation.id.rawValue.hasPrefix("r") }

    // MARK: Operators

    mutating func release(_ index: Int, _ drive: Drive, _ state: ControlState) {
        guard sinks.hasReleases, !isLiveness, !machines.contains(where: \.isOld), sinks.releases.chance(150),
            let operations = nextStep(state)
        else { return }
        func send(_ operations: [CatalogOperation]) {
            let change = ControlRecord.Change(
                after: state.catalogVersion, operations: operations, author: drive.own.incarnation)
            sendToLog(.control(.change(change)), by: index)
        }
        send(operations)
        // Two operators have both seen that no release is open.
        if state.catalog.releases.open.isEmpty, Self.record(in: operations)?.isOpen == true, sinks.releases.chance(300)
        {
            send(stage(state, source: "second"))
        }
        if plan.hasCrashes, now < plan.safety - 10_000_000, sinks.releases.chance(100) {
            step(index, .crash, in: sinks.releases.below(2 * plan.logDelayMost + 50_000))
        }
    }

    mutating func crashInRelease(_ index: Int) {
        guard now < plan.safety - 5_000_000 else { return }
        occurred(.killedInRelease)
        kill(index)
        impair(index, until: now + 2_000_000)
        queue.push(.boot(index), at: now + 2_000_000)
    }

    private mutating func nextStep(_ state: ControlState) -> [CatalogOperation]? {
        let serving = Self.released.compactMap { state.catalog[named: $0] }
        guard !serving.isEmpty else { return views(state, for: []).map(CatalogOperation.create) }
        let others = state.catalog.ordered.filter { $0.inactive != nil }
        guard var release = state.catalog.releases.all.last, !others.isEmpty else {
            return stage(state, source: "first")
        }
        guard sinks.releases.chance(release.isOpen ? 900 : 500) else {
            if release.isOpen { release.state = .discarded }
            release.isKept = false
            return [.drop(others.reversed().map(\.id)), .release(release)]
        }
        guard state.idle.isDisjoint(with: others.map(\.id)) else { return nil }
        release.state = release.state == .switched ? .rolledBack : .switched
        var operations: [CatalogOperation] = []
        for (old, new) in zip(serving, others) {
            operations += [
                .bind(old.id, name: old.id.rawValue, statement: ""),
                .setInactive(
                    old.id, InactiveVersion(release.state == .switched ? .previous : .staged, serving: new.id)),
                .bind(new.id, name: old.name, statement: ""), .setInactive(new.id, nil),
            ]
            for sink in state.catalog.ordered where sink.kind == .sink && sink.dependencies == [old.id] {
                let skipped = operations.deployments.count
                guard let moves = exchange(sink, for: new, beginsAnew: false, state, skipping: skipped) else {
                    return nil
                }
                operations += moves
            }
        }
        return operations + [.release(release)]
    }

    private func stage(_ state: ControlState, source: String) -> [CatalogOperation] {
        let number = (state.catalog.releases.all.last?.number ?? 0) + 1
        let release = Release(number: number, source: source, staged: Release.Act(user: "", time: now))
        let serving = Self.released.compactMap { state.catalog[named: $0] }
        return views(state, for: serving).map(CatalogOperation.create) + [.release(release)]
    }

    /// Versions that are inactive for those that serve, or else the first ones.
    private func views(_ state: ControlState, for serving: [Relation]) -> [Deployment] {
        guard var input = state.catalog["t"] else { preconditionFailure("the table is always there") }
        return Self.released.enumerated().map { place, name in
            let number = state.catalog.nextOperator + place
            let id = RelationID("\(name)#\(number)")
            let node = GraphNode(
                id: OperatorID(number), kind: .view(OperatorKind.View(id: id, key: [])),
                inputs: input.node.map { [$0] } ?? [], types: input.columns.map(\.type), owner: id)
            input = Relation(
                id: id, name: serving.isEmpty ? name : id.rawValue, kind: .materializedView, columns: input.columns,
                node: node.id, dependencies: [input.id], statement: "")
            if !serving.isEmpty { input.inactive = InactiveVersion(.staged, serving: serving[place].id) }
            return Deployment(relation: input, graph: Graph(nodes: [node]))
        }
    }

    private static func record(in operations: [CatalogOperation]) -> Release? {
        if case .job(.release(let release))? = operations.last { release } else { nil }
    }

    // MARK: R1, one whole version serves

    /// The driver's queries see both views of one version, and another one only with another epoch.
    mutating func checkVersion(_ index: Int, _ drive: Drive, _ notice: CommitNotice) {
        guard sinks.hasReleases, let state = machines[index].core?.state else { return }
        let shown = state.catalogForQueries(
            isPending: { $0 > notice.controlVersion || notice.switching?.contains($0) == true }, hasRows: { _ in true })
        guard let first = shown[named: "ra"], let second = shown[named: "rb"] else { return }
        guard second.dependencies == [first.id] else {
            return fail("R1", "epoch \(notice.epoch) shows \(first.id.rawValue) with \(second.id.rawValue)")
        }
        if let before = drive.shown, before.epoch == notice.epoch, before.view != first.id {
            fail("R1", "epoch \(notice.epoch) shows \(before.view.rawValue), and then \(first.id.rawValue)")
        }
        drive.shown = (notice.epoch, first.id)
    }

    // MARK: R2, one release at a time

    /// The fold has judged a change.
    mutating func checkRelease(_ operations: [CatalogOperation], counts: Bool) {
        guard let release = Self.record(in: operations) else { return }
        guard counts else {
            if release.source == "second", release.isOpen { occurred(.secondReleaseRefused) }
            return
        }
        if release.state == .switched, release.isKept { occurred(.releaseSwitched) }
        if release.state == .rolledBack, release.isKept { occurred(.releaseRolledBack) }
        let others = folded.catalog.ordered.filter { $0.inactive != nil }
        if folded.catalog.releases.all.count(where: \.isKept) > 1 || others.count > Self.released.count {
            fail("R2", "release \(release.number) was accepted beside another one")
        }
    }
}
