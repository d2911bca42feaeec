internal import Glibc

/// Decides for full-text search whether a document matches a query (`@@`), and computes how well (`ts_rank`), with
/// PostgreSQL's results. The document is a ``SearchVector``: a list of words, each with the positions at which it
/// occurs in the text and a weight for each position. The query is a tree of words joined by AND, OR, NOT and "followed
/// by".
extension SearchVector {
    /// Where in the document one subexpression of the query matches.
    private struct Finding {
        /// Whether the part matches when it is not inside a phrase.
        var holds: Bool
        /// The positions at which the part begins to match. With `isInverse`, it matches at all other positions.
        var starts: Set<Int>
        var isInverse: Bool = false
        var width: Int = 0
        /// Whether the part has met a word without positions. No phrase matches then.
        var isVague: Bool = false

        var isAnywhere: Bool { isInverse || !starts.isEmpty }

        var inverse: Finding {
            Finding(holds: !holds, starts: starts, isInverse: !isInverse, width: width, isVague: isVague)
        }

        func and(_ other: Finding) -> Finding {
            let both: Set<Int> =
                switch (isInverse, other.isInverse) {
                case (false, false): starts.intersection(other.starts)
                case (false, true): starts.subtracting(other.starts)
                case (true, false): other.starts.subtracting(starts)
                case (true, true): starts.union(other.starts)
                }
            return Finding(
                holds: holds && other.holds, starts: both, isInverse: isInverse && other.isInverse,
                width: max(width, other.width), isVague: isVague || other.isVague)
        }
    }

    /// The positions of each word that a term names.
    private func positions(of term: SearchQuery.Term) -> [[Position]] {
        entries.filter { term.isPrefix ? $0.word.starts(with: term.word) : $0.word == term.word }.map(\.positions)
    }

    func matches(_ query: SearchQuery) -> Bool {
        let whole: Finding? = query.fold { term in
            let all: [[Position]] = positions(of: term)
            let own: [Position] = all.joined().filter { term.weights == 0 || term.weights >> $0.weight & 1 == 1 }
            let isVague: Bool = all.contains(where: \.isEmpty)
            return Finding(holds: isVague || !own.isEmpty, starts: Set(own.map(\.number)), isVague: isVague)
        } not: { part in
            part.inverse
        } pair: { left, step, right in
            if case .and = step { return left.and(right) }
            guard case .followed(let distance) = step else { return left.inverse.and(right.inverse).inverse }
            var moved: Finding = right
            moved.starts = Set(right.starts.map { $0 - distance - left.width })
            var phrase: Finding = left.and(moved)
            phrase.holds = phrase.isAnywhere && !phrase.isVague
            phrase.width = phrase.isAnywhere ? left.width + distance + right.width : 0
            return phrase
        }
        return whole?.holds == true
    }

    /// `ts_rank`. It rounds to `real` where PostgreSQL does, so the digits are the same.
    func rank(_ query: SearchQuery, weights: [Float], scaling: Int) -> Float {
        guard let top: SearchQuery.Step = query.steps.last, !entries.isEmpty else { return 0 }
        var terms: [SearchQuery.Term] = []
        for case .term(let term) in query.steps where !terms.contains(where: { $0.word == term.word }) {
            terms.append(term)
        }
        let found: [[[Position]]] = terms.sorted { $0.word.lexicographicallyPrecedes($1.word) }.map(positions)
        var rank: Float =
            switch top {
            case .and where terms.count > 1, .followed where terms.count > 1: Self.closeness(found, weights)
            default: Self.frequency(found, weights)
            }
        let length: Int = entries.reduce(0) { $0 + max($1.positions.count, 1) }
        let divisors: [(bit: Int, value: Double)] = [
            (1, log2(Double(length + 1))), (2, Double(length)), (8, Double(entries.count)),
            (16, log2(Double(entries.count + 1))),
        ]
        for (bit, value) in divisors where scaling & bit != 0 { rank = Float(Double(rank) / value) }
        return scaling & 32 == 0 ? rank : rank / (rank + 1)
    }

    /// Ranks by how often the terms occur. A word's nth occurrence counts 1/n² of its weight, but the heaviest counts
    /// in full. The total is divided by π²/6, the sum of all 1/n².
    private static func frequency(_ found: [[[Position]]], _ weights: [Float]) -> Float {
        var rank: Float = 0
        for positions in found.joined() {
            let own: [Float] = positions.isEmpty ? [weights[0]] : positions.map { weights[$0.weight] }
            let shares: [Float] = own.enumerated().map { $1 / Float(($0 + 1) * ($0 + 1)) }
            let heaviest: Int = own.indices.max { own[$0] < own[$1] } ?? 0
            let sum: Float = own[heaviest] + shares.reduce(0, +) - shares[heaviest]
            rank = Float(Double(rank) + Double(sum) / 1.644_934_066_85)
        }
        return rank / Float(found.count)
    }

    /// Ranks by how close the terms are to each other. Each pair of occurrences of two terms gives a probability that
    /// falls with their distance, and the rank combines these as independent chances.
    private static func closeness(_ found: [[[Position]]], _ weights: [Float]) -> Float {
        var (rank, earlier): (Float?, [[Position]]) = (nil, [])
        for words in found {
            let known: [[Position]] = words.map { $0.isEmpty ? [Position(Position.last)] : $0 }
            for (own, others) in known.flatMap({ own in earlier.map { (own, $0) } }) {
                for (first, second) in own.flatMap({ first in others.map { (first, $0) } }) {
                    let distance: Int = abs(first.number - second.number)
                    guard distance > 0 || first.number == Position.last else { continue }
                    let curve: Double = 1.005 + 0.05 * exp(Double(min(distance, 100)) / 1.5 - 2)
                    let nearness: Float = (1...100).contains(distance) ? Float(1 / curve) : 1e-30
                    let chance: Float = (weights[first.weight] * weights[second.weight] * nearness).squareRoot()
                    rank = rank.map { Float(1 - (1 - Double($0)) * (1 - Double(chance))) } ?? chance
                }
            }
            earlier += known.suffix(1)
        }
        return rank ?? 1e-20
    }
}
