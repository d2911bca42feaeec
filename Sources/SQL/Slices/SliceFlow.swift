internal import Dataflow

/// When a few records of a table are corrected, or a part of a view is computed again, rebuilding all views downstream
/// in full would be wasteful. If the changed rows belong to customer 7, a view that groups by customer can change only
/// in the rows of customer 7.
///
/// This type finds such links. Starting at the operator whose rows change (the *origin*), it walks the operator graph
/// downstream, and notes for each operator the columns whose values follow from the origin's rows. ``SlicePlan`` uses
/// these columns to describe the part (*slice*) of each view that must be rebuilt.
struct SliceFlow {
    /// For each column, an expression over the rows of the origin node. Each row that changes downstream has the values
    /// that these expressions give for one of the changed rows of the origin.
    typealias Known = [Int: Expression]

    /// The known columns of each node. The rows of a node without an entry do not change.
    private(set) var known: [OperatorID: Known] = [:]

    init(from origin: GraphNode, _ nodes: [GraphNode]) {
        let widths: [OperatorID: Int] = Dictionary(nodes.map { ($0.id, $0.types.count) }) { $1 }
        known[origin.id] = Dictionary(
            uniqueKeysWithValues: origin.types.enumerated().map { ($0, .column($0, type: $1)) })
        for node in nodes where node.id != origin.id {
            // Correcting records never moves a watermark.
            if case .watermark = node.kind { continue }
            for (port, id) in node.inputs.enumerated() {
                guard let input: Known = known[id] else { continue }
                let output: Known = Self.output(of: node.kind, input, port: port, width: widths[node.inputs[0]] ?? 0)
                known[node.id] = known[node.id].map { other in output.filter { other[$0.key] == $0.value } } ?? output
            }
        }
    }

    private static func output(of kind: OperatorKind, _ input: Known, port: Int, width: Int) -> Known {
        func moved(_ from: [Int], to: some Sequence<Int>) -> Known {
            Dictionary(zip(to, from).compactMap { new, old in input[old].map { (new, $0) } }) { first, _ in first }
        }
        let all: [Int] = input.keys.sorted()
        switch kind {
        case .filter, .exchange, .broadcast, .view, .unionAll, .expand, .index, .paths: return input
        case .lookup(let lookup): return output(of: .join(lookup.join), input, port: port, width: width)
        case .temporal, .gate: return port == 0 ? input : [:]
        case .process(let process): return port == 0 ? moved(process.partitionBy, to: process.partitionBy) : [:]
        case .project(let values):
            var output: Known = [:]
            for (place, value) in values.enumerated() where !value.columns.isEmpty && value.columns.isSubset(of: all) {
                output[place] = value.rewriting { $0.columnIndex.flatMap { input[$0] } }
            }
            return output
        case .repeated(let count):
            let rest: [Int] = all.filter { $0 != count }
            return moved(rest, to: rest.map { $0 < count ? $0 : $0 - 1 })
        case .aggregate(let aggregate): return moved(aggregate.groupBy, to: 0...)
        case .asOf(let join): return moved(port == 0 ? join.leftKeys : join.rightKeys, to: join.leftKeys)
        case .join(let join):
            guard join.kind != .full else { return [:] }
            let left: Known = port == 0 ? input : moved(join.rightKeys, to: join.leftKeys)
            guard join.kind == .inner else { return left }
            let right: Known =
                port == 0
                ? moved(join.leftKeys, to: join.rightKeys.map { $0 + width }) : moved(all, to: all.map { $0 + width })
            return left.merging(right) { $1 }
        default: return kind.partition.map { moved($0, to: $0) } ?? [:]
        }
    }
}
