package import Dataflow

/// The statement TRACE explains a few rows of a view by running the view's operators again. Keeping every row of every
/// operator would take too much memory, so the trace keeps only the rows that can matter, a *slice*. This type is the
/// filter that selects the slice of one operator: a list of *terms*, which are tests such as `id = 7` that a row must
/// all pass.
///
/// It differs from a ``RowSlice``, the similar filter of partial backfills, in two ways. Its sets have whole hashes, so
/// that no unrelated row is reported. And it includes a row on which a term raises an error, so that the trace finds
/// that error.
package struct TraceSlice: Sendable {
    package typealias Prefilter = (Delta) -> Delta

    let terms: [SliceNeeds.Term]
    /// For each term that tests whether a value is in a set (``RowSlice/Test/among(_:)``), the hashes of that set. The
    /// key is the term's `root`, a number that identifies the term.
    let sets: [Int: Set<UInt64>]

    package var columns: Set<Int> { terms.reduce(into: []) { $0.formUnion($1.columns) } }
    package var eachTerm: [TraceSlice] { terms.map { TraceSlice(terms: [$0], sets: sets) } }

    /// The constants that columns must equal, as text.
    package var constants: [String] {
        terms.flatMap { term -> [String] in
            guard case .call(let key, let operands, _) = term.term.value, key.functionName == "=" else { return [] }
            return operands.compactMap(\.literalValue).filter { !$0.isNull }.map { TextFormat.string($0) }
        }
    }

    /// Returns a function that keeps the rows of a batch which are in the slice. A batch that truncates a table belongs
    /// to every slice.
    package func prefilter(keepsFailures: Bool = true) throws(QueryError) -> Prefilter {
        let values: [CompiledExpression] = try terms.map { term throws(QueryError) in try term.term.value.compiled() }
        return { all in
            if all.isTruncation { return all }
            var rows: Delta = all
            for (term, value) in zip(terms, values) where rows.count > 0 {
                DecimalScratch.scoped {
                    var failures: [RowError] = []
                    let column: Column = value.evaluate(rows.columns, count: rows.count, errors: &failures)
                    var passes: [Bool] = passes(term, column, count: rows.count)
                    for failure in failures { passes[failure.row] = keepsFailures }
                    rows = rows.kept(passes)
                }
            }
            return rows
        }
    }

    func rows(of all: [Delta], keepsFailures: Bool = true) throws(QueryError) -> [Delta] {
        all.map(try prefilter(keepsFailures: keepsFailures)).filter { $0.count > 0 }
    }

    private func passes(_ term: SliceNeeds.Term, _ column: Column, count: Int) -> [Bool] {
        switch term.term.test {
        case .isTrue:
            return column.withValues(as: UInt8.self) { truths in
                (0..<count).map { truths[$0] != 0 && !column.isNull($0) }
            }
        case .between(let from, let to):
            return column.withValues(as: Int64.self) { times in
                (0..<count).map { times[$0] >= from && times[$0] < to && !column.isNull($0) }
            }
        case .among:
            let wanted: Set<UInt64> = sets[term.root] ?? []
            let hashes: [UInt64] = Self.hashes(of: column, count: count)
            guard wanted.count == 1, let only: UInt64 = wanted.first else { return hashes.map(wanted.contains) }
            return hashes.map { $0 == only }
        }
    }

    static func hashes(of column: Column, count: Int) -> [UInt64] {
        let keys: EncodedKeys = KeyEncoder(types: [column.type], equality: .sql).encode([column], count: count)
        return withExtendedLifetime(keys) { Array(UnsafeBufferPointer(start: keys.hashes, count: count)) }
    }

    /// Returns a query over a relation's stored rows that gives at least the rows of this slice.
    package func query(of relation: RelationID, _ columns: [ColumnSchema]) -> QueryPlan {
        let types: [DataType] = columns.map(\.type)
        let tests: [Expression] = terms.map(\.term).filter { $0.test == .isTrue && !$0.value.mayFail }.map(\.value)
        var kinds: [OperatorKind] = [.scan(relation: relation)]
        if !tests.isEmpty { kinds.append(.filter(tests.count == 1 ? tests[0] : .and(tests))) }
        let nodes: [GraphNode] = kinds.enumerated().map {
            GraphNode(
                id: OperatorID($0 + 1), kind: $1, inputs: $0 == 0 ? [] : [OperatorID($0)], types: types, owner: "")
        }
        return QueryPlan(graph: Graph(nodes: nodes), output: OperatorID(nodes.count), columns: columns)
    }
}

extension Expression {
    func compiled() throws(QueryError) -> CompiledExpression {
        do throws(GraphError) { return try CompiledExpression(self) } catch {
            throw QueryError(code: .objectNotInPrerequisiteState, message: error.message)
        }
    }
}
