internal import Actors
internal import Commands
internal import Connectors
internal import Coordination
internal import Log

/// Makes a consistent copy of an embedded (SQLite) log and its snapshots, for a backup or a move, while nodes go on
/// using them. It notes what the log contains at one moment, and then copies those records and snapshot files. The
/// nodes may delete some of them before they are copied. The capture then picks a newer moment, and copies only what is
/// still missing.
struct LogCapture {
    let cut: LogImage
    let check: StartCheck
    /// The spans of records that make up the log at the captured moment, in order.
    let spans: [LogSpan]

    /// - Parameters:
    ///   - copied: spans that the copy has already.
    ///   - take: stores a chunk.
    init(
        _ source: LogSource, copied: [LogSpan], _ files: inout SnapshotFiles,
        take: (LogSpan, LogChunk) async throws -> Void
    ) async throws {
        var copied = copied
        var earlier: StartCheck?
        for _ in 0..<LogSource.roundsMax {
            let cut = try source.cut()
            let check = try StartCheck(cut.outline, connectors: .shared, after: earlier)
            earlier = check
            var isWhole = try await files.read(check)
            for var rest in cut.compare(copied).lacking {
                while !rest.isEmpty, let (span, chunk) = try source.take(from: &rest, of: cut) {
                    try await take(span, chunk)
                    copied.append(span)
                }
                isWhole = isWhole && rest.isEmpty
            }
            guard isWhole else { continue }
            (self.cut, self.check, spans) = (cut, check, cut.compare(copied).needed)
            return
        }
        throw Self.tooSlow
    }

    static var tooSlow: CommandFailure {
        CommandFailure(
            "\(LogSource.roundsMax) times in a row, records or snapshots were deleted before they were read; back up to a faster disk or bucket, or keep more snapshots with --snapshots-kept"
        )
    }
}

/// Runs a command's work, and turns an error of the log, the snapshots or the coordination into a one-line
/// ``CommandFailure``.
func reporting<Value>(_ work: () async throws -> Value) async throws -> Value {
    do {
        return try await work()
    } catch let error as LogError {
        throw CommandFailure(error.message)
    } catch let error as SnapshotError {
        throw CommandFailure(error.message)
    } catch let error as CoordinationError {
        throw CommandFailure(error.message)
    }
}
