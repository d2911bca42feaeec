internal import Actors
internal import Cluster
internal import Coordination
internal import Dataflow
internal import Log

/// A process as the driver of a generation: the real ``EpochDriver``, and what has been asked for it without an answer.
final class Drive {
    private var driver: EpochDriver
    let own: NodeID
    /// All that take part.
    let nodes: [NodeID]
    /// The number of its writer of the epochs' topic.
    var writer: Int64 = 0
    /// It waits for input, or for a change of the graph.
    var isLooking = false
    var wakesAt: Instant?
    /// An epoch's record that is not known to be durable.
    var record: EpochRecord?
    /// The next epoch's record, which waits in the log for its input.
    var offer: EpochRecord?
    /// Calls without an answer, by number.
    var calls: [Int: DriverCall] = [:]
    /// By dataflow, its last command's number and who has not carried it out.
    var pending: [DataflowID: (order: Int, nodes: Set<NodeID>)] = [:]
    private let mutant: Mutant?
    var saving: Saving?
    /// By dataflow: what it is to read once it is installed, its own views, and the one that its step gives up.
    var restores: [DataflowID: SnapshotSource] = [:]
    var views: [DataflowID: Set<RelationID>] = [:]
    var troubles: [DataflowID: Trouble] = [:]
    var shards = SinkShards()
    /// By sink: the logs that no task has taken yet, and the tasks.
    var logs: [Int64: (writer: Int64, last: SinkRecord?)] = [:]
    var sinks: [Int64: SinkRun] = [:]
    /// By sink: what its last task has seen arrive.
    var arrived: [Int64: Epoch] = [:]
    /// The version of the released views that its last notice has shown.
    var shown: (epoch: Epoch, view: RelationID)?

    /// Microseconds: an append without an answer is made again.
    static let appendTimeout: Int64 = 1_500_000
    /// Microseconds: a connection that is cut is given up after this.
    static let callTimeout: Int64 = 3_000_000

    init(generation: Generation, own: NodeID, nodes: [NodeID], mutant: Mutant?) {
        let limits = EpochClock.Limits(recordsMax: 100_000, bytesMax: 1 << 40, tick: 20_000)
        var settings = EpochDriver.Settings(limits: limits)
        settings.snapshotInterval = 4_000_000
        driver = EpochDriver(generation: generation, settings: settings)
        self.own = own
        self.nodes = nodes
        self.mutant = mutant
    }

    var generation: Generation { driver.generation }
    var committed: EpochDriver.Committed { driver.committed }
    var isReady: Bool { driver.isCaughtUp }
    var progress: EpochProgress { driver.progress }

    func makeOffer(after last: EpochRecord?, _ controlState: ControlState) {
        offer = last.flatMap { driver.record(after: $0, controlState) }
    }

    func handle(_ event: EpochDriver.Event, controlState: ControlState, now: Instant) -> [EpochDriver.Effect] {
        switch (mutant, event) {
        case (.ignoreLostMember, .failed(let dataflow, let error)) where error.code == .superseded:
            return driver.handle(.done(dataflow, []), controlState: controlState, now: now)
        case (.commitBeforeDurable, .done(.main, _)) where record != nil:
            record = nil
            let effects = driver.handle(event, controlState: controlState, now: now)
            return effects + driver.handle(.recorded, controlState: controlState, now: now)
        case (.activateEarly, .done(.main, _)) where isReady && record == nil:
            let effects = driver.handle(event, controlState: controlState, now: now)
            var notice = driver.notice(controlState)
            notice.activeSince = notice.activeSince.mapValues { min($0, notice.epoch) }
            return [.publish(notice)] + effects
        default: return driver.handle(event, controlState: controlState, now: now)
        }
    }
}

/// One call of a driver to a node of its generation.
struct DriverCall {
    enum Command {
        case begin
        case work(EpochDriver.Command, DataflowID, order: Int)
        case notice(CommitNotice)
        case write(epoch: Epoch, run: String)

        var needsSnapshots: Bool {
            switch self {
            case .write: true
            case .work(.restore(let source), _, _): source.isInMemory != true
            default: false
            }
        }
    }

    var number: Int
    var command: Command
    var generation: Generation
    var from: Int
    var boot: Int
    var sender: NodeID
    var node: NodeID
}

/// What happens at a driver besides the answers to its calls.
enum DriveStep {
    case event(EpochDriver.Event)
    case begin(NodeID)
    case open
    case look
    case endWait(Instant)
    case recorded(EpochRecord)
    case fenced
    /// The manifest of this epoch's snapshot was appended a while ago.
    case saved(Epoch)
    /// The epoch's record was appended, and nobody has said what came of it.
    case append(EpochRecord)
    case suspend(ControlRecord.Suspend, DataflowID)
    case openSink(SinkDefinition)
    /// The next step of a sink's task.
    case sink(Int64)
    /// Its process is killed in the middle of a release.
    case crash
    case crashInMove(Int, RareState)
    case noteMove(ClusterRecord.Moved, Handover?)
}

/// What a node's workers have done in a generation.
struct Workers {
    /// Of the main dataflow's last step.
    private(set) var epoch: Epoch = -1
    private(set) var frontier: Int64 = 0
    /// From which epoch on a view has its rows: `.max` until a step was run with its operators. Views that are gone stay here, since a
    /// notice may be late.
    private(set) var views: [RelationID: Epoch] = [:]
    /// The views of each other dataflow, with their first records.
    private var built: [DataflowID: [RelationID: Int64]] = [:]
    /// For each view, the first record that its rows are made of.
    private(set) var from: [RelationID: Int64] = [:]
    /// Where each dataflow reads on.
    private var positions: [DataflowID: Int64] = [:]
    /// What the last step with a snapshot has put out.
    private(set) var saved: (epoch: Epoch, state: SavedState)?
    private(set) var transfers: [(epoch: Epoch, owners: KeyOwners)] = []
    private(set) var hasPaused = false

    func state(of dataflow: DataflowID) -> SavedState {
        SavedState(frontier: positions[dataflow] ?? 0, from: built[dataflow] ?? [:])
    }

    /// Returns what is wrong with it, if anything is. Records below `trimmed` are gone.
    mutating func carryOut(
        _ command: EpochDriver.Command, _ dataflow: DataflowID, trimmed: Int64, disk: [String: SavedState],
        kept: SavedState?
    ) -> String? {
        if hasPaused { return "it works after its pause" }
        switch command {
        case .install(let setup, let isNew):
            let start = setup.sources.flatMap(\.tables).map { $0.start[0] ?? 0 }.min() ?? 0
            var firsts: [RelationID: Int64] = [:]
            for node in setup.nodes {
                guard case .view(let view) = node.kind, setup.copies?.views.contains(view.id) != true else { continue }
                firsts[view.id] = node.inputs == [OperatorID(1)] && isNew ? start : 0
            }
            if isNew { positions[dataflow] = start }
            if dataflow == .main { add(firsts) } else { built[dataflow] = firsts }
        case .restore(let source):
            guard let state = kept ?? source.files.first?.first.flatMap({ disk[$0] }),
                source.files.joined().allSatisfy({ disk[$0] != nil })
            else { return "the snapshot of epoch \(source.epoch) is gone" }
            let position = positions[dataflow] ?? 0
            guard position == state.frontier else {
                return "it reads on at \(position) after a snapshot that ends at \(state.frontier)"
            }
            guard dataflow == .main else {
                for (name, first) in state.from where built[dataflow]?[name] != nil { built[dataflow]?[name] = first }
                return nil
            }
            (epoch, frontier) = (source.epoch, state.frontier)
            for (name, first) in state.from where views[name] != nil { (views[name], from[name]) = (epoch, first) }
        case .adopt(_, _, let other):
            add(built.removeValue(forKey: other) ?? [:])
        case .close(let other), .joinSlice(_, let other): built[other] = nil
        case .run(let plan):
            let position = positions[dataflow] ?? 0
            let end = max(position, plan.bounds[World.input]?.end ?? 0)
            guard end == position || position >= trimmed else {
                return "it reads record \(position), which was deleted"
            }
            positions[dataflow] = end
            guard dataflow == .main else { return nil }
            epoch = plan.epoch
            frontier = plan.bounds[World.input]?.end ?? (plan.isBrief == true ? frontier : 0)
            for (name, first) in views where first == .max { views[name] = epoch }
            if plan.move != nil, !built.isEmpty || plan.snapshot != nil {
                return "vnodes move beside a backfill or a snapshot"
            }
            if let split = transfers.last?.owners.split {
                guard built.isEmpty, plan.snapshot == nil else { return "a backfill or a snapshot meets a split vnode" }
                switch plan.move?.action {
                case nil: break
                case .transfer(let next, _) where next.split == nil && next.vnodes[split.vnode] == split.taker: break
                case .transfer(let next, _)
                where next.split?.moved.contains(split.end) == true && next.split?.taker == split.taker: break
                default: return "vnode \(split.vnode) is left half moved"
                }
            }
            if case .transfer(let owners, _) = plan.move?.action { transfers.append((epoch, owners)) }
            hasPaused = plan.move?.pauses == true
            if plan.snapshot != nil || hasPaused { saved = (epoch, SavedState(frontier: end, from: from)) }
        case .remove: break
        }
        return nil
    }

    /// A view that is built again has had rows before, and a notice of that time may be late.
    private mutating func add(_ firsts: [RelationID: Int64]) {
        for (name, first) in firsts { (views[name], from[name]) = (views[name] ?? .max, first) }
    }
}
