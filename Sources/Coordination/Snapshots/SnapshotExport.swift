internal import Actors
internal import Log

// A snapshot is the saved state of the pipeline's operators, from which a node starts without processing the whole
// event log again. This file exports a snapshot as one file, which can be kept elsewhere and imported if the snapshot's
// own files are lost. A snapshot fits only the event log whose records it was computed from, so the exported file has a
// header with which an import checks that.

/// The header of a ``SnapshotArchive``, which says which snapshot of which log it contains. This is a stored format.
struct SnapshotLabel: Codable {
    /// The log's identity.
    var log: String
    var manifest: SnapshotManifest
    /// The bytes of each of the manifest's files, in their order.
    var sizes: [Int]
    /// By partition, when the last record that the snapshot covers was appended. A log that was restored from a backup
    /// keeps its identity, but may have other records at the same offsets. An import detects such a log by comparing
    /// these times with the log's own.
    var times: [String: Int64]

    /// Whether the label is safe to import: it names only files inside the store, and its numbers are in the ranges
    /// that nodes write. For example, a node writes at most 64 files in a chain of incremental snapshots.
    var isValid: Bool {
        Self.isValid(manifest)
            && manifest.files.count <= 64 && sizes.count == manifest.allFiles.count
            && sizes.allSatisfy { $0 > 0 && $0 < 1 << 40 }
    }

    static func isValid(_ manifest: SnapshotManifest) -> Bool {
        (manifest.run + (manifest.earlier ?? []).map(\.name).joined()).allSatisfy {
            $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-")
        }
            && manifest.time >= 0 && (-1..<Int64.max / 2).contains(manifest.controlVersion)
            && (1...65_536).contains(manifest.workers) && (manifest.cold ?? []).allSatisfy(SnapshotFile.isCold)
    }
}

/// A running export of a snapshot as one file. Send `head` first, and then the results of ``next()``. The snapshot's
/// files are held as long as this value exists.
package struct SnapshotExport: Sendable {
    /// The file's first chunk.
    package let head: [UInt8]
    /// The size of all chunks.
    package let bytes: Int
    fileprivate let files: OutgoingFiles
    fileprivate let hold: ExportHold

    /// Returns the next chunk after `head`, or nil at the end.
    package func next() async throws -> [UInt8]? { try await files.next() }
}

/// Holds a snapshot until the last copy of its export is released.
private final class ExportHold: Sendable {
    let held: Snapshots.Held

    init(_ held: Snapshots.Held) { self.held = held }

    deinit { Task { [held] in await held.release() } }
}

extension Snapshots {
    /// Begins to export a snapshot.
    ///
    /// - Throws: ``CoordinationError`` that names the first file that is missing or damaged.
    func export(_ epoch: Epoch) async throws(CoordinationError) -> SnapshotExport {
        await control.readUpdates()
        let hold = ExportHold(try await hold(epoch, for: "an export"))
        let manifest = hold.held.manifest
        // This second handle on the snapshot store has its own thread, so a long export does not delay new snapshots.
        let files = OutgoingFiles(try storeAside())
        let sizes: [Int]
        do throws(SnapshotError) {
            sizes = try await files.open(manifest.allFiles)
        } catch {
            throw CoordinationError(error.isTemporary ? .log : .sourceFailed, error.message)
        }
        let head = try await exportHead(of: manifest, sizes: sizes)
        return SnapshotExport(head: head, bytes: sizes.reduce(head.count, +), files: files, hold: hold)
    }

    func exportHead(of manifest: SnapshotManifest, sizes: [Int]) async throws(CoordinationError) -> [UInt8] {
        let label = SnapshotLabel(
            log: try await logIdentity(), manifest: manifest, sizes: sizes, times: try await lastTimes(of: manifest))
        let bytes: [UInt8] = try ControlCodec.encodeValue(label)
        guard label.isValid, bytes.count <= SnapshotArchive.labelBytesMax else {
            throw CoordinationError(
                .tooLarge,
                "no import would take the snapshot of epoch \(manifest.epoch): an export has at most 65,536 workers, 1 TB in a file, and 64 MB of offsets. Use `dataprism backup create`"
            )
        }
        return SnapshotArchive.head(label: bytes)
    }

    func logIdentity() async throws(CoordinationError) -> String {
        guard let log = context.stored else { return "" }
        // `once` calls the log without retrying, so that the client learns of a failure at once.
        return try await context.once { () async throws(LogError) in try await log.identity() }
    }

    /// Returns the values for ``SnapshotLabel/times``, as far as the log still has these records.
    func lastTimes(of manifest: SnapshotManifest) async throws(CoordinationError) -> [String: Int64] {
        let stored = Set(control.state.orderedTopics.filter(\.plan.origin.isStored).flatMap(\.partitions))
        // The frontier says up to which offset of each partition the snapshot has read.
        guard let frontier: Frontier = control.state.frontier(of: manifest) else {
            throw CoordinationError(.refused, "the snapshot of epoch \(manifest.epoch) names no frontier; use another")
        }
        var ends = frontier.offsets.filter { stored.contains($0.key) }
        ends[SystemTopic.control] = manifest.controlVersion + 1
        var times: [String: Int64] = [:]
        for (partition, end) in ends {
            let batches = try await context.once { () async throws(LogError) in
                try await (context.archived?.recent ?? context.log).last(1, of: partition, below: end)
            }
            times[partition.description] = batches.last { $0.records.count > 0 }?.appendTime
        }
        return times
    }
}
