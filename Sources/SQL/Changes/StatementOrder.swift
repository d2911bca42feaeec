internal import Dataflow

/// Sorts the statements of a pipeline so that each comes after the statements that create what it names. Users can
/// therefore write them in any order.
///
/// The sort uses no catalog, because only a node knows the columns of some sources. It goes by the names in the syntax
/// trees, and a name may turn out to be a table of WITH or something built in. If the names form a cycle, such a
/// doubtful name is ignored.
package enum StatementOrder {
    package struct Cycle: Error {
        /// The places of statements. Each reads the next, and the last one reads the first.
        package let places: [Int]
    }

    /// The places of the statements, in an order in which they can run.
    package static func of(_ statements: [ParsedStatement]) throws(Cycle) -> [Int] {
        let headers: [CreateHeader?] = statements.map { CreateHeader($0.text) }
        var places: [String: [Int]] = [:]
        var functions: [String: [Int]] = [:]
        for case (let place, let header?) in headers.enumerated() {
            if header.kind == .function {
                functions[String(header.name.text.prefix { $0 != "(" }), default: []].append(place)
            }
            places[header.name.text, default: []].append(place)
        }
        // For each statement, the statements whose relations it names, and whether it certainly means these relations.
        var needs: [[Int: Bool]] = statements.map { statement in
            var found: [Int: Bool] = [:]
            for mention in DefinitionSyntax(statement.text)?.mentions ?? [] {
                let owner: NameSyntax = mention.name.ownerOfDeadLetters ?? mention.name
                for other in (mention.role == .function ? functions : places)[owner.text] ?? [] {
                    found[other] = found[other] == true || mention.role == .relation
                }
            }
            return found
        }
        var readers: [[Int]] = headers.map { _ in [] }
        for place in needs.indices {
            needs[place][place] = nil
            for input in needs[place].keys { readers[input].append(place) }
        }
        var order: [Int] = statements.indices.filter { statements[$0].isPrelude }
        var waiting: [Int] = headers.indices.filter { headers[$0] != nil }
        while let first: Int = waiting.first {
            guard let next: Int = waiting.first(where: { needs[$0].isEmpty }) else {
                let ring: [Int] = cycle(from: first, needs)
                let doubtful = zip(ring, ring.dropFirst() + ring).filter { needs[$0][$1] == false }
                guard let (reader, input) = doubtful.min(by: <) else {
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
        let rest: [Int] = headers.indices.filter { headers[$0] == nil && !statements[$0].isPrelude }
        return order + rest.filter { statements[$0].words(1) == ["create"] }
            + rest.filter { statements[$0].words(1) != ["create"] }
    }

    private static func cycle(from start: Int, _ needs: [[Int: Bool]]) -> [Int] {
        var (path, next): ([Int], Int) = ([], start)
        while !path.contains(next) {
            path.append(next)
            next = needs[next].keys.min() ?? next
        }
        return Array(path.drop { $0 != next })
    }
}

extension ParsedStatement {
    /// The full name of the relation that it creates. That of a function has its parameters' types.
    package var createdName: String? { CreateHeader(text)?.name.text }

    /// Whether the statement creates a schema or a connection.
    var isPrelude: Bool { [["create", "schema"], ["create", "connection"]].contains(words(2)) }
}
