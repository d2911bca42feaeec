internal import Dataflow

// A row can be missing from a step of a view because an expression has failed on it, or because it waits for the answer
// of a recorded function, which is a call of an external model or service. Much is still known about such a row: if
// `price / quantity` fails, the row's customer is known, so only that customer's total is in doubt.
//
// A `Part` describes such rows: it has a plan that yields them, and says which of their columns are known.
// `UnknownRows` passes parts up through the view's plan to find the results that must be held back. This file has the
// operations for that, which filter, project, pad and merge parts.

extension UnknownRows {
    /// Rows that may still come. Columns that are not `known` may have any value.
    struct Part {
        var rows: Plan
        var known: Set<Int>
        /// Columns that have their true value unless they are NULL, because their expression may have failed in this row.
        /// ``resolved(_:)`` makes them known.
        var tried: Set<Int> = []
        var kind: Kind = .possible
        /// Whether the rows have failed. Otherwise they wait for a recorded function.
        let hasFailed: Bool
        /// Whether each row stands for at most one row that may come.
        var isSingle: Bool = true

        /// How certain it is that the rows will come. This matters only for rows that wait, because no result goes on
        /// without a row that has failed.
        enum Kind {
            /// Some answers would leave the rows out.
            case possible
            /// The rows come whatever the answers are, with values that may be NULL.
            case sure
            /// The rows stand for results that are held back, including what the answered rows have added to them.
            case held
        }

        /// Without `known`, all columns are known.
        init(_ rows: Plan, known: Set<Int>? = nil, hasFailed: Bool) {
            self.rows = rows
            self.known = known ?? Set(rows.types.indices)
            self.hasFailed = hasFailed
        }

        /// Returns a part like this one for other rows, which begin with the same columns. The columns in `added`
        /// become known too.
        func with(rows: Plan, knowing added: some Sequence<Int> = [Int]()) -> Part {
            var other: Part = self
            other.rows = rows
            other.known.formUnion(added)
            other.kind = .possible
            return other
        }

        /// The same part, if each of its rows may stand for any number of rows.
        var repeatable: Part {
            var other: Part = self
            other.isSingle = false
            return other
        }

        func knows(_ value: Expression) -> Bool { value.waits.isEmpty && value.columnsUsed.isSubset(of: known) }

        /// Splits the rows into those that know all of these columns, and those in which one of them may have failed.
        func resolved(_ columns: some Sequence<Int>) -> [Part] {
            let open: Set<Int> = tried.intersection(columns)
            guard let isMissing: Expression = .any(nullTests(open)) else { return [self] }
            return [
                with(rows: .filter(rows, .not(isMissing)), knowing: open), with(rows: .filter(rows, isMissing)),
            ].map { part in
                var part: Part = part
                part.tried.subtract(open)
                return part
            }
        }

        private func nullTests(_ columns: Set<Int>) -> [Expression] {
            let all: [Expression] = rows.columns
            return columns.sorted().map { .isNull(all[$0]) }
        }

        /// Returns the part without the rows that the condition refuses whatever their unknown columns are.
        func filtered(_ condition: Expression) -> Part {
            let tests: [Expression] = condition.conjuncts.compactMap { test in
                guard hasFailed else { return knows(test) ? test.quiet : nil }
                guard test.waits.isEmpty, test.columnsUsed.isSubset(of: known.union(tried)) else { return nil }
                return .any(nullTests(tried.intersection(test.columnsUsed)) + [test.mayHold])
            }
            return with(rows: .filtered(rows, tests))
        }

        /// Returns the part with the columns that `value` gives. Where it gives nil, the column is not known.
        func projected(_ types: [DataType], _ value: (Int) -> Expression?) -> Part {
            var result: Part = with(rows: rows)
            result.known = []
            result.tried = []
            let values: [Expression] = types.indices.map { column in
                let null: Expression = .literal(.null, type: types[column])
                guard let own: Expression = value(column), own.waits.isEmpty,
                    own.columnsUsed.isSubset(of: known.union(tried))
                else { return null }
                let isMissing: Expression? = .any(nullTests(tried.intersection(own.columnsUsed)))
                if isMissing != nil || hasFailed && own.failsRows {
                    result.tried.insert(column)
                } else {
                    result.known.insert(column)
                }
                guard let isMissing, own.columnIndex == nil else { return own.quiet }
                return .branches([.init(condition: isMissing, value: null)], otherwise: own.quiet, type: own.type)
            }
            if values != rows.columns { result.rows = .project(rows, values) }
            return result
        }

        /// One row for each combination of values in these columns. It knows no others.
        func distinct(_ columns: Set<Int>) -> Part {
            let all: [Expression] = rows.columns
            let kept: [Int] = columns.sorted()
            // Groups need at least one column.
            let values: [Expression] = kept.isEmpty ? [.literal(.boolean(true), type: .boolean)] : kept.map { all[$0] }
            let groups: Plan = .aggregate(.project(rows, values), groupBy: Array(values.indices), calls: [])
            var result: Part = with(
                rows: .project(
                    groups,
                    all.enumerated().map { index, column in
                        kept.firstIndex(of: index).map { .column($0, type: column.type) }
                            ?? .literal(.null, type: column.type)
                    }))
            result.known.formIntersection(columns)
            result.tried.formIntersection(columns)
            return result
        }

        func padded(to types: [DataType], at first: Int = 0) -> Part {
            let columns: [Expression] = rows.columns
            return projected(types) { columns.indices.contains($0 - first) ? columns[$0 - first] : nil }
        }

        /// Returns the part as one side of a join's rows. Of the other side, only the keys are known.
        ///
        /// - Parameter keys: the part's own columns, by the join's columns that equal them.
        func partnered(_ types: [DataType], at first: Int, keys: some Sequence<(Int, Int)>, mayStayAlone: Bool)
            -> [Part]
        {
            let columns: [Expression] = rows.columns
            let own: Range<Int> = first..<first + columns.count
            let equal: [Int: Int] = Dictionary(keys.filter { known.contains($1) && types[$0] == columns[$1].type }) {
                $1
            }
            let matched: Part = repeatable.projected(types) {
                own.contains($0) ? columns[$0 - first] : equal[$0].map { columns[$0] }
            }
            return mayStayAlone && !equal.isEmpty ? [matched, unmatched(types, at: first)] : [matched]
        }

        /// Returns the part as one side of an outer join's rows, with NULLs for the other side.
        ///
        /// - Parameter width: how many of the part's columns belong to that side; nil for all.
        func unmatched(_ types: [DataType], at first: Int, width: Int? = nil) -> Part {
            let columns: [Expression] = Array(rows.columns.prefix(width ?? .max))
            return projected(types) {
                columns.indices.contains($0 - first) ? columns[$0 - first] : .literal(.null, type: types[$0])
            }
        }
    }
}

extension [UnknownRows.Part] {
    /// One part with the rows of all these parts. It knows only the columns that all of them know. nil if there are no
    /// parts.
    var merged: UnknownRows.Part? {
        guard count > 1 else { return first }
        var all: UnknownRows.Part = self[0].with(rows: .unionAll(map(\.rows)))
        for part in dropFirst() {
            all.tried = all.tried.union(all.known).intersection(part.tried.union(part.known))
            all.known.formIntersection(part.known)
            all.isSingle = all.isSingle && part.isSingle
        }
        all.tried.subtract(all.known)
        return all
    }

    /// Merges the two parts that lose the fewest known columns by it.
    mutating func mergeMostAlike() {
        func loss(_ pair: (first: Int, second: Int)) -> Int {
            let first: UnknownRows.Part = self[pair.first]
            let second: UnknownRows.Part = self[pair.second]
            return first.known.union(first.tried).symmetricDifference(second.known.union(second.tried)).count
        }
        let pairs: [(first: Int, second: Int)] = indices.flatMap { second in (0..<second).map { ($0, second) } }
        guard let pair = pairs.min(by: { loss($0) < loss($1) }),
            let both: UnknownRows.Part = [self[pair.first], self[pair.second]].merged
        else { return }
        self[pair.first] = both
        remove(at: pair.second)
    }

    /// Merges the parts that have the same value of `property`, and keeps their order.
    func merged<Property: Equatable>(by property: (UnknownRows.Part) -> Property) -> [UnknownRows.Part] {
        var groups: [[UnknownRows.Part]] = []
        for part in self {
            if let index: Int = groups.firstIndex(where: { property($0[0]) == property(part) }) {
                groups[index].append(part)
            } else {
                groups.append([part])
            }
        }
        return groups.compactMap(\.merged)
    }

    /// The parts with failed rows, one for each subset of these columns that they know.
    func failed(knowing columns: some Sequence<Int>) -> [UnknownRows.Part] {
        let wanted: Set<Int> = Set(columns)
        return filter(\.hasFailed).flatMap { $0.resolved(wanted) }.merged { $0.known.intersection(wanted) }
    }

    /// The parts with rows that wait for a recorded function.
    var waiting: [UnknownRows.Part] { filter { !$0.hasFailed } }
}
