package import Coordination
package import Dataflow
package import SQL
package import Session
internal import Synchronization

/// A job whose state is a record in the list of releases, which the control log has.
///
/// The driver runs it, so it goes on whichever node fails. A session only writes the first record, and waits. Each workflow
/// has a function without effects, which says what is due. So any node can go on at any step.
package protocol Workflow: Job {
    var sessions: Sessions { get }
    /// That of its record.
    var number: Int { get }

    mutating func advance(_ release: Release, _ catalog: Catalog, _ version: Int64) async throws(SessionError) -> Wake
}

extension Workflow {
    package mutating func step() async throws -> Wake {
        let (catalog, version) = await sessions.services.catalog()
        guard let release: Release = catalog.releases[number], await sessions.services.findsRows else {
            return .on(.catalog, within: .seconds(1))
        }
        return try await advance(release, catalog, version)
    }

    package func order(_ kind: String, for release: Release) -> JobOrder {
        JobOrder(kind, of: release.source, key: "\(number)", self)
    }
}
