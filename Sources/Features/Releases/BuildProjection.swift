internal import Coordination
internal import Dataflow
internal import Glibc
internal import Session

/// Scales the cost of a trial run up to the full data. Before deploying changed views, a user wants to know how much
/// time and memory building them will take. ``BuildMeter`` runs the views' operators over a sample of the records, and
/// this type projects each operator's cost for all records. Time grows with an operator's input, but memory may level
/// off, as when a `GROUP BY` has already seen most of its keys.
struct BuildProjection {
    /// The cost of one operator or of several. The time is that of a single thread.
    struct Cost {
        var seconds: Double = 0
        var bytes: Double = 0
        /// The bytes that were used in the trial.
        var bytesTried: Double = 0
    }

    /// The cost of each operator. Operators that the trial says nothing about are missing.
    private var costs: [OperatorID: Cost] = [:]

    init() {}

    /// - Parameters:
    ///   - entries: the true size of nodes that are running.
    ///   - empty: sources that have no records yet.
    init(_ trial: BuildTrial, _ graph: [GraphNode], entries: [OperatorID: Int], empty: Set<OperatorID>) {
        // For each operator, the factors by which its real output and the real number of records exceed the trial's.
        var factors: [OperatorID: (rows: Double, records: Double)] = [:]
        for node in graph {
            let inputs: [(rows: Double, records: Double)] = node.inputs.compactMap { factors[$0] }
            guard let tried: BuildTrial.Figures = trial.nodes[node.id], inputs.count == node.inputs.count else {
                continue
            }
            var (given, records): (Double, Double) = (inputs.map(\.rows).max() ?? 1, inputs.map(\.records).max() ?? 1)
            if case .source = node.kind {
                guard let all: Int64 = trial.records[node.id] ?? (empty.contains(node.id) ? 0 : nil) else { continue }
                given = max(Double(all) / Double(max(tried.entries, 1)), 1)
                records = given
            }
            var growth: Double = min(given, Self.growth(of: tried, times: max(given, records)))
            let known: Int? = entries[node.id].flatMap { $0 > 0 ? $0 : nil }
            if let known {
                // Without entries in the trial, the operator's rows came from records that have been deleted.
                guard tried.entries > 0 else { continue }
                growth = Double(known) / Double(tried.entries)
            }
            let bytes: Double = Double(tried.bytes)
            costs[node.id] = Cost(seconds: tried.seconds * given, bytes: bytes * growth, bytesTried: bytes)
            switch node.kind {
            case .aggregate, .upsert, .topN: factors[node.id] = (growth, records)
            case .view where known != nil: factors[node.id] = (max(growth, 1), records)
            default: factors[node.id] = (given, records)
            }
        }
    }

    /// Returns the factor by which an operator's state grows when it gets `scale` times the trial's records.
    ///
    /// The trial's second half has added some fraction of the entries that its first half added. Each further stretch
    /// of that length is assumed to add the same fraction of what the stretch before it added. That is exact if all
    /// keys are new, and if keys are drawn at random from a fixed set.
    private static func growth(of tried: BuildTrial.Figures, times scale: Double) -> Double {
        guard tried.entries > tried.entriesBefore else { return 1 }
        let share: Double = Double(tried.entries - tried.entriesBefore) / Double(tried.entriesBefore)
        return share >= 0.999 ? scale : (1 - pow(share, 2 * scale)) / (1 - share * share)
    }

    /// Returns the sum of the operators' costs, or nil if the trial says nothing about one of them.
    func cost(of nodes: some Sequence<OperatorID>) -> Cost? {
        var sum: Cost = Cost()
        for id in nodes {
            guard let own: Cost = costs[id] else { return nil }
            sum.seconds += own.seconds
            sum.bytes += own.bytes
            sum.bytesTried += own.bytesTried
        }
        return sum
    }
}
