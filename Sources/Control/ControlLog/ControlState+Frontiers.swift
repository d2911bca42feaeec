internal import Actors
internal import Cluster
internal import Dataflow
package import Log

// A frontier says how far the pipeline has read, by one offset for each partition of each topic. Snapshots store
// frontiers for a long time. Meanwhile a topic may be deleted, and a new topic of the same name begins at offset 0, so
// the old offsets must not be applied to it. These functions reduce a stored frontier to the topics that are still the
// same.
//
// The file also has `ByCatalog`, a small cache for any value that is derived from the catalog.

extension ControlState {
    /// The topic with this ``Topic/frontierName``.
    package func topic(inFrontiers name: String) -> Topic? {
        let own: Topic? = topics[name] ?? name.lastIndex(of: "@").flatMap { topics[String(name[..<$0])] }
        return own?.frontierName == name ? own : nil
    }

    /// Returns the part of a frontier that is still valid. The frontier was taken when the control state had `version`,
    /// so topics that were dropped or created since then are left out.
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
