internal import Actors
package import Coordination
package import Dataflow
internal import Log
internal import SQL
package import Session

/// Deploys changes of the pipeline's SQL without interrupting readers, with the rights of one client. Each such
/// deployment, whether of a whole SQL file or of one `ALTER TABLE`, is called a release.
///
/// The user's statements (``ReleaseDraft``) are compiled into a ``ReleasePlan``. Staging builds the new versions of the
/// affected relations beside the running ones. A switch (``ReleaseExchange``) lets the new versions serve, and keeps
/// the old ones running for a while, so that a rollback is possible. A harmful effect, such as a dropped column, blocks
/// a step until the user accepts it (``Consent``).
///
/// A `Releaser` keeps no state between steps: all that is known about a release is in the catalog. Each step is
/// computed for one version of the catalog, and is computed again if another change came first. This file has those
/// common parts, and the extensions have the steps. ``ReleaseWorkflow`` takes the steps that follow without a user.
package struct Releaser: Sendable {
    let backend: SessionBackend
    /// The project in whose folder the client is. A step that names no release refers to this project's releases.
    package var project: String?
    /// The ids of the effects that the client accepts with this step, besides those stored in the release.
    var accepted: [String] = []
    /// The effects that the settings of a project accept. See ``Release/File/spentIDs``.
    var acceptedOnce: [String] = []
    /// Whether the gate's rules are ignored. Harmful effects still need consent.
    var isForced: Bool = false
    var services: ReleaseServices { backend.sessions.services }

    /// For how many microseconds the other version of a file's release runs on, unless the user says otherwise.
    package static let standardKeep: Int64 = 3_600_000_000
    private static let conflictsMax: Int = 100

    package init(_ backend: SessionBackend) { self.backend = backend }

    package init(_ sessions: Sessions, for client: Client) { backend = SessionBackend(sessions, for: client) }

    package func agreeing(to options: ReleaseOptions) -> Releaser {
        var releaser: Releaser = self
        releaser.accepted = options.accepted
        releaser.acceptedOnce = options.acceptedOnce
        releaser.isForced = options.force
        return releaser
    }

    /// Runs `step` on the newest catalog, and again if another change came first or if it returns nil.
    func retrying<Value>(
        _ step: (Catalog, Int64) async throws(SessionError) -> Value?
    ) async throws(SessionError) -> Value {
        var conflicts: Int = 0
        while !Task.isCancelled {
            let (catalog, version): (Catalog, Int64) = await backend.catalog()
            do {
                if let value: Value = try await step(catalog, version) { return value }
            } catch {
                conflicts += 1
                guard error.origin == .node(.conflict), conflicts < Self.conflictsMax else { throw error }
                try await readControlLog()
            }
        }
        throw .cancelled
    }

    private func readControlLog() async throws(SessionError) {
        do throws(CoordinationError) { try await services.readControlLog() } catch { throw SessionError(error) }
    }

    /// Makes a change of the catalog, and returns once this node has applied it.
    func change(
        _ operations: [CatalogOperation], access: [AccessOperation] = [], of release: Release? = nil,
        after version: Int64
    ) async throws(SessionError) {
        guard !operations.isEmpty else { return }
        try await backend.change(operations, access: access, of: release, after: version)
        let watch: EventWatch = services.watch(of: .catalog)
        while await backend.catalog().version == version { try await watch.wait() }
    }

    /// Makes a change that drops versions, and returns once this node has the change.
    package func drop(_ operations: [CatalogOperation], after version: Int64) async throws(SessionError) {
        // A view that was built from the rows of a join needs that join until a snapshot has the view.
        let state: CatalogState = await backend.catalog().0.state
        let dropped = Set(operations.dropped)
        if !state.joinInputs(lentTo: state.nodes.filter { !dropped.contains($0.owner) }).isEmpty {
            do throws(CoordinationError) { _ = try await services.makeSnapshot() } catch { throw SessionError(error) }
        }
        do throws(SessionError) { try await change(operations, after: version) } catch {
            // A sink needs its former tables until a snapshot has it.
            guard error.origin == .node(.refused) else { throw error }
            let refusal: SessionError = error
            do throws(CoordinationError) { _ = try await services.makeSnapshot() } catch { throw refusal }
            try await change(operations, after: version)
        }
    }

    /// Returns the release with this number.
    ///
    /// - Throws: why it was discarded.
    static func release(_ number: Int, in catalog: Catalog) throws(SessionError) -> Release {
        let release: Release? = catalog.releases[number]
        if let release, release.state != .discarded { return release }
        if let failure: Release.Failure = release?.failure { throw SessionError(failure, release?.note ?? "") }
        throw SessionError.refusal("release \(number) was discarded\(release?.note.map { ": \($0)" } ?? "")")
    }
}
