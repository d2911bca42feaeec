internal import Actors
internal import Dataflow
internal import Log

/// One view that outgrows its memory, or whose function gives no answer, must not take the whole node down. This type
/// has such a view suspended (no longer kept up to date), so that all other views can go on.
///
/// The ``Pipeline`` calls it to put the limits into the plan of each step: the memory of single views, and each role's
/// share of memory, disk and CPU time. If the workers report that they gave a view up, the step does not count until
/// the control log, which all nodes read, has recorded the suspension.
struct MemoryLimits: Sendable {
    /// The limits of single views, as of a version of the control state.
    private var known: (version: Int64, bytes: [RelationID: Int]) = (-1, [:])
    private var shares: [RoleShare] = []
    /// Steps that do not count until the control log records their suspended views.
    private var held: [DataflowID: [StepReport]] = [:]

    /// Tells the workers the limits of views and of their owners.
    mutating func limit(_ plan: inout StepPlan, _ controlState: ControlState) {
        if known.version != controlState.version {
            known = (controlState.version, [:])
            for view in controlState.catalog.relations(with: .memory) { known.bytes[view.id] = view.memory }
            shares = Self.shares(controlState)
        }
        plan.memoryLimits = known.bytes.isEmpty ? nil : known.bytes
        plan.shares = shares.isEmpty ? nil : shares
    }

    private static func shares(_ controlState: ControlState) -> [RoleShare] {
        var shares: [String: RoleShare] = [:]
        for name in controlState.access.roleNames {
            guard let limits = controlState.access[role: name]?.limits, limits.keys.contains(where: \.isShare) else {
                continue
            }
            shares[name] = RoleShare(role: name, cpu: limits[.cpu])
            shares[name]?.memory = limits[.viewMemory]
            shares[name]?.disk = limits[.viewDisk]
        }
        guard !shares.isEmpty else { return [] }
        let views: [Relation] = controlState.catalog.ordered.filter { $0.isMaintained }
        for (owner, own) in Dictionary(grouping: views, by: { $0.owner ?? Access.admin }) {
            let roles: Set<String> = controlState.access.closure(of: [owner])
            for role in roles where !roles.contains(Access.admin) { shares[role]?.views.formUnion(own.map(\.id)) }
        }
        return shares.values.filter { !$0.views.isEmpty }.sorted { $0.role < $1.role }
    }

    /// Checks a finished step for views that the workers gave up. If some must be suspended, this asks for that and
    /// returns true, and the step waits for ``release(_:)``.
    mutating func holdsBack(
        _ reports: [StepReport], of id: DataflowID, _ dataflow: inout MainDataflow, _ pass: inout Pass
    ) -> Bool {
        var bytes: [RelationID: Int] = [:]
        for report in reports { bytes.merge(report.overgrown ?? [:], uniquingKeysWith: max) }
        guard !bytes.isEmpty else { return false }
        let fault: String? = reports.compactMap(\.faults?.values).joined().min()
        // A partial replay creates no relation, and runs only duplicates of running views. So the replay fails, and the
        // running views go on.
        if dataflow.backfills[id]?.ids.isEmpty == true {
            let error = CoordinationError(
                .tooLarge, fault ?? "the slice does not fit in memory beside the view; replay a smaller one")
            dataflow.backfills[id]?.abort(.failed(error))
            return false
        }
        let idle = pass.controlState.idle
        let catalog = pass.controlState.catalog
        var views: [RelationID: Int64] = [:]
        for view in bytes.keys where !idle.contains(view) { views[view] = catalog[view]?.sequence }
        guard let (view, most) = views.keys.sorted().map({ ($0, bytes[$0] ?? 0) }).max(by: { $0.1 < $1.1 }) else {
            return false
        }
        var reason = "it outgrew the share of --memory that views have on a node, with \(most >> 20) MB"
        if let limit: Int = catalog[view]?.memory, most > limit {
            let raise: String =
                catalog.isInOpenRelease(view)
                ? "WITH (memory = '…') in its statement raises it"
                : "ALTER MATERIALIZED VIEW \(catalog.name(of: view)) SET (memory = '…') raises it"
            reason = "it needed \(most) bytes on a node, and its own limit is \(limit); \(raise)"
        }
        reason = reports.compactMap { $0.faults?[view] }.min() ?? reason
        held[id] = reports
        let epoch: Epoch? = id == .main && dataflow.isLive ? dataflow.committed.epoch : nil
        pass.effects.append(.suspend(ControlRecord.Suspend(views: views, epoch: epoch, reason: reason), id))
        return true
    }

    /// The control log says that the views are suspended, or that they are gone. Returns the step that has waited.
    mutating func release(_ id: DataflowID) -> [StepReport] {
        guard let reports = held.removeValue(forKey: id) else {
            preconditionFailure("dataflow \(id.rawValue) waits for no suspension")
        }
        return reports
    }
}
