package import Coordination
package import Dataflow
package import SQL
package import Session

/// Registers the statements and background jobs that correct data after it has reached the log: *amending* a table
/// (cancelling accepted records, or admitting refused records), *replaying* views (computing them again), and erasing
/// records for good. It also gives sessions the entry points with which they make amendments themselves.
package struct CorrectionFeature: AmendingFeature {
    package let statements: [any CustomStatement.Type] = [
        Replay.self, Backfill.self, RetryLetters.self, CorrectLetters.self, DismissLetters.self, UndoAmendment.self,
        Erase.self, AlterTable.self,
    ]

    package init() {}

    package func jobs(in catalog: Catalog, _ sessions: Sessions) -> [JobOrder] {
        catalog.releases.erasures.map(\.head).map {
            ErasureWorkflow(sessions: sessions, number: $0.number).order("erasure", of: $0.source)
        }
            + catalog.releases.replays.map(\.head).map {
                ReplayWorkflow(sessions: sessions, number: $0.number).order("replay", of: $0.source)
            }
            + catalog.releases.jobs.compactMap(\.feature).filter(\.isRunning).map(\.head).map {
                AbandonedKeyJob(sessions: sessions, number: $0.number).order("primary key", of: $0.source)
            }
    }

    package func prepare(_ all: [PendingAmendment], acceptsLoss: Bool, _ context: Action.Context)
        async throws(SessionError) -> [AmendedTable]
    {
        try await context.prepare(all, acceptsLoss: acceptsLoss)
    }

    package func amend(_ tables: [AmendedTable], acceptsLoss: Bool, _ context: Action.Context)
        async throws(SessionError) -> String
    {
        try await context.amend(tables, acceptsLoss: acceptsLoss)
    }

    package func operations(
        amending tables: [AmendedTable], acceptsLoss: Bool, _ catalog: Catalog, _ context: Action.Context
    ) async throws(SessionError) -> ([CatalogOperation], notices: [String]) {
        let (draft, told): (ReleaseDraft, String) = try await context.draft(
            of: tables, catalog, narrows: false, acceptsLoss: acceptsLoss)
        let operations: [CatalogOperation]
        do throws(SessionError) {
            operations = try await context.drafts.operations(of: draft, catalog, context.backend) ?? []
        } catch {
            throw error.code == .objectInUse ? SQLSession.concurrent("another change of its tables has begun") : error
        }
        guard case .job(.release(let release))? = operations.last else {
            throw SQLSession.concurrent("its tables were changed")
        }
        return (operations, [told] + catalog.dispositions(ofRivalsOf: release))
    }
}

typealias CorrectionServices = any AccessService & AppendService & CatalogService & ErasureService & ReplayService
    & RowService
    & SnapshotService & StatusService

extension Sessions {
    var services: CorrectionServices { allServices }
}

extension Action.Context {
    var services: CorrectionServices { sessions.services }
}
