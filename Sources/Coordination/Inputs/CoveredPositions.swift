package import Dataflow
package import Log

/// Tells a client how up to date an answer is, in the terms of the systems that the data comes from: for example, "this
/// answer has all changes of the connection `shop` up to the PostgreSQL LSN 0/16B3748".
///
/// There is one entry for each source under the queried relations. The client can pass the positions to a later query's
/// `wait_for` option, to get an answer that is at least as new.
package struct CoveredPositions: Hashable, Sendable {
    package struct Entry: Hashable, Sendable {
        /// The connection's name, or the source's if it has no connection.
        package var name: String
        /// An LSN, a set of GTIDs, or offsets of Kafka's partitions.
        package var position: String
        /// The tables whose changes the position counts.
        var tables: [RelationID]
    }

    /// The positions, ordered by name. A source is left out while its position is not known.
    package var entries: [Entry] = []

    package init() {}

    /// The positions in the form that `wait_for` takes. nil if there are none.
    package var text: String? {
        entries.isEmpty ? nil : entries.map { "\($0.name)=\($0.position)" }.joined(separator: "; ")
    }

    /// The positions that a client may learn. A position counts the changes of all rows, so it is only for clients who
    /// may read all rows of its tables.
    package func shown(to rights: Rights?) -> CoveredPositions {
        guard let rights, !rights.mayDoAll else { return self }
        var shown: CoveredPositions = self
        shown.entries.removeAll { entry in !entry.tables.allSatisfy { rights.allows(.read($0)) } }
        return shown
    }
}

extension NodeRuntime {
    /// The positions that the epoch with this frontier covers, for the sources under `relations`. Calls for the same
    /// frontier and sources share their work. Pass the result through ``CoveredPositions/shown(to:)`` for each client.
    package nonisolated func positions(coveredBy frontier: Frontier, under relations: [RelationID]) async
        -> CoveredPositions
    {
        await sourcePositions.positions(coveredBy: frontier, under: relations)
    }
}
