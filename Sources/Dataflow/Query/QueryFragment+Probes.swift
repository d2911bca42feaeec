// A query that a client subscribes to must be updated when its rows change, but not when other rows of the same table
// change. This file works out which rows a `QueryFragment`, the part of a query that reads one table or view, depends
// on. It describes them as `ShardProbe`s, which are ranges of column values. The query's answer stays valid until a row
// changes that one of its probes covers.

extension QueryFragment {
    /// The most operands of an OR that get probes of their own. A longer OR is ignored, so its probe covers all rows
    /// that the other conditions allow.
    private static let alternativesMax: Int = 16

    /// Describes the relation's rows that can change the fragment's results. The list is empty if its conditions are
    /// never true.
    ///
    /// - Parameter results: the fragment's results. If it wants the first rows of an order, later rows do not matter.
    package func probes(of relation: RelationID, results: [Delta] = []) -> [ShardProbe] {
        alternatives.compactMap { fragment in
            let access = RowAccess(fragment, key: [])
            if case .nothing = access.path { return nil }
            return ShardProbe(relation, ranges: access.ranges, last: lastKeys(of: results, access.order))
        }
    }

    /// Splits the fragment into one fragment for each operand of an OR, if each operand fixes more columns than the
    /// whole condition does, as in `owner = 1 OR guest = 1`. Otherwise the list has only this fragment.
    private var alternatives: [QueryFragment] {
        guard nodes.count > 1, case .filter(let condition) = nodes[1].kind else { return [self] }
        let all: [Expression] = if case .and(let operands) = condition { operands } else { [condition] }
        for case .or(let operands) in all where operands.count <= Self.alternativesMax {
            let listed: Int = listedColumns
            let narrower: [QueryFragment] = operands.map { operand in
                var fragment: QueryFragment = self
                fragment.nodes[1].kind = .filter(.and(all + [operand]))
                return fragment
            }
            if narrower.allSatisfy({ $0.listedColumns > listed }) { return narrower }
        }
        return [self]
    }

    private var listedColumns: Int { RowAccess(self, key: []).ranges.values.count { $0.values != nil } }

    /// The keys of the last row that counts. Empty if the results are fewer than the fragment wants.
    private func lastKeys(of results: [Delta], _ order: [SortKey]) -> [(key: SortKey, value: Column)] {
        guard let top, top.limit > 0, !order.isEmpty, results.reduce(0, { $0 + $1.count }) >= top.limit else {
            return []
        }
        let last: Delta = SortedRows(results, by: top.orderBy)[top.limit - 1..<top.limit]
        return zip(order, top.orderBy).map { ($0, last.columns[$1.column]) }
    }
}
