internal import Dataflow

/// When a user replaces a view, the new view needs time to compute its rows, and queries must find rows under the name
/// all along. This type tracks each such change, which creates relations and also drops or renames others
/// (``NameSwitch``), and delays its drops for ``GraphChanges``.
///
/// The dropped relations keep running while the new ones are built, and queries read them. One notice to all nodes says
/// that the names have switched, and only then are the dropped relations removed. When a release (a deployed change of
/// the SQL) is switched to or rolled back, names, sinks and subscribers go to other versions in the same step of the
/// pipeline (epoch).
struct Switches: Sendable {
    private var changes: [Int64: Activation] = [:]
    /// The versions of the switches that an epoch's plan has announced to the workers.
    private var told: Set<Int64> = []

    var versions: Set<Int64> { Set(changes.keys) }
    var isUnderway: Bool { !changes.isEmpty }
    var hasReleases: Bool { changes.keys.contains(where: isRelease) }
    /// The operators that are removed when the switches end.
    var removed: [GraphNode] { changes.values.flatMap(\.removed) }

    func isRelease(_ version: Int64) -> Bool { changes[version]?.versions != nil }

    /// Whether names can switch only once one of these relations has its rows.
    func awaits(anyOf ids: Set<RelationID>) -> Bool {
        changes.values.contains { !ids.isDisjoint(with: $0.ids + ($0.versions.map { Array($0.values) } ?? [])) }
    }

    mutating func accept(_ change: Activation, _ queue: inout ChangeQueue) {
        if change.replaced == nil {
            dropReplaced(reading: change.removed, &queue)
        } else {
            changes[change.version] = change
        }
    }

    /// Returns the relations that releases are replacing, for the next step's plan, and notes that the workers were
    /// told. See ``StepPlan/superseded``.
    mutating func takeSuperseded() -> Set<RelationID>? {
        told = versions
        let ids = Set(changes.values.compactMap(\.versions).flatMap(\.keys))
        return ids.isEmpty ? nil : ids
    }

    /// Ends a switch whose new relations have their rows, or never will.
    mutating func end(_ version: Int64, _ queue: inout ChangeQueue) {
        dropReplaced(of: version, &queue)
        changes[version] = nil
    }

    /// Ends the releases whose relations are all ready. Returns whether one needs another epoch to tell the workers.
    mutating func endReleases(_ queue: inout ChangeQueue, isReady: (RelationID) -> Bool) -> Bool {
        for (version, change) in changes.sorted(by: { $0.key < $1.key }) where told.contains(version) {
            if let versions = change.versions, (change.ids + versions.values).allSatisfy(isReady) {
                end(version, &queue)
            }
        }
        return versions.subtracting(told).contains(where: isRelease)
    }

    /// Queues the removal of the relations that a change has dropped.
    private mutating func dropReplaced(of version: Int64, _ queue: inout ChangeQueue) {
        guard var drop: Activation = changes[version], let ids = drop.replaced, !ids.isEmpty else { return }
        changes[version]?.replaced = []
        drop.version = queue.newVersion()
        drop.change = .drop(ids)
        queue.waiting.insert(drop, at: 0)
        dropReplaced(reading: drop.removed, &queue)
    }

    /// These operators are about to go. Replaced relations that read them go first.
    private mutating func dropReplaced(reading nodes: [GraphNode], _ queue: inout ChangeQueue) {
        let gone = Set(nodes.map(\.id))
        for (version, change) in changes.sorted(by: { $0.key < $1.key })
        where change.removed.contains(where: { !gone.isDisjoint(with: $0.inputs) }) {
            dropReplaced(of: version, &queue)
        }
    }

    /// The `running` operators of replaced views that would lose an input with those that are `gone`.
    func replaced(behind gone: Set<OperatorID>, among running: Set<OperatorID>) -> [GraphNode] {
        var gone: Set<OperatorID> = gone
        return removed.sorted { $0.id < $1.id }.filter { node in
            guard running.contains(node.id), !gone.isDisjoint(with: node.inputs) else { return false }
            gone.insert(node.id)
            return true
        }
    }
}
