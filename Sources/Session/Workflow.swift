package import Coordination
package import Dataflow
package import SQL

/// A job of several steps that survives the failure of any node, because its state is a ``JobRecord`` in the control
/// log.
///
/// A session only writes the first record, and waits; the driver takes the steps. Each workflow has a function without
/// side effects that says which step is due, so a new driver can continue at any step.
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
