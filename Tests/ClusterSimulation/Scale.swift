internal import Cluster
internal import Coordination
internal import Dataflow
internal import Log

/// What an epoch, a join and a failure cost in a calm cluster of one size.
package struct Scale: Sendable {
    package let nodes: Int
    package let epoch: Bill
    /// From the start of a node, or the kill of one, until all nodes serve an epoch of the next generation.
    package let join: Bill
    package let failure: Bill
    /// Microseconds that the failure took.
    package let failureTime: Int64

    package static let workers: Int = 16

    package init(nodes: Int) throws(Violation) {
        self.nodes = nodes
        var plan = Plan(seed: 1)
        plan.nodes = nodes
        plan.faults = []
        plan.remnants = [:]
        plan.cutPair = nil
        plan.isCalm = false
        (plan.lossPerMille, plan.doublePerMille, plan.skew) = (0, 0, 0)
        (plan.delayMost, plan.logDelayMost) = (1_000, 8_000)
        plan.workers = Self.workers
        plan.vnodes = VNode.countMax
        var world = World(plan)
        let last: Int = nodes - 1
        // Only what is asked for here happens.
        var kept: [(time: Int64, event: SimulationEvent)] = []
        while let next = world.queue.pop() { if case .append = next.event { kept.append(next) } }
        for (time, event) in kept { world.queue.push(event, at: time) }
        for machine in world.machines { machine.isOld = false }
        for index in 0..<last { world.queue.push(.boot(index), at: 1_000 + Int64(index)) }
        try world.settle(nodes: last)
        // A new generation begins from a snapshot.
        while world.folded.snapshots.isEmpty {
            try world.push()
            try world.pass(2_000_000)
        }
        join = try world.billing { (world) throws(Violation) in
            world.boot(last)
            try world.settle(nodes: nodes)
        }
        try world.pass(1_000_000)
        // The cheapest of two, because one may write a snapshot.
        let first: Bill = try world.billing { (world) throws(Violation) in try world.push() }
        let second: Bill = try world.billing { (world) throws(Violation) in try world.push() }
        epoch = first.calls.bytes < second.calls.bytes ? first : second
        let began: Int64 = world.now
        failure = try world.billing { (world) throws(Violation) in
            world.kill(world.machines[last].drive == nil ? last : 0)
            try world.settle(nodes: last)
        }
        failureTime = world.now - began
    }
}

extension Violation: Error {}

extension World {
    fileprivate mutating func billing(_ body: (inout World) throws(Violation) -> Void) throws(Violation) -> Bill {
        bill = Bill(workers: Scale.workers)
        try body(&self)
        guard let made: Bill = bill.take() else { preconditionFailure("the bill is gone") }
        return made
    }

    fileprivate mutating func pass(_ time: Int64) throws(Violation) {
        let end: Int64 = now + time
        try run(until: "the time has passed") { $0.now >= end }
    }

    /// Runs until so many nodes share the work, and all of them serve a new epoch.
    fileprivate mutating func settle(nodes: Int) throws(Violation) {
        try run(until: "\(nodes) nodes work") { world in
            world.machines.contains { $0.drive?.nodes.count == nodes && $0.drive?.isReady == true }
        }
        try push()
    }

    fileprivate mutating func push() throws(Violation) {
        let before: Epoch = ledger.last?.epoch ?? 0
        inputs += 1
        for index in machines.indices where machines[index].drive?.isLooking == true { look(index) }
        try run(until: "all nodes serve the push") { world in
            world.machines.allSatisfy { !$0.isUp || $0.served > before }
        }
    }

    private mutating func run(until what: String, _ isDone: (World) -> Bool) throws(Violation) {
        let end: Int64 = now + 60_000_000
        var checked: Int64 = 0
        while violation == nil, let (time, event) = queue.pop() {
            now = time
            step(event)
            guard now - checked >= 1_000 else { continue }
            checked = now
            if isDone(self) { break }
            if now > end { fail("scale", "it takes more than a minute until \(what)") }
        }
        if let violation { throw violation }
    }
}
