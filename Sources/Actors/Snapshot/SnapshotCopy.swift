internal import Log
internal import Glibc

/// Copies the files of a snapshot (the saved state of all operators) from one folder or bucket to another, and verifies
/// them on the way. A backup needs this, and so does a restore. The extension also has the plain operations for that
/// work: writing a file atomically, reading a whole file, and listing sizes.
extension SnapshotStore {
    /// The bucket's address or the folder, for messages.
    package nonisolated var address: String { bucket?.address ?? folder }

    /// Copies a file of a snapshot from `source`, and verifies all of it on the way. A node may delete the file
    /// meanwhile.
    ///
    /// - Returns: the file's size, or the reason why the source cannot provide the file.
    /// - Throws: if this store cannot store the file.
    package func copy(_ name: String, from source: SnapshotStore) async throws(SnapshotError) -> Result<
        Int, SnapshotError
    > {
        let local: LocalFiles
        let file: SnapshotFile
        do throws(SnapshotError) {
            local = try await source.local([name])
            file = try SnapshotFile(path: "\(local.folder)/\(name)")
            try file.checkName()
            _ = try file.verify()
        } catch {
            return .failure(error)
        }
        defer { withExtendedLifetime(local) {} }
        try await write(name, count: file.size) { offset throws(SnapshotError) in
            try file.bytes(at: offset, count: min(1 << 20, file.size - offset))[...]
        }
        return .success(file.size)
    }

    /// Stores any bytes under a name, whole or not at all.
    package func write(_ bytes: [UInt8], as name: String) async throws(SnapshotError) {
        try await write(name, count: bytes.count) { bytes[$0...] }
    }

    /// All bytes of a file.
    package func bytes(of name: String) async throws(SnapshotError) -> [UInt8] {
        let local = try await local([name])
        defer { withExtendedLifetime(local) {} }
        let file = try SnapshotFile.OpenFile("\(local.folder)/\(name)")
        return try file.read(0, file.size)
    }

    /// The sizes of all files, by name. Names of folders end with a slash.
    package func sizes() async throws(SnapshotError) -> [String: Int] {
        if let bucket { return try await bucket.sizes(prefix: "") }
        var sizes: [String: Int] = [:]
        for name in try Self.files(in: folder) {
            var status = stat()
            guard !name.hasPrefix("."), stat("\(folder)/\(name)", &status) == 0 else { continue }
            sizes[status.st_mode & S_IFMT == S_IFDIR ? name + "/" : name] = Int(status.st_size)
        }
        return sizes
    }

    /// Stores `count` bytes under a name, whole or not at all.
    ///
    /// - Parameter part: returns the next bytes, from the given offset on.
    func write(
        _ name: String, count: Int, _ part: (Int) throws(SnapshotError) -> ArraySlice<UInt8>
    ) async throws(SnapshotError) {
        try Self.make(folder)
        let (path, hidden) = ("\(folder)/\(name)", "\(folder)/\(name)\(SnapshotFileWriter.hiddenEnding)")
        let file = try DurableFile<SnapshotError>(hidden, .truncating(mode: 0o600)) { failure in
            let isSaving: Bool = failure.step == .sync || failure.step == .rename
            return isSaving ? SnapshotError(path, "cannot be saved", failure.code) : SnapshotError(failure: failure)
        }
        defer { unlink(hidden) }
        var done = 0
        while done < count {
            let bytes = try part(done)
            guard !bytes.isEmpty else { throw SnapshotError(hidden, "cannot be written") }
            try file.write(bytes)
            done += bytes.count
        }
        if let bucket { return try await bucket.put(name, from: hidden) }
        try file.publish(as: path)
    }
}
