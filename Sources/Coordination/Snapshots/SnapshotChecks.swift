internal import Actors
internal import Dataflow
package import Log
internal import Logging

// Verifies snapshots, so that damage is found before a recovery depends on them.

/// The result of verifying a snapshot: the totals of its files, all of which were read.
package struct SnapshotCheck: Sendable, Hashable, Codable {
    package var epoch: Epoch
    package var files: Int
    package var rows: Int
    package var bytes: Int
    /// How many views were compared with a replay, or nil if no comparison was asked for.
    package var views: Int?
}

/// Verifies snapshots by reading their files, for administrators and before older snapshots are deleted. If the newest
/// snapshot depends on a damaged one, the driver is asked to replace it.
@NodeActor final class SnapshotChecks {
    private let context: NodeContext
    private let control: ControlLog
    private let snapshots: Snapshots
    private let replays: Replays
    private let changes: CatalogChanges
    /// Whether a snapshot is being compared with the log. Only one comparison runs at a time, because it takes as much
    /// memory as the pipeline.
    private var isReplaying = false

    nonisolated init(
        _ context: NodeContext, control: ControlLog, snapshots: Snapshots, replays: Replays, changes: CatalogChanges
    ) {
        self.context = context
        self.control = control
        self.snapshots = snapshots
        self.replays = replays
        self.changes = changes
    }

    private var state: ControlState { control.state }

    /// Reads all files of a snapshot. With `replays`, also replays the log, and compares the rows of all views.
    ///
    /// - Throws: ``CoordinationError`` that names the first file that is missing or damaged, or a view with other rows.
    func verify(_ epoch: Epoch, replays: Bool) async throws(CoordinationError) -> SnapshotCheck {
        let held = try await snapshots.hold(epoch, for: "a check of a snapshot")
        defer { held.release() }
        let manifest = held.manifest
        let store = try snapshots.storeAside()
        let files = manifest.allFiles
        var check = SnapshotCheck(epoch: epoch, files: files.count, rows: 0, bytes: 0)
        do throws(SnapshotError) {
            (check.rows, check.bytes) = try await store.verify(files)
        } catch {
            if error.isTemporary { throw CoordinationError(.log, error.message) }
            context.logger.error("a snapshot is damaged", metadata: ["epoch": "\(epoch)", "error": "\(error.message)"])
            snapshots.note(manifest, damage: error.message)
            if state.snapshots.last?.allFiles.contains(where: files.contains) == true { await reportDamage() }
            throw CoordinationError(.sourceFailed, error.message)
        }
        snapshots.note(manifest, damage: nil)
        guard replays else { return check }
        guard !isReplaying else {
            throw CoordinationError(.logBusy, "another snapshot is being compared; try again soon")
        }
        isReplaying = true
        defer { isReplaying = false }
        check.views = try await self.replays.compare(manifest)
        return check
    }

    private func reportDamage() async {
        do throws(CoordinationError) {
            try await changes.ask(.replaceSnapshot)
        } catch {
            context.logger.warning(
                "the next snapshot may be an increment on top of a damaged snapshot; check that snapshot with `dataprism verify --snapshot EPOCH`",
                metadata: ["error": "\(error.message)"])
        }
    }
}
