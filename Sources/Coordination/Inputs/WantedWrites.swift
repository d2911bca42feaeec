package import Actors
package import Dataflow
package import Log

/// Views are updated a moment after a write, so a client that wants to read its own writes names them with its query.
/// This type parses and holds that list. An entry is either a token, which Dataprism returned for an earlier write or
/// answer, or a position in a source's system, such as a PostgreSQL LSN. ``SourcePositions`` then waits until the views
/// have these writes.
package struct WantedWrites: Sendable {
    /// A position, and the connection or source that the client has named for it.
    package struct Position: Sendable {
        var name: String?
        var position: ExternalPosition
    }

    /// The offsets of the log that the client's tokens ask for.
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
