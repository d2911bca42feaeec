import Glibc
import Synchronization

/// Writes batches as a ``RawBatch``, and later folds them into the database.
extension EmbeddedLog {
    /// The version of a log while it may have raw batches. So builds that do not know them refuse to open it.
    static let rawVersion: Int64 = 2
    /// Others wait while an append writes its files, so its further batches are compressed.
    private static let rawAppendBytesMax: Int = 32 << 20
    private static let foldedBytesAtOnce: Int = 32 << 20
    /// So long a stop folds. The next start does the rest.
    private static let closingTime: Duration = .seconds(10)
    /// So long an older build may take to start again.
    private static let returnMicroseconds: Int64 = 600_000_000

    private var rawFolder: String { path + RawBatch.folderEnding }

    /// The size of the raw batches of all processes.
    package var rawBytes: Int { opening.rawBytes }

    /// Whether raw batches must be folded although the cores are busy.
    package var needsRoom: Bool { reserve.freeBytes < options.rawBytesMax }

    /// How many bytes the next append may write raw.
    var rawRoom: Int {
        min(options.rawBytesMax - rawBytes, reserve.freeBytes - 2 * options.rawBytesMax, Self.rawAppendBytesMax)
    }

    /// Looks for processes that cannot read raw batches. Returns whether there has been one of late.
    private func noteOlderBuilds() -> Bool {
        let now: Int64 = options.now()
        if opening.hasOlderProcess { rawFrom.store(now + Self.returnMicroseconds, ordering: .relaxed) }
        return now < rawFrom.load(ordering: .relaxed)
    }

    /// Within the append's transaction. nil if the batch must be compressed after all.
    func writeRaw(_ records: RecordSet, at place: BatchCodec.Place, _ connection: SQLiteConnection) throws(LogError)
        -> RawBatch?
    {
        if try connection.number("PRAGMA user_version") != Self.rawVersion || access(rawFolder, F_OK) != 0 {
            guard !noteOlderBuilds(), mkdir(rawFolder, 0o700) == 0 || errno == EEXIST else {
                return nil
            }
            guard Self.isSynced(rawFolder + "/..") else { return nil }
            try connection.execute("PRAGMA user_version = \(Self.rawVersion)")
        }
        guard rawRoom > 0, let batch = RawBatch(writing: records, at: place, beside: path) else { return nil }
        opening.rawBytes += batch.bytes
        return Self.isSynced(rawFolder) ? batch : nil
    }

    private static func isSynced(_ folder: String) -> Bool {
        do throws(LogError) { try sync(folder) } catch { return false }
        return true
    }

    /// Compresses some raw batches into the database, and deletes their files. Returns whether there were any.
    /// A damaged one stays as it is, and its readers report it.
    package func foldRawBatches() async throws(LogError) -> Bool {
        // On a full disk, each file must go before the next batch has room.
        let most: Int = needsRoom ? 1 : Self.foldedBytesAtOnce
        var bytes: Int = 0
        for name in try RawBatch.names(beside: path) where bytes < most {
            let found: (RawBatch, [UInt8])? = try await query { connection throws(LogError) in
                guard let batch: RawBatch = try .owner(of: name, connection) else { return nil }
                return try batch.folded(beside: connection.path).map { (batch, $0) }
            }
            guard let (batch, blob) = found else { continue }
            try await write(bytes: blob.count) { connection throws(LogError) in
                // An erasure may have overwritten it meanwhile.
                guard try RawBatch.owner(of: name, connection) != nil else { return }
                try Schema.replace(batch.place, by: blob, connection)
            }
            bytes += batch.bytes
        }
        _ = try await deleteUnusedFiles()
        return bytes > 0
    }

    /// Deletes the raw files that no batch has any more. Returns false if a reader may still need them.
    package func deleteUnusedFiles() async throws(LogError) -> Bool {
        _ = noteOlderBuilds()
        let mayHaveAny: Bool = try await query { connection throws(LogError) in
            if try connection.number("PRAGMA user_version") == Self.rawVersion { return true }
            return try !RawBatch.names(beside: connection.path).isEmpty
        }
        guard mayHaveAny else { return true }
        // An append writes its files and their rows in one turn, so this sees both or neither.
        let unused: [String] = try await write { [self] connection throws(LogError) in
            var unused: [String] = []
            var bytes: Int = 0
            for name in try RawBatch.names(beside: path) {
                if let batch: RawBatch = try .owner(of: name, connection) {
                    bytes += batch.bytes
                } else {
                    unused.append(name)
                }
            }
            if unused.isEmpty { opening.rawBytes = bytes }
            if unused.isEmpty, bytes > 0 { return [] }
            // After this commit, no earlier one can come back whose sync has failed.
            try connection.run(CommitNumber.next)
            if unused.isEmpty {
                try connection.execute("PRAGMA user_version = \(Self.formatVersion)")
                rmdir(rawFolder)
            }
            return unused
        }
        guard !unused.isEmpty else { return true }
        let areDeleted: Bool = try await committer.onCheckpointer { [rawFolder] checkpoint throws(LogError) in
            guard try checkpoint.outlastReaders() else { return false }
            for file in unused.map({ "\(rawFolder)/\($0)" }) where unlink(file) != 0 && errno != ENOENT {
                throw LogError(.storage, "cannot delete \(file): \(String(cString: strerror(errno)))")
            }
            return true
        }
        return areDeleted ? try await deleteUnusedFiles() : false
    }

    /// A log that no node uses should be small, and readable for every release.
    func foldBeforeClosing() async {
        let end: ContinuousClock.Instant = .now + Self.closingTime
        do throws(LogError) {
            while options.rawBytesMax > 0, opening.isFree(.open), .now < end {
                if try await !foldRawBatches(), try await deleteUnusedFiles() { return }
            }
        } catch {
            // Nothing is lost. The next node folds them.
        }
    }
}

extension Checkpoint {
    /// Returns true once no process reads an earlier state.
    fileprivate func outlastReaders() throws(LogError) -> Bool {
        do throws(LogError) {
            _ = try copy()
            return try startOver(before: .max / 2)
        } catch  where error.code == .diskFull {
            // Only these files can make room. A reader that loses one is told to read again.
            return true
        }
    }
}
