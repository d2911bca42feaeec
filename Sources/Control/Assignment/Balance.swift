internal import Dataflow
package import Cluster

/// Spreads a cluster's work by its measured load.
///
/// All keys are hashed into *vnodes*, each of which belongs to one worker thread. Equal numbers of vnodes can still be
/// an uneven load, because some keys are hot and some nodes are smaller. This type models how full each node's memory
/// and how busy each worker would be under an assignment of vnodes, and ``improve()`` finds a better assignment with
/// few moves. ``AssignmentPlanner`` plans with it, and ``LoadWatch`` asks it whether moving would pay.
///
/// The cost of an assignment is the sum of the fourth powers of the used shares of memory and time. So the scarcer of
/// the two decides.
package struct Balance: Sendable {
    private struct Node {
        let id: NodeID
        let room: Double
        let hasDisk: Bool
        var bytes: Double
        var vnodes: Int = 0
    }

    private struct Worker {
        let node: Int
        /// The share of the worker's time that one more row a minute takes.
        let rowCost: Double
        var busy: Double
        var vnodes: [Int] = []
    }

    private var nodes: [Node] = []
    private var workers: [Worker] = []
    private let bytes: [Double]
    private let rows: [Double]
    private var totalRoom: Double = 0
    /// Scales the state's bytes down when they exceed the memory, as state on disk does, so that they do not hide how
    /// busy the workers are.
    private var memoryScale: Double = 1

    /// Even without a load, all vnodes together count as these shares of the memory and the time, because load may come
    /// later.
    private static let leastFullness: Double = 0.01
    private static let leastWork: Double = 0.02
    /// A vnode moves only if its cost on the new worker is below this fraction of its present cost, so that it does not
    /// move back and forth.
    private static let worthwhile: Double = 0.9
    /// A node without a disk takes no vnode beyond this share of its memory, unless the giver is fuller.
    private static let fullnessMax: Double = 0.5

    /// Builds the model for these workers under a measured load.
    /// - Parameter owners: for each vnode, the index of its worker. Vnodes without an owner go where they cost least.
    package init(_ ids: [WorkerID], owners: [Int?], _ load: ClusterLoad) {
        bytes = load.bytes.map { Double($0) }
        rows = load.rows.map { Double($0) }
        let rowsOf: [NodeID: Double] = load.rowsByNode
        let measuredCost: Double? = load.usualCost
        let usualCost: Double = measuredCost ?? 0
        let usualRoom: Int = load.nodes.values.map(\.room).sorted().dropFirst(load.nodes.count / 2).first ?? 1
        for (id, own) in Dictionary(grouping: ids, by: \.node).sorted(by: { $0.key < $1.key }) {
            let measured: NodeLoad? = load.nodes[id]
            let rows: Double = rowsOf[id] ?? 0
            let busy: Double = measuredCost == nil ? 0 : measured?.busy ?? 0
            let cost: Double = rows > 0 ? min(busy / rows, 64 * usualCost) : usualCost
            workers += own.map { _ in
                Worker(node: nodes.count, rowCost: cost, busy: max(busy - cost * rows, 0) / Double(own.count))
            }
            nodes.append(
                Node(
                    id: id, room: Double(max(measured?.room ?? usualRoom, 1)), hasDisk: measured?.hasDisk ?? false,
                    bytes: Double(measured?.vnodes?.fixedBytes ?? 0)))
        }
        totalRoom = nodes.reduce(0) { $0 + $1.room }
        memoryScale = min(1, Self.fullnessMax * totalRoom / max(bytes.reduce(0, +), 1))
        for case (let vnode, let owner?) in owners.enumerated() { add(vnode, to: owner) }
        for vnode in owners.indices.filter({ owners[$0] == nil }).sorted(by: {
            (bytes[$1], rows[$1], $0) < (bytes[$0], rows[$0], $1)
        }) {
            let target = cheapest(for: vnode) { hasRoom(for: vnode, on: $0) } ?? cheapest(for: vnode) { _ in true }
            add(vnode, to: target?.worker ?? 0)
        }
    }

    package init(_ assignment: Assignment, _ load: ClusterLoad) {
        self.init(assignment.workers, owners: assignment.owners, load)
    }

    package var owners: [Int] {
        var owners: [Int] = bytes.map { _ in 0 }
        for (place, worker) in workers.enumerated() { for vnode in worker.vnodes { owners[vnode] = place } }
        return owners
    }

    /// The fullest node, with the share of its memory that is used.
    package var fullest: (node: NodeID, share: Double) {
        nodes.map { ($0.id, fullness($0)) }.reduce((nodes[0].id, 0)) { $1.1 > $0.1 ? $1 : $0 }
    }
    package var busiest: (node: NodeID, share: Double) {
        workers.map { (nodes[$0.node].id, $0.busy) }.reduce((nodes[0].id, 0)) { $1.1 > $0.1 ? $1 : $0 }
    }

    /// Whether the load is so light that the measurements are mostly noise.
    var isLight: Bool { fullest.share < 0.05 && busiest.share < 0.2 }

    /// The bytes of a node's state, and the share of the time that its busiest worker is busy.
    package func load(of id: NodeID) -> (bytes: Int, busy: Double) {
        guard let place: Int = nodes.firstIndex(where: { $0.id == id }) else { return (0, 0) }
        let busy: [Double] = workers.filter { $0.node == place }.map { $0.busy - Double($0.vnodes.count) * leastTime }
        return (Int(nodes[place].bytes), max(busy.max() ?? 0, 0))
    }

    /// Moves vnodes away from the most loaded workers, for as long as that pays.
    package mutating func improve() {
        var open = Set(workers.indices)
        var pressures: [Double] = workers.map(pressure)
        for _ in 0..<bytes.count + workers.count {
            guard
                let giver: Int = open.max(by: {
                    (pressures[$0], workers[$0].busy, $1) < (pressures[$1], workers[$1].busy, $0)
                })
            else { return }
            guard let (vnode, taker) = bestMove(from: giver) else {
                open.remove(giver)
                continue
            }
            remove(vnode, from: giver)
            add(vnode, to: taker)
            open.insert(taker)
            pressures = workers.map(pressure)
        }
    }

    private mutating func bestMove(from giver: Int) -> (vnode: Int, taker: Int)? {
        let home: Node = nodes[workers[giver].node]
        // Without a vnode, nothing would show that a slow node has recovered.
        guard home.vnodes > 1 else { return nil }
        let isOverfull = !home.hasDisk && home.bytes > Self.fullnessMax * home.room
        var best: (vnode: Int, taker: Int, gain: Double)?
        for vnode in workers[giver].vnodes.sorted() {
            remove(vnode, from: giver)
            defer { add(vnode, to: giver) }
            let here: Double = cost(of: vnode, on: giver)
            let roomy = cheapest(for: vnode) { hasRoom(for: vnode, on: $0) }
            guard let there = roomy ?? (isOverfull ? cheapest(for: vnode) { _ in true } : nil),
                there.cost < Self.worthwhile * here || isOverfull && roomy != nil && bytes[vnode] > 0,
                here - there.cost >= best?.gain ?? -.infinity
            else { continue }
            best = (vnode, there.worker, here - there.cost)
        }
        return best.map { ($0.vnode, $0.taker) }
    }

    private var leastBytes: Double { Self.leastFullness * totalRoom / Double(bytes.count) }
    private var leastTime: Double { Self.leastWork * Double(workers.count) / Double(bytes.count) }

    private func fullness(_ node: Node) -> Double {
        (node.bytes * memoryScale + Double(node.vnodes) * leastBytes) / node.room
    }

    private func pressure(_ worker: Worker) -> Double { max(worker.busy, fullness(nodes[worker.node])) }

    private func time(of vnode: Int, on worker: Int) -> Double { rows[vnode] * workers[worker].rowCost + leastTime }

    private func hasRoom(for vnode: Int, on worker: Int) -> Bool {
        let node: Node = nodes[workers[worker].node]
        return node.hasDisk || node.bytes + bytes[vnode] <= Self.fullnessMax * node.room
    }

    /// What the vnode adds to the cost.
    private func cost(of vnode: Int, on worker: Int) -> Double {
        func rise(_ from: Double, by more: Double) -> Double {
            let to = from + more
            return to * to * to * to - from * from * from * from
        }
        let node: Node = nodes[workers[worker].node]
        return rise(fullness(node), by: (bytes[vnode] * memoryScale + leastBytes) / node.room) * node.room / totalRoom
            + rise(workers[worker].busy, by: time(of: vnode, on: worker)) / Double(workers.count)
    }

    private func cheapest(for vnode: Int, where isAllowed: (Int) -> Bool) -> (worker: Int, cost: Double)? {
        var best: (worker: Int, cost: Double)?
        for worker in workers.indices where isAllowed(worker) {
            let own: Double = cost(of: vnode, on: worker)
            if own < best?.cost ?? .infinity { best = (worker, own) }
        }
        return best
    }

    private mutating func add(_ vnode: Int, to worker: Int) {
        workers[worker].busy += time(of: vnode, on: worker)
        workers[worker].vnodes.append(vnode)
        nodes[workers[worker].node].bytes += bytes[vnode]
        nodes[workers[worker].node].vnodes += 1
    }

    private mutating func remove(_ vnode: Int, from worker: Int) {
        workers[worker].busy -= time(of: vnode, on: worker)
        if let place: Int = workers[worker].vnodes.firstIndex(of: vnode) { workers[worker].vnodes.remove(at: place) }
        nodes[workers[worker].node].bytes -= bytes[vnode]
        nodes[workers[worker].node].vnodes -= 1
    }
}
