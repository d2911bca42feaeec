package import Actors
package import Dataflow

// An error of a sink, a source or a recorded function may quote a row, or repeat what another system has said about
// one. Operators manage these connectors and see their status, but may not be allowed to read the rows. This file
// replaces such error messages for clients who lack that right.

/// Filters connectors' errors by what this client may read.
extension Rights {
    /// The start of each message which says that a connector has paused because its owner lacks a right.
    package static let pausePrefix: String = "it runs with the rights of its owner"

    /// Errors that begin with these words come up before any row is sent or read.
    private static let harmlessPrefixes: [String] = [
        pausePrefix, "cannot post to ", "sinks may not post to ",
    ]

    /// The error of a connector, as far as the client may read it. Errors of other relations stay as they are.
    package func shown(error: String, of relation: Relation) -> String {
        guard !Self.harmlessPrefixes.contains(where: error.hasPrefix), !mayReadRows(inErrorsOf: relation) else {
            return error
        }
        return "the message may quote a row, so it is shown only to the owner and to those with SELECT and HISTORY"
    }

    package func shown(_ given: ConnectorStatus, of relation: Relation) -> ConnectorStatus {
        var status: ConnectorStatus = given
        status.lastError = given.lastError.map { shown(error: $0, of: relation) }
        status.notes = given.notes?.map { shown(error: $0, of: relation) }
        status.tasks = given.tasks?.map { shown($0, of: relation) }
        return status
    }

    /// Whether the client may read the rows that a relation's errors may quote. An error stays when its row has
    /// changed, so it counts as history.
    private func mayReadRows(inErrorsOf relation: Relation) -> Bool {
        guard relation.kind == .sink else {
            return relation.schema == nil || allows(.own(relation.id)) || allows(.readDeadLetters(relation.id))
        }
        guard let input: Relation = policy.catalog.input(ofSink: relation) else { return mayDoAll }
        return allows(.own(relation.id))
            ? allows(.readSome(input.id, column: nil)) : allows(.read(input.id)) && allows(.history(input.id))
    }
}
