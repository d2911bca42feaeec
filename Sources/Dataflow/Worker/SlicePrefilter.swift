/// After a correction, often only a part of a view must be computed again, such as the rows of a few keys or of one
/// span of time. Such a part is a *slice* (``RowSlice``), and computing it is a *partial backfill*. This filter selects
/// from a batch the rows that belong to a slice, or the rows that do not. The worker puts it in front of the operators
/// that compute the slice, and uses it to remove the slice's old rows from their state.
package final class SlicePrefilter {
    private struct Term {
        let value: CompiledExpression
        let test: RowSlice.Test
        /// Set only if the term tests a hash.
        let encoder: KeyEncoder?
    }

    private let terms: [Term]
    /// The columns that it reads.
    let columns: Set<Int>

    package init(_ slice: RowSlice) throws(GraphError) {
        terms = try slice.terms.map { term throws(GraphError) in
            var encoder: KeyEncoder?
            if case .among = term.test { encoder = KeyEncoder(types: [term.value.type], equality: .sql) }
            return Term(value: try CompiledExpression(term.value), test: term.test, encoder: encoder)
        }
        columns = slice.terms.reduce(into: []) { $0.formUnion($1.value.columns) }
    }

    var takesAll: Bool { terms.isEmpty }

    /// Returns the rows in the slice, or the rows outside it. A truncation of a table belongs to every slice.
    package func rows(of delta: Delta, inside: Bool = true) -> Delta {
        if takesAll, inside { return delta }
        if delta.count == 1, UpsertWeight.swept(by: delta.weight(at: 0)) != nil { return delta }
        let passes: [Bool] = passes(delta.columns, count: delta.count)
        return delta.kept { passes[$0] == inside }
    }

    /// For each row, whether it is in the slice. Only ``columns`` must have values.
    func passes(_ columns: [Column], count: Int) -> [Bool] {
        var passes: [Bool] = Array(repeating: true, count: count)
        DecimalScratch.scoped {
            for term in terms {
                var failures: [RowError] = []
                Self.apply(term, to: term.value.evaluate(columns, count: count, errors: &failures), &passes)
                for failure in failures { passes[failure.row] = false }
            }
        }
        return passes
    }

    private static func apply(_ term: Term, to values: Column, _ passes: inout [Bool]) {
        switch term.test {
        case .isTrue:
            values.withValues(as: UInt8.self) { truths in
                for row in passes.indices where truths[row] == 0 || values.isNull(row) { passes[row] = false }
            }
        case .between(let from, let to):
            values.withValues(as: Int64.self) { times in
                for row in passes.indices where times[row] < from || times[row] >= to || values.isNull(row) {
                    passes[row] = false
                }
            }
        case .among(let wanted):
            guard let keys: EncodedKeys = term.encoder?.encode([values], count: passes.count) else { return }
            for row in passes.indices where passes[row] { passes[row] = wanted.contains(short(keys.hash(at: row))) }
        }
    }

    private static func short(_ hash: UInt64) -> UInt32 { UInt32(hash >> UInt64(64 - RowSlice.hashBits)) }

    /// Builds a test that accepts the values which an expression has for these rows.
    package static func test(among value: Expression, of rows: [Delta]) throws(GraphError) -> RowSlice.Test {
        let compiled: CompiledExpression = try CompiledExpression(value)
        let encoder: KeyEncoder = KeyEncoder(types: [value.type], equality: .sql)
        var hashes: Set<UInt32> = []
        for batch in rows where batch.count > 0 {
            DecimalScratch.scoped {
                var failures: [RowError] = []
                let values: Column = compiled.evaluate(batch.columns, count: batch.count, errors: &failures)
                let keys: EncodedKeys = encoder.encode([values], count: batch.count)
                for row in 0..<batch.count { hashes.insert(short(keys.hash(at: row))) }
            }
        }
        return .among(hashes)
    }
}
