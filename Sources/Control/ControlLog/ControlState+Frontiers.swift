internal import Actors
internal import Cluster
internal import Dataflow
package import Log

// Maps the names in a frontier (one offset for each partition) to the topics that exist now. A topic that no table
// reads may be deleted, and a new topic of the same name begins at offset 0. So the offsets in an old frontier must not
// be applied to the new topic.

extension ControlState {
    /// The topic with this ``Topic/frontierName``.
    package func topic(inFrontiers name: String) -> Topic? {
        let own: Topic? = topics[name] ?? name.lastIndex(of: "@").flatMap { topics[String(name[..<$0])] }
        return own?.frontierName == name ? own : nil
    }

    /// Returns the part of a frontier, taken at the control log's `version`, whose topics have been read ever since.
    package func part(of frontier: Frontier, since version: Int64) -> Frontier {
        frontier.part(
            of: frontier.topics.filter { name in
                name == SystemTopic.clock.topic || topic(inFrontiers: name)?.createdVersion ?? .max <= version
            })
    }

    /// Returns a snapshot's frontier, limited to the topics that still exist. Returns nil if the frontier cannot be
    /// read.
    package func frontier(of snapshot: SnapshotManifest) -> Frontier? {
        Frontier(token: snapshot.frontier).map { part(of: $0, since: snapshot.controlVersion) }
    }
}

/// Caches a value that is derived from the catalog, and computes it again only after the catalog has changed.
package struct ByCatalog<Value: Sendable>: Sendable {
    private var known: (version: Int64, value: Value)?

    package init() {}

    package mutating func callAsFunction(_ state: ControlState, _ make: (ControlState) -> Value) -> Value {
        if let known, known.version == state.catalogVersion { return known.value }
        let value: Value = make(state)
        known = (state.catalogVersion, value)
        return value
    }
}
