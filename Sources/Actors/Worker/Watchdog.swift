internal import Dataflow
internal import Glibc
internal import Log
internal import Synchronization

// Records which view was at work when the process was about to be killed, for lack of memory or for hanging. After a
// restart, a view that keeps killing the node can then be suspended.

/// The part of a dataflow's running step that the ``Watchdog`` and the crash handler may read, from any thread.
final class WatchedDataflow: Sendable {
    fileprivate struct Step {
        let plan: StepPlan
        let from: Frontier
        /// For each set of relations that was at work: its milliseconds, and by how many bytes the process grew
        /// meanwhile.
        var costs: [Set<RelationID>: (time: Int, bytes: Int)] = [:]
    }

    fileprivate struct Known { weak var dataflow: WatchedDataflow? }

    fileprivate static let all = Mutex<[Known]>([])
    fileprivate let activity: WorkerActivity
    fileprivate let readers: OperatorReaders
    fileprivate let step = Mutex<Step?>(nil)
    private let working = Atomic<Bool>(false)

    /// The generation, or nil if the node is the only member.
    private let generation: Generation?

    init(_ activity: WorkerActivity, _ readers: OperatorReaders, _ placement: Placement) {
        generation = placement.members.count > 1 ? placement.generation : nil
        self.activity = activity
        self.readers = readers
        Self.all.withLock { $0 = $0.filter { $0.dataflow != nil } + [Known(dataflow: self)] }
    }

    /// Whether this dataflow is the one that its worker's thread is running now.
    var isAtWork: Bool {
        get { working.load(ordering: .relaxed) }
        set { working.store(newValue, ordering: .relaxed) }
    }

    func begin(_ plan: StepPlan, from: Frontier) { step.withLock { $0 = Step(plan: plan, from: from) } }
    func end() { step.withLock { $0 = nil } }

    /// Makes a crash record that blames `relations` for the running step. Returns nil between two steps.
    func crash(in relations: Set<RelationID>, kill: String? = nil) -> CrashRecord? {
        guard let step: Step = step.withLock({ $0 }) else { return nil }
        var crash = CrashRecord(
            relations: relations.sorted(), epoch: step.plan.epoch, from: step.from,
            to: step.from.merging(Frontier(step.plan.bounds.mapValues(\.end))), time: WallClock.microseconds)
        crash.kill = kill
        if kill != nil { crash.generation = generation }
        return crash
    }
}

/// Finds out which view is to blame when the process is killed.
///
/// A kill runs no signal handler. So the watchdog samples the workers from its own thread, and writes a ``CrashRecord``
/// in advance when a step takes the last memory or does not end. It removes the record when the danger has passed.
/// Ordinary work gets no record, so that two power cuts suspend no view.
package struct Watchdog {
    private var bytesLeft: Int = ProcessMemory.bytesLeft
    private var relievesAt: Int64 = 0
    /// The record that the watchdog has last written to the ``CrashFile``.
    private static let noted = Mutex<CrashRecord?>(nil)
    /// A view is suspect after this many milliseconds in one step. Steps are sized to take two seconds at most.
    private static let timeMax: Int = 10_000

    /// Runs the watchdog on the calling thread until the process ends.
    package static func run() -> Never {
        var watchdog = Watchdog()
        while true {
            // A process can allocate a few megabytes in a millisecond, so the pause shrinks with the free memory.
            let pause: Int = min(max(watchdog.bytesLeft >> 22, 10), ProcessMemory.isShort ? 100 : 500)
            poll(nil, 0, Int32(pause))
            watchdog.look(after: pause)
            watchdog.relieve()
        }
    }

    /// Removes the watchdog's record, because the process is shutting down on request.
    package static func end() { noted.withLock { if $0 != nil { CrashFile.write(nil, isLast: true) } } }

    private mutating func relieve() {
        let began: Int64 = MonotonicClock.nanoseconds
        guard began >= relievesAt else { return }
        ProcessMemory.relieve()
        relievesAt = began + max(10 * (MonotonicClock.nanoseconds - began), 50_000_000)
    }

    private mutating func look(after pause: Int) {
        let growth: Int = exchange(&bytesLeft, with: ProcessMemory.bytesLeft) - bytesLeft
        var suspects: [(dataflow: WatchedDataflow, relations: Set<RelationID>, time: Int, bytes: Int)] = []
        for dataflow in WatchedDataflow.all.withLock({ $0.compactMap(\.dataflow) }) {
            let relations: Set<RelationID> =
                dataflow.isAtWork ? dataflow.activity.relations(among: dataflow.readers) : []
            dataflow.step.withLock { step in
                // Dataflows with negative ids work for queries, which a restart does not repeat.
                guard step?.plan.dataflow ?? .main >= .main else { return }
                if !relations.isEmpty {
                    step?.costs[relations, default: (0, 0)].time += pause
                    step?.costs[relations]?.bytes += growth
                }
                for (relations, cost) in step?.costs ?? [:] {
                    suspects.append((dataflow, relations, cost.time, cost.bytes))
                }
            }
        }
        var crash: CrashRecord?
        if bytesLeft < ProcessMemory.machineBytes / 5, let most = suspects.max(by: { $0.bytes < $1.bytes }),
            most.bytes > ProcessMemory.machineBytes / 50
        {
            crash = most.dataflow.crash(
                in: most.relations,
                kill: "it took the last of \((ProcessMemory.machineBytes + 1024) >> 20) MB of memory")
        } else if let most = suspects.max(by: { $0.time < $1.time }), most.time >= Self.timeMax {
            crash = most.dataflow.crash(
                in: most.relations, kill: "it had worked on one step for more than \(Self.timeMax / 1000) seconds")
        }
        Self.noted.withLock { noted in
            guard (crash?.relations, crash?.from, crash?.kill) != (noted?.relations, noted?.from, noted?.kill) else {
                return
            }
            noted = crash
            CrashFile.write(crash)
        }
    }
}
