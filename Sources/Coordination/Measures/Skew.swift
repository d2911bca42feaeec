package import Dataflow

/// Explains uneven load to a user whose pipeline is slow: one worker thread has much more to do than the others,
/// because of a frequent key or of uneven partitions. With a single worker, it names a frequent key that would keep
/// more workers from helping. ``Gauges`` computes it from each sample.
///
/// The end of this file estimates how many nodes the pipeline needs. That estimate depends on the skew, because more
/// nodes do not help one overloaded worker.
package struct Skew: Sendable, Hashable, Codable {
    package enum Reason: Sendable, Hashable, Codable {
        /// A large share of this exchange's rows has one key.
        case key(OperatorID)
        /// The worker reads this share of a table's records.
        case partitions(RelationID, count: Int, share: Double)
        case other
    }

    package var worker: Int
    package var reason: Reason
    /// The share of the worker's time that this reason accounts for.
    package var share: Double
}

extension Skew {
    /// Finds the main cause of uneven work, or returns nil if the work is spread evenly.
    ///
    /// - Parameter records: for each table, how many records each partition has to be read.
    init?(_ measures: Measures, _ dependencies: RelationDependencies, owners: [Int32], records: [RelationID: [Double]])
    {
        let busy: [Double] = measures.workers.map(\.busy)
        guard let most: Double = busy.max(), most > 0.02, let top: Int = busy.firstIndex(of: most),
            busy.count == 1 || busy.reduce(0, +) / Double(busy.count) <= 0.75 * most
        else { return nil }
        func work(behind id: OperatorID) -> Double {
            dependencies.behind([id], withinStage: true).reduce(0) { sum, id in
                sum + (measures.operators[id].map { $0.place == .gone ? 0 : $0.busy } ?? 0)
            }
        }
        var found: [Skew] = []
        for (id, load) in measures.operators where load.place != .gone {
            switch dependencies.nodes[id]?.kind {
            case .exchange(_, let combine):
                guard let hot: HotKey = load.hot, load.rowsIn > 0, owners.indices.contains(hot.vnode),
                    busy.count > 1 ? hot.share >= 0.15 : hot.share >= 0.5 && combine == nil
                else { continue }
                let worker: Int = Int(owners[hot.vnode])
                guard busy[worker] >= 0.8 * most else { continue }
                found.append(Skew(worker: worker, reason: .key(id), share: hot.share * work(behind: id) / most))
            case .source(let table):
                guard let parts: [Double] = records[table], parts.contains(where: { $0 > 0 }) else { continue }
                let own: Double = parts.indices.filter { $0 % busy.count == top }.reduce(0) { $0 + parts[$1] }
                let share: Double = own / parts.reduce(0, +)
                guard share * Double(busy.count) >= 1.3 else { continue }
                found.append(
                    Skew(
                        worker: top, reason: .partitions(table, count: parts.count, share: share),
                        share: share * work(behind: id) / most))
            default: break
            }
        }
        if let best: Skew = found.max(by: { $0.share < $1.share }), best.share >= 0.3 {
            self.init(worker: best.worker, reason: best.reason, share: min(1, best.share))
        } else if busy.count > 1 {
            self.init(worker: top, reason: .other, share: 1)
        } else {
            return nil
        }
    }
}

extension Measures.Capacity {
    /// Workers, memory and disks should be used up to this share, so that there is room for peaks.
    private static let target: Double = 0.7

    /// Estimates the nodes that the pipeline needs. Returns nil if there are no workers.
    ///
    /// - Parameter work: the CPUs that operators keep busy.
    /// - Parameter arrival: how many times as many records come as are processed.
    /// - Parameter pressure: how many times as many records as now must be processed, to keep up and to catch up.
    init?(_ measures: Measures, work: Double, arrival: Double, pressure: Double) {
        let (count, workers): (Double, Double) = (Double(measures.nodes.count), Double(measures.workers.count))
        guard workers > 0 else { return nil }
        let room: Double = measures.nodes.reduce(0) { $0 + Double($1.room?.views ?? 0) }
        demand = work * arrival
        memoryShare = room > 0 ? measures.nodes.reduce(0) { $0 + Double($1.memory) } / room : 0
        // The advice is at most four times the present nodes, after which the load is measured again. A cluster also
        // never has more workers than vnodes.
        let most: Double = max(count, min(4 * count, (Double(VNode.count) * count / workers).rounded(.down)))
        var forWork: Double = (work * pressure / workers * count / Self.target).rounded(.up)
        let forMemory: Double = (memoryShare * count / Self.target).rounded(.up)
        let diskRoom: Double = measures.nodes.reduce(0) { $0 + Double($1.room?.stateOnDisk ?? 0) }
        let diskShare: Double = diskRoom > 0 ? measures.nodes.reduce(0) { $0 + Double($1.disk ?? 0) } / diskRoom : 0
        let forDisk: Double = (diskShare * count / Self.target).rounded(.up)
        reason = "the work takes \(Figure.number(work * pressure)) of \(Figure.number(workers)) workers"
        if let skew: Skew = measures.skew, skew.reason != .other, measures.workers[skew.worker].busy > Self.target {
            forWork = min(forWork, count)
            reason = "one worker has most of the work, so more nodes do not help: see dataprism why"
        }
        if forMemory > max(1, forWork) { reason = "views use \(Figure.percent(memoryShare)) of their memory" }
        if forDisk > max(1, forWork, forMemory) { reason = "state uses \(Figure.percent(diskShare)) of --state-disk" }
        let least: Double = count > 1 ? max(min(count, 3), (max(memoryShare, diskShare) * count).rounded(.up) + 1) : 1
        if least > max(1, forWork, forMemory, forDisk) { reason += "; the cluster must survive the loss of a node" }
        nodesNeeded = Int(min(most, max(least, forWork, forMemory, forDisk)))
        if measures.isRecovering { (nodesNeeded, reason) = (measures.nodes.count, "the cluster starts or recovers") }
    }
}
