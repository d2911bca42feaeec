internal import Dataflow

/// Puts statements behind those that create what they name.
///
/// It needs no catalog, because only a node knows the columns of some sources. Every word that is the name of another
/// statement counts, whatever kind of statement has it. But columns and aliases may have such names too. So if the
/// words form a cycle, the one that is least likely to be a reference is ignored.
package enum StatementOrder {
    package struct Cycle: Error {
        /// The places of statements. Each reads the next, and the last one reads the first.
        package let places: [Int]
    }

    private enum Certainty: Comparable { case none, possible, likely, certain }

    /// The places of the statements, in an order in which they can run.
    package static func of(_ statements: [ParsedStatement]) throws(Cycle) -> [Int] {
        let texts: [CreateText?] = statements.map { CreateText($0.text) }
        var places: [String: [Int]] = [:]
        for case (let place, let text?) in texts.enumerated() {
            let name: String = text.kind == "FUNCTION" ? text.name.text.prefix { $0 != "(" } + "(" : text.name.text
            places[name, default: []].append(place)
        }
        var needs: [[Int: Certainty]] = texts.map { $0.map { mentions(in: $0, of: places) } ?? [:] }
        var readers: [[Int]] = texts.map { _ in [] }
        for place in needs.indices {
            needs[place][place] = nil
            for input in needs[place].keys { readers[input].append(place) }
        }
        var order: [Int] = statements.indices.filter { statements[$0].isPrelude }
        var waiting: [Int] = texts.indices.filter { texts[$0] != nil }
        while let first: Int = waiting.first {
            guard let next: Int = waiting.first(where: { needs[$0].isEmpty }) else {
                let ring: [Int] = cycle(from: first, needs)
                let edges: [(Certainty, Int, Int)] = zip(ring, ring.dropFirst() + ring).map {
                    (needs[$0][$1] ?? .none, $0, $1)
                }
                guard let (certainty, reader, input) = edges.min(by: <), certainty < .certain else {
                    throw Cycle(places: ring)
                }
                needs[reader][input] = nil
                continue
            }
            waiting.removeAll { $0 == next }
            for reader in readers[next] { needs[reader][next] = nil }
            order.append(next)
        }
        // A comment may be about an index.
        let rest: [Int] = texts.indices.filter { texts[$0] == nil && !statements[$0].isPrelude }
        return order + rest.filter { statements[$0].words(1) == ["create"] }
            + rest.filter { statements[$0].words(1) != ["create"] }
    }

    private static func cycle(from start: Int, _ needs: [[Int: Certainty]]) -> [Int] {
        var (path, next): ([Int], Int) = ([], start)
        while !path.contains(next) {
            path.append(next)
            next = needs[next].keys.min() ?? next
        }
        return Array(path.drop { $0 != next })
    }

    /// What is known inside one pair of brackets.
    private struct Level {
        var isQuery: Bool = false
        var isInFrom: Bool = false
        /// The name that a WITH gives to what the brackets have.
        var name: String?
        /// The names that its own WITH has given so far.
        var locals: Set<String> = []
    }

    private static let clauses: Set<String> = [
        "select", "where", "group", "having", "window", "order", "limit", "union", "intersect", "except", "values",
    ]

    private static func mentions(in text: CreateText, of places: [String: [Int]]) -> [Int: Certainty] {
        let words: [String] = text.wordsWithQuotedBody
        func word(_ place: Int) -> String { words.indices.contains(place) ? words[place] : "" }
        func name(_ place: Int) -> String { word(place).filter { $0 != "\"" } }
        var (levels, found): ([Level], [Int: Certainty]) = ([Level(isQuery: true)], [:])
        for (place, own) in words.enumerated() {
            let (top, before): (Int, String) = (levels.count - 1, word(place - 1))
            if own == "(" { levels.append(Level(name: localName(before: place, words).map(name))) }
            if own == ")", top > 0, let local: String = levels.removeLast().name {
                levels[top - 1].locals.insert(local)
            }
            if own == "select" { levels[top].isQuery = true }
            if clauses.contains(own), before != "." { levels[top].isInFrom = false }
            if own == "from", before != "distinct" { levels[top].isInFrom = levels[top].isQuery }
            guard before != ".", !["(", ")", ","].contains(own), own.first != "'" else { continue }
            let isQualified: Bool = word(place + 1) == "." && word(place + 2) != "dead"
            var full: String = isQualified ? Namespace.fullName(name(place + 2), in: name(place)) : name(place)
            if full.hasSuffix(RelationID.deadSuffix) { full.removeLast(RelationID.deadSuffix.count) }
            if word(place + (isQualified ? 3 : 1)) == "(" {
                for other in places[full + "("] ?? [] { found[other] = .likely }
            }
            guard let others: [Int] = places[full] else { continue }
            let isInFrom: Bool = levels[top].isInFrom && word(place - 2) != "distinct"
            let certainty: Certainty =
                switch before {
                case _ where !isQualified && levels.contains { $0.locals.contains(full) }: .possible
                case "from" where isInFrom, "," where isInFrom, "join": word(place + 1) == "(" ? .likely : .certain
                case "references", "table", "setof": .certain
                case "like" where text.kind == "TABLE", "of", "only", "returns": .likely
                case "(" where levels.dropLast().last(where: \.isQuery)?.isInFrom == true: .likely
                default: text.kind != "FUNCTION" && top == 0 && !words[..<place].contains("as") ? .likely : .possible
                }
            for other in others { found[other] = max(found[other] ?? .none, certainty) }
        }
        return found
    }

    /// The place of the name in `name [(columns)] AS [[NOT] MATERIALIZED] (`.
    private static func localName(before bracket: Int, _ words: [String]) -> Int? {
        var head: ArraySlice<String> = words[..<bracket]
        while head.last == "materialized" || head.last == "not" { head.removeLast() }
        guard head.popLast() == "as" else { return nil }
        return head.last == ")" ? head.lastIndex(of: "(").map { $0 - 1 } : head.indices.last
    }
}

extension CreateText {
    /// The body of a function may be in plain quotes.
    fileprivate var wordsWithQuotedBody: [String] {
        guard kind == "FUNCTION" else { return body }
        return zip([""] + body, body).flatMap { before, word -> [String] in
            guard before == "as", word.first == "'" else { return [word] }
            let inner: [UInt8] = Array(word.dropFirst().dropLast().replacing("''", with: "'").utf8)
            return Self.words(Lexer.tokens(inner)[...], in: inner)
        }
    }
}

extension ParsedStatement {
    /// The full name of the relation that it creates. That of a function has its parameters' types.
    package var createdName: String? { CreateText(text)?.name.text }

    /// Whether it creates a schema or a connection.
    var isPrelude: Bool { [["create", "schema"], ["create", "connection"]].contains(words(2)) }
}
