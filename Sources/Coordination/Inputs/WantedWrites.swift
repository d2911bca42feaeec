package import Actors
package import Dataflow
package import Log

/// The writes that a reader must see before it answers: tokens of this system, and positions in other systems.
/// ``SourcePositions`` waits for them.
package struct WantedWrites: Sendable {
    /// A position, and the connection or source that the client has named for it.
    package struct Position: Sendable {
        var name: String?
        var position: ExternalPosition
    }

    /// What the tokens of pushes and answers ask for.
    package var frontier = Frontier()
    package private(set) var positions: [Position] = []
    /// Whether the reader waits for everything that the sources' systems have committed by now.
    package var includesEnds: Bool = false

    package init() {}

    /// Adds a token, or a position that may follow a name and `=`. Returns false if the text is neither.
    package mutating func add(_ text: Substring) -> Bool {
        let cut = text.lastIndex(of: "=")
        let value = String((cut.map { text[$0...].dropFirst() } ?? text).filter { !$0.isWhitespace })
        if cut == nil, let token = Frontier(clientToken: value) {
            frontier = frontier.merging(token)
            return true
        }
        guard let found = ExternalPosition.list(in: value) else { return false }
        let name = cut.map { text[..<$0].split(whereSeparator: \.isWhitespace).joined(separator: " ") }
        positions += found.map { Position(name: name, position: $0) }
        return true
    }
}

/// Why a reader does not get the writes that it waits for.
package enum WaitFailure: Error, Sendable {
    /// No source understands a position of this form, or none that has this name.
    case noSource(ExternalPosition.Form, name: String?)
    /// A position without a name could belong to the servers of several of these tables.
    case ambiguous([(table: RelationID, name: String)])
    case source(RelationID, SourceObstacle)
    /// The log has the writes, but no epoch has covered them in time.
    case noEpoch
}
