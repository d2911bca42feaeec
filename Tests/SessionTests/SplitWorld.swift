import Actors
import Dataflow

/// Users change a source's number of tasks, reset it, and create its table again. Tasks crash between any two steps, and
/// those of nodes that are behind try again and again. Each record must be appended once, and in the end all tasks must read.
struct SplitWorld: World {
    enum Mutant: CaseIterable { case moveTwice, stalePlan, noRevoke, noFence, noJoin, noReset, noDrop, noPlan }

    private struct Attempt {
        enum Phase { case looking, opening, deciding, working }

        let index: Int
        let group: SourceGroup
        let version: Int64
        var phase = Phase.looking
        var writer = 0
        var plan: SplitMove.Plan?
        var steps: [SplitMove.Step] = []
        /// By split.
        var position: [Int]?
    }

    static let seeds: Range<UInt64> = 0..<200
    private static let start = [Int](repeating: 0, count: 4)
    var random: UInt64
    private(set) var seen: Set<String> = []
    private let mutant: Mutant?
    private var group: SourceGroup
    private var version: Int64 = 0
    private var tasks: [Attempt] = []
    /// The log: the plan, each task's newest writer, the position, and the tasks' copies of it.
    private var plan: SplitMove.Plan?
    private var writers: [Int: Int] = [:]
    private var whole = Self.start
    private var copies: [Int: [Int]] = [:]
    /// The model: each split's next record, the newest order to reset that was obeyed, and the tables that were cleaned up.
    private var next = Self.start
    private var resetAt: Int64 = -1
    private var dropped: Set<Int64> = []

    init(seed: UInt64, mutant: Mutant?) {
        random = seed
        self.mutant = mutant
        let table = TableSchema(name: "t", topic: "t", columns: [], format: .csv, connector: "file")
        let member = SourceGroup.Member(
            schema: table, partitionCount: 4, createdVersion: 0, createdTime: 0, orders: SinkOrders())
        group = SourceGroup(id: "t", members: [member], taskCount: 1)
    }

    mutating func run() throws {
        for _ in 0..<6 {
            change()
            for _ in 0..<below(200) {
                let place = below(tasks.count)
                guard below(20) == 0 else {
                    try advance(place)
                    continue
                }
                if tasks[place].version < version { tasks.remove(at: place) } else { tasks[place].phase = .looking }
            }
        }
        tasks.removeAll { $0.version < version }
        for _ in 0..<30 { for place in tasks.indices { try advance(place) } }
        guard tasks.allSatisfy({ $0.phase == .working && $0.position != nil }) else {
            throw Fault(text: "a task never reads")
        }
        guard resetAt == group.members[0].orders?.resetAt ?? -1 else { throw Fault(text: "a reset is lost") }
    }

    private mutating func change() {
        switch below(6) {
        case 0: group.members[0].orders?.resetAt = version
        case 1: group.members[0].createdVersion = version + 1
        default: group.taskCount = 1 + below(4)
        }
        version += 1
        tasks += (0..<group.taskCount).map { Attempt(index: $0, group: group, version: version) }
    }

    private mutating func advance(_ place: Int) throws {
        var task = tasks[place]
        defer { tasks[place] = task }
        switch task.phase {
        case .looking, .deciding:
            if task.phase == .looking || mutant != .stalePlan { task.plan = plan }
            let decision = SplitMove.decide(task: task.index, of: task.group, at: task.version, stored: task.plan)
            guard case .read(let steps) = decision else {
                seen.insert(decision == .wait ? "wait" : "giveUp")
                return task.phase = .looking
            }
            task.steps = mutant == .moveTwice ? steps + steps : steps
            task.position = nil
            task.phase = task.phase == .looking ? .opening : .working
        case .opening:
            writers[task.index, default: 0] += 1
            task.writer = writers[task.index] ?? 0
            task.phase = .deciding
        case .working:
            // Even a task that is fenced can fence others.
            if case .fence(let others)? = task.steps.first, mutant != .noFence {
                for other in others { writers[other, default: 0] += 1 }
            }
            guard writers[task.index] == task.writer else { return task.phase = .looking }
            guard !task.steps.isEmpty else { return try read(&task) }
            let step = task.steps.removeFirst()
            try take(step, task)
        }
    }

    private mutating func take(_ step: SplitMove.Step, _ task: Attempt) throws {
        seen.insert(String("\(step)".prefix { $0 != "(" }))
        let former = task.plan?.group ?? task.group
        switch step {
        case .revoke where mutant != .noRevoke:
            plan = task.plan
            plan?.revokedAt = task.version
        case .join where mutant != .noJoin:
            whole = whole.indices.map { (copies[$0 % former.taskCount] ?? whole)[$0] }
            copies = [:]
        case .drop(let place) where mutant != .noDrop: dropped.insert(former.members[place].createdVersion)
        case .reset(let place) where mutant != .noReset:
            whole = Self.start
            next = Self.start
            resetAt = task.group.members[place].orders?.resetAt ?? -1
        case .writePlan where mutant != .noPlan:
            let table = former.members[0].createdVersion
            guard table == task.group.members[0].createdVersion || dropped.contains(table) else {
                throw Fault(text: "nobody cleans up after a dropped table")
            }
            plan = SplitMove.Plan(group: task.group, version: task.version, token: "")
        default: break
        }
    }

    private mutating func read(_ task: inout Attempt) throws {
        seen.insert("read")
        let count = task.group.taskCount
        var position = task.position ?? (count > 1 ? copies[task.index] : nil) ?? whole
        for split in position.indices where split % count == task.index {
            guard position[split] == next[split] else {
                throw Fault(text: "split \(split) goes on at record \(position[split]), not at \(next[split])")
            }
            position[split] += 1
            next[split] += 1
        }
        task.position = position
        if count > 1 { copies[task.index] = position } else { whole = position }
    }
}
