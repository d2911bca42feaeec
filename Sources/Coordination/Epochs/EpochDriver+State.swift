internal import Actors
internal import Dataflow
internal import Log

extension Build {
    /// What a build gets from the main lane's operators.
    struct Taps: Sendable {
        /// The last epoch whose changes it has got.
        var upTo: Epoch?
        /// Whether it has got all, while the main lane stood still.
        var isClosed: Bool = false
        /// The shared operators cannot run again. So the new views get all row errors of their donors.
        var copiesErrors: Bool
        /// Rows of the taps may be older than the watermarks of the tables that it reads.
        var holdsWatermarks: Bool

        mutating func feed(_ plan: inout StepPlan, upTo epoch: Epoch) {
            (upTo, plan.tappedUpTo) = (epoch, epoch)
            if holdsWatermarks { (plan.watermarks, plan.awaitsSeeds) = ([:], true) }
        }

        mutating func close(_ plan: inout StepPlan) {
            if copiesErrors, !isClosed { plan.copiesErrors = true }
            isClosed = true
        }
    }
}

/// Builds new versions of views from the state of what they share (``Supply``), or from that of their former versions
/// in a snapshot (``Inheritance``).
extension EpochDriver {
    /// nil if the operators are built as all others.
    mutating func buildFromState(
        _ new: [GraphNode], _ inputs: Inputs, _ activation: Activation, _ turn: inout Turn
    ) -> Outcome? {
        let catalog: Catalog = activation.catalog
        guard activation.ids.contains(where: { catalog[$0]?.sharesState == true }) || inputs.passesViews else {
            return nil
        }
        let supply: Supply = supply(of: new, catalog, repeatsErrors: !repeatsErrors.isDisjoint(with: activation.ids))
        repeatsErrors.subtract(activation.ids)
        if !supply.lost.isEmpty, let table: RelationID = supply.tables.sorted().first(where: turn.fold.isCut) {
            refuse(activation, without: table, &turn)
            return .done
        }
        guard !supply.taps.isEmpty else { return nil }
        // The rows of a copy would not lie where the main lane has them.
        let tapped: Set<OperatorID> = Set(supply.taps.filter { $0.port != nil }.map(\.standIn))
        let moved: [GraphNode] = supply.copies.filter { spread.contains($0.id) && !tapped.isSuperset(of: $0.inputs) }
        if !moved.isEmpty, !inputs.passesViews, !inputs.tables.contains(where: { catalog[$0]?.lostRows != nil }) {
            return nil
        }
        guard moved.isEmpty else {
            let reason: String = "an operator that it shares has moved to other workers, and its state lacks some rows"
            fail(activation, "\(reason); create it as a view of its own", &turn)
            return .done
        }
        let owner: RelationID = activation.ids[0]
        var setup: LaneSetup = LaneSetup(nodes: catalog.nodes(ownedBy: supply.tables), sources: [])
        setup.nodes += supply.taps.map {
            GraphNode(id: $0.standIn, kind: .scan(relation: owner), inputs: [], types: $0.types, owner: owner)
        }
        setup.nodes += supply.copies
        (setup.taps, setup.donors) = (supply.taps, donors(of: supply, to: activation.ids, turn.fold))
        var read: Inputs = inputs
        (read.tables, read.views) = (supply.tables, [:])
        read.shared.formUnion(inputs.views.values.map(\.output))
        read.shared.formUnion(supply.taps.compactMap { $0.view.flatMap { catalog[$0]?.node } })
        guard let lane: LaneID = begin(setup, for: new, read, activation, &turn) else { return .done }
        let fromViews: Bool = supply.taps.contains { tap in
            catalog.node(tap.node).flatMap { catalog[$0.owner]?.schema } == nil
        }
        let copiesErrors: Bool = setup.donors != nil && !self.supply(of: new, catalog, repeatsErrors: true).lost.isEmpty
        builds[lane]?.taps = Build.Taps(
            copiesErrors: copiesErrors,
            holdsWatermarks: fromViews || new.contains { if case .watermark = $0.kind { true } else { false } })
        changes.removeAll { $0.version == activation.version }
        phase = .changing(.tapping(lane))
        return .begun
    }

    private func supply(of new: [GraphNode], _ catalog: Catalog, repeatsErrors: Bool) -> Supply {
        Supply(for: new, catalog, repeatsErrors: repeatsErrors) {
            nodes.contains($0.id) && !spread.contains($0.id) && activeSince[$0.owner] != nil
        }
    }

    /// See ``LaneSetup/donors``.
    private func donors(of supply: Supply, to ids: [RelationID], _ fold: ControlState) -> [RelationID: Set<RelationID>]?
    {
        var donors: [RelationID: Set<RelationID>] = [:]
        for id in supply.fallible.isEmpty ? [] : ids {
            var needed: Set<OperatorID> = Set(fold.nodes(of: id).flatMap(\.inputs))
            for node in fold.nodes.reversed() where needed.contains(node.id) {
                if case .view = node.kind { continue }
                needed.formUnion(node.inputs)
                if supply.fallible.contains(node.id) { donors[node.owner, default: []].insert(id) }
            }
        }
        return donors.isEmpty ? nil : donors
    }

    /// A lane has finished a command.
    mutating func followTaps(of lane: LaneID, _ stepReports: [StepReport], _ turn: inout Turn) {
        guard let build: Build = builds[lane], let taps: Build.Taps = build.taps else { return }
        // Nothing says which of a donor's errors are those of shared operators.
        if !taps.copiesErrors, stepReports.contains(where: { $0.donorsErr == true }) {
            repeatsErrors.formUnion(build.ids)
            builds[lane]?.isOvergrown = true
        }
        if case .changing(.tapping(lane)) = phase { changeOrLook(&turn) }
    }

    /// A view that takes the state of its former version needs a lane of its own, after its tables are there.
    mutating func separateHeirs(of activation: Activation) -> [Activation] {
        guard case .deploy(let ids, let nodes) = activation.change else { return [activation] }
        let tables: Set<RelationID> = activation.tables
        let others: [RelationID] = ids.filter { !tables.contains($0) }
        guard others.contains(where: { activation.catalog[$0]?.inheritance != nil }) else { return [activation] }
        var parts: [Activation] = others.map { id in
            var part: Activation = activation
            lastRebuild -= 1
            (part.version, part.change) = (lastRebuild, .build([id], nodes.filter { $0.owner == id }))
            return part
        }
        if !tables.isEmpty {
            parts.insert(activation, at: 0)
            parts[0].change = .deploy(ids.filter(tables.contains), nodes.filter { tables.contains($0.owner) })
        }
        parts[0].version = activation.version
        return parts
    }
}
