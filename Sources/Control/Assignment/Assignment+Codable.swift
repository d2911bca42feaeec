internal import Cluster
internal import Log

// Encodes and decodes an `Assignment`, which divides a cluster's work: it says which worker thread owns each vnode (a
// fixed share of all keys), and which node runs each connector task. Assignments reach the nodes through the cluster's
// shared log, in this form.

/// Every node reads every assignment, so the encoding must stay small. An assignment with more than the standard number
/// of vnodes lists its nodes instead of their thousands of workers.
extension Assignment: Codable {
    private enum CodingKeys: String, CodingKey {
        case generation, workers, nodes, owners, tasks, start
    }

    /// A node with the workers from 0 up to this count.
    private struct Share: Codable {
        var node: NodeID
        var workers: Int
    }

    private static func workers(of shares: [Share]) -> [WorkerID] {
        shares.flatMap { share in (0..<min(max(share.workers, 0), vnodes)).map { WorkerID(share.node, $0) } }
    }

    package init(from decoder: any Decoder) throws {
        let fields: KeyedDecodingContainer<CodingKeys> = try decoder.container(keyedBy: CodingKeys.self)
        let shares: [Share]? = try fields.decodeIfPresent([Share].self, forKey: .nodes)
        self.init(
            generation: try fields.decode(Generation.self, forKey: .generation),
            workers: try shares.map { Self.workers(of: $0) } ?? fields.decode([WorkerID].self, forKey: .workers),
            owners: try fields.decode([Int].self, forKey: .owners),
            tasks: try fields.decode([TaskPlacement].self, forKey: .tasks),
            start: try fields.decode(StartingPoint.self, forKey: .start))
    }

    package func encode(to encoder: any Encoder) throws {
        var fields: KeyedEncodingContainer<CodingKeys> = encoder.container(keyedBy: CodingKeys.self)
        try fields.encode(generation, forKey: .generation)
        var shares: [Share] = []
        for worker in workers where owners.count > Self.vnodes {
            if shares.last?.node != worker.node { shares.append(Share(node: worker.node, workers: 0)) }
            shares[shares.count - 1].workers += 1
        }
        if !shares.isEmpty, Self.workers(of: shares) == workers {
            try fields.encode(shares, forKey: .nodes)
        } else {
            try fields.encode(workers, forKey: .workers)
        }
        try fields.encode(owners, forKey: .owners)
        try fields.encode(tasks, forKey: .tasks)
        try fields.encode(start, forKey: .start)
    }
}
