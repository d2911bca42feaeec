internal import Actors
internal import Cluster
internal import Dataflow
internal import Log

/// The workers' running graph of operators (the main dataflow) can change only between two steps of the pipeline
/// (epochs), and a new view may have to wait for its inputs. So each `CREATE` and `DROP` waits in this queue, which
/// also remembers what has gone wrong with earlier changes.
///
/// ``GraphChanges`` adds each accepted change, and works through the queue between epochs. The queue splits a change
/// into parts where relations must be built separately. It also takes requests to compute existing relations again from
/// past records (backfills), at once or after a pause.
struct ChangeQueue: Sendable {
    /// The waiting changes, in the order in which they are tried.
    var waiting: [Activation] = []
    /// Relations that could not be built, and why.
    var failed: [RelationID: String] = [:]
    /// By relation, the snapshots that its backfill could not begin with, until it is built.
    var badSnapshots: [RelationID: [(epoch: Epoch, reason: String)]] = [:]
    /// Views that are backfilled after a pause, with the numbers of their creation.
    private var paused: [(views: [RelationID: Int64], end: Instant)] = []
    /// The last version given to a change that no control record asks for. These versions are negative, so they differ
    /// from those of records.
    private var lastVersion: Int64 = -1

    /// The relations that waiting changes name.
    var ids: Set<RelationID> { Set(waiting.flatMap(\.ids)) }

    /// Relations that the main dataflow does not have yet.
    func coming(_ dataflow: MainDataflow) -> Set<RelationID> {
        Set(
            dataflow.backfills.values.flatMap(\.ids) + paused.flatMap(\.views.keys)
                + waiting.filter { !$0.isDrop }.flatMap(\.ids))
    }

    mutating func newVersion() -> Int64 {
        lastVersion -= 1
        return lastVersion
    }

    /// Backfills existing relations that have no operators. The relations in `others` have none either.
    mutating func backfill(_ ids: Set<RelationID>, beside others: Set<RelationID>, _ controlState: ControlState) {
        guard !ids.isEmpty else { return }
        waiting.append(Activation(backfilling: ids, beside: others, version: newVersion(), controlState))
    }

    /// Up to this many relations get a backfill each. More are cut into ``groupCount`` groups, because planning one
    /// backfill visits all relations.
    private static let singlesMax: Int = 100
    private static let groupCount: Int = 16

    /// Queues a separate backfill for each relation, so that a slow one holds up none of the others.
    ///
    /// - Parameter together: relations that share a checkpoint.
    mutating func backfillEach(
        of ids: Set<RelationID>, beside others: Set<RelationID>, together: [Set<RelationID>] = [],
        _ controlState: ControlState
    ) {
        let size: Int = ids.count > Self.singlesMax ? ids.count / Self.groupCount + 1 : 1
        let hasCutTables: Bool = size > 1 && controlState.hasCutTables
        var groups: [Set<RelationID>] = []
        var isOpen: Bool = false
        for relation in controlState.catalog.ordered where ids.contains(relation.id) {
            if let group = together.first(where: { $0.contains(relation.id) && $0.isSubset(of: ids) }) {
                if !groups.contains(group) { groups.append(group) }
                isOpen = false
                continue
            }
            // Relations can share a backfill if one change could have created them.
            let isPlain: Bool =
                relation.kind != .sink && relation.inheritance == nil && relation.sharesState != true
                && !(hasCutTables && controlState.readsCutTable(relation.id))
            if !isOpen || !isPlain { groups.append([]) }
            groups[groups.count - 1].insert(relation.id)
            isOpen = isPlain && groups[groups.count - 1].count < size
        }
        var absent: Set<RelationID> = others.union(ids).union(controlState.idle)
        for group in groups {
            absent.subtract(group)
            backfill(group, beside: absent, controlState)
        }
    }

    mutating func pause(_ ids: Set<RelationID>, until end: Instant, _ controlState: ControlState) {
        var views: [RelationID: Int64] = [:]
        for id in ids { views[id] = controlState.catalog[id]?.sequence }
        paused.append((views, end))
    }

    /// Queues the backfills of views whose pause is over. Returns when the next pause ends.
    mutating func endPauses(_ pass: Pass) -> Instant? {
        for (views, end) in paused where end <= pass.now {
            // Another view may have the name by now.
            let ids = Set(views.filter { pass.controlState.catalog[$0.key]?.sequence == $0.value }.keys)
            backfillEach(of: ids, beside: pass.controlState.dependents(of: ids), pass.controlState)
        }
        paused.removeAll { $0.end <= pass.now }
        return paused.map(\.end).min()
    }

    /// Cancels the pauses of relations that were dropped or suspended.
    mutating func forgetPauses(of ids: Set<RelationID>) {
        for index in paused.indices { paused[index].views = paused[index].views.filter { !ids.contains($0.key) } }
        paused.removeAll(where: \.views.isEmpty)
    }

    /// Adds an accepted change. Some of its relations need changes of their own.
    mutating func add(_ whole: Activation) {
        let change: Activation = addSuccessors(of: whole)
        // A sink that continues where another version has stopped is not built as a new sink.
        for part in separate(change.ids.filter { change.catalog[$0]?.history != nil }, from: change) {
            // A view that takes the state of its former version needs a dataflow of its own, after its tables are
            // there.
            let others: [RelationID] = part.ids.filter { part.catalog[$0]?.schema == nil }
            waiting += others.contains { part.catalog[$0]?.inheritance != nil } ? separate(others, from: part) : [part]
        }
    }

    /// The most views that share one dataflow, because planning it compares each view with all others.
    private static let equivalentsMax: Int = 200

    /// Groups neighbouring relations that take all state of their former versions. A group borrows that state together,
    /// or else reads the snapshot in one dataflow.
    private static func groups(of ids: [RelationID], _ catalog: CatalogState) -> [[RelationID]] {
        var groups: [[RelationID]] = []
        var isOpen: Bool = false
        for id in ids {
            let joins: Bool = catalog[id]?.canBorrow == true
            if !isOpen || !joins { groups.append([]) }
            groups[groups.count - 1].append(id)
            isOpen = joins && groups[groups.count - 1].count < equivalentsMax
        }
        return groups
    }

    /// Splits the relations `apart` off into changes of their own. The first part keeps the change's version.
    private mutating func separate(_ apart: [RelationID], from change: Activation) -> [Activation] {
        guard case .deploy(let ids, let nodes) = change.change, !apart.isEmpty else { return [change] }
        var kinds: [Activation.Change] = Self.groups(of: apart, change.catalog).map { group in
            .build(group, nodes.filter { group.contains($0.owner) })
        }
        let moved = Set(apart)
        if apart.count < ids.count {
            kinds.insert(.deploy(ids.filter { !moved.contains($0) }, nodes.filter { !moved.contains($0.owner) }), at: 0)
        }
        return kinds.enumerated().map { place, kind in
            var part: Activation = change
            part.change = kind
            if place > 0 { part.version = newVersion() }
            return part
        }
    }
}
