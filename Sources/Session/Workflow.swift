package import Coordination
package import Dataflow
package import SQL

/// Some statements start work of many steps that must be finished even if the client disconnects or a node fails. A
/// `Workflow` is a background job for such work. It keeps its whole state in a ``JobRecord`` in the control log, the
/// durable log of catalog changes that all nodes read.
///
/// The client's session only writes the first record, and waits. The steps are taken by the driver, the one node that
/// leads the cluster's processing, which calls `advance` with the newest record. Each workflow derives the step that is
/// due with a function without side effects, so another node that becomes the driver can continue at any step.
package protocol Workflow: Job {
    associatedtype Record

    /// Extracts this workflow's kind of record from a ``JobRecord``, or returns nil for another kind.
    static var record: (JobRecord) -> Record? { get }
    var sessions: Sessions { get }
    /// The number of the workflow's ``JobRecord``.
    var number: Int { get }

    mutating func advance(_ record: Record, _ catalog: Catalog, _ version: Int64) async throws(SessionError) -> Wake
}

extension Workflow {
    package mutating func step() async throws -> Wake {
        let (catalog, version) = await sessions.runtime.catalog()
        guard let record: Record = catalog.releases.job(number).flatMap(Self.record),
            await sessions.runtime.findsRows
        else {
            return .on(.catalog, within: .seconds(1))
        }
        return try await advance(record, catalog, version)
    }

    package func order(_ kind: String, of source: String) -> JobOrder {
        JobOrder(kind, of: source, key: "\(number)", self)
    }
}
