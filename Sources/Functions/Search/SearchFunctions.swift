/// Implements PostgreSQL's full-text search functions, as in `to_tsvector(body) @@ to_tsquery('cat & dog')`. They build
/// and combine documents (`tsvector`) and queries (`tsquery`), and match and rank documents.
///
/// At run time, both types are plain texts, so the argument types cannot select a function. The functions therefore
/// have internal names, like `search_match`. The binder, the stage of the SQL compiler that still knows the declared
/// types, translates the user's calls into these names.
package enum SearchFunctions {
    /// The keys of these functions begin with this prefix.
    package static let prefix: String = "search_"

    package static let all: [ScalarFunction] = documents + queries + matching

    /// Makes a function from `count` texts to a text.
    private static func text(
        _ name: String, _ count: Int, _ body: @escaping @Sendable (ArgumentRow) throws(RowFailure) -> [UInt8]
    ) -> ScalarFunction {
        RowKernels.bytes(prefix + name, Array(repeating: .text, count: count), "") { (row, out) throws(RowFailure) in
            out.append(try body(row))
        }
    }

    private static let documents: [ScalarFunction] = [
        text("vector", 1) { (row) throws(RowFailure) in try row.vector(0).text },
        text("language", 1) { (row) throws(RowFailure) in Array(try row.language.rawValue.utf8) },
        text("document", 2) { (row) throws(RowFailure) in try row.language.vector(row.string(1)).text },
        text("strip", 1) { (row) throws(RowFailure) in try row.vector(0).mapping { _ in nil }.text },
        text("weigh", 2) { (row) throws(RowFailure) in
            guard let weight: Int = row.text(1).first.flatMap(SearchVector.weight(named:)) else {
                throw RowFailure(.invalidParameterValue, "a weight is A, B, C or D, not \"\(row.string(1).prefix(9))\"")
            }
            return try row.vector(0).mapping { SearchVector.Position($0.number, weight: weight) }.text
        },
        text("concat", 2) { (row) throws(RowFailure) in
            let first: SearchVector = try row.vector(0)
            let end: Int = first.entries.compactMap(\.positions.last?.number).max() ?? 0
            let second: SearchVector = try row.vector(1).mapping { .init($0.number + end, weight: $0.weight) }
            return SearchVector(first.entries + second.entries).text
        },
        RowKernels.value(prefix + "length", [.text], .integer, "") { (row) throws(RowFailure) -> Int32? in
            Int32(clamping: try row.vector(0).entries.count)
        },
    ]

    private static let queries: [ScalarFunction] = [
        text("query", 1) { (row) throws(RowFailure) in try row.query(0).text },
        text("stemmed", 2) { (row) throws(RowFailure) in try row.language.normalised(try row.query(1)).text },
        text("box", 2) { (row) throws(RowFailure) in try row.language.query(ofSearchBox: Array(row.text(1))).text },
        text("not", 1) { (row) throws(RowFailure) in
            let steps: [SearchQuery.Step] = try row.query(0).steps
            return steps.isEmpty ? [] : try SearchQuery(steps + [.not]).text
        },
        words("words", isPhrase: false), words("phrase", isPhrase: true),
        pair("and", .and), pair("or", .or), pair("followed", .followed(distance: 1)),
        RowKernels.value(prefix + "steps", [.text], .integer, "") { (row) throws(RowFailure) -> Int32? in
            Int32(try row.query(0).steps.count)
        },
    ]

    private static func words(_ name: String, isPhrase: Bool) -> ScalarFunction {
        text(name, 2) { (row) throws(RowFailure) in
            try SearchQuery(try row.language.steps(SearchQuery.Term(Array(row.text(1))), isPhrase: isPhrase)).text
        }
    }

    private static func pair(_ name: String, _ step: SearchQuery.Step) -> ScalarFunction {
        text(name, 2) { (row) throws(RowFailure) in
            let (left, right): ([SearchQuery.Step], [SearchQuery.Step]) = try (row.query(0).steps, row.query(1).steps)
            return try SearchQuery(left + right + (left.isEmpty || right.isEmpty ? [] : [step])).text
        }
    }

    private static let matching: [ScalarFunction] = [
        RowKernels.predicate(prefix + "match", [.text, .text], "") { (row) throws(RowFailure) in
            try row.vector(0).matches(try row.query(1))
        },
        RowKernels.value(prefix + "rank", [.array(of: .real), .text, .text, .integer], .real, "") {
            (row) throws(RowFailure) -> Float? in
            var weights: [Float] = []
            for case .real(let weight) in ArrayBytes(UnsafeRawBufferPointer(row.text(0)), element: .real).parts {
                weights.append(weight)
            }
            guard weights.count >= 4, weights.allSatisfy({ (0...1).contains($0) }) else {
                throw RowFailure(.invalidParameterValue, "ts_rank needs four weights from 0 to 1")
            }
            return try row.vector(1).rank(try row.query(2), weights: weights, scaling: row.integer(3))
        },
    ]
}

extension ArgumentRow {
    /// The text search configuration that the first argument names.
    fileprivate var language: SearchLanguage { get throws(RowFailure) { try SearchLanguage(named: string(0)) } }
    fileprivate func vector(_ place: Int) throws(RowFailure) -> SearchVector { try SearchVector(parsing: text(place)) }
    fileprivate func query(_ place: Int) throws(RowFailure) -> SearchQuery { try SearchQuery(parsing: text(place)) }
}

extension SearchVector {
    fileprivate func mapping(_ change: (Position) -> Position?) -> SearchVector {
        SearchVector(entries.map { ($0.word, $0.positions.compactMap(change)) })
    }
}
