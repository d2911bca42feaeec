internal import Log
internal import Glibc

/// The format in which `dataprism snapshot export` writes a whole snapshot into one file.
///
/// ```
/// "dpsnaps1" | the label's length: u64 | its CRC-32: u64 | label | the snapshot's files, one after the other
/// ```
/// The label says which files these are, and how long. They have their own checksums (``SnapshotFile``).
package enum SnapshotArchive {
    private static let magic = Array("dpsnaps1".utf8)
    private static let labelStart = 24
    /// A longer label is not written, so a greater length is damage.
    package static let labelBytesMax: Int = 64 << 20

    /// Encodes the part of an archive that comes before the files.
    package static func head(label: [UInt8]) -> [UInt8] {
        magic + [UInt64(label.count), UInt64(SnapshotFile.checksum(label))].withUnsafeBytes { Array($0) } + label
    }

    /// Splits an archive's first bytes into the label and the rest. Returns nil if the label is not complete yet.
    package static func split(_ bytes: [UInt8]) throws(SnapshotError) -> (label: [UInt8], rest: [UInt8])? {
        guard magic.starts(with: bytes.prefix(magic.count)) else {
            throw SnapshotError("it does not begin like a file of `dataprism snapshot export`")
        }
        guard bytes.count >= labelStart else { return nil }
        let numbers = [8, 16].map { place in
            bytes.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: place, as: UInt64.self) }
        }
        let damage = SnapshotError("its manifest is damaged")
        guard numbers[0] <= labelBytesMax else { throw damage }
        let end = labelStart + Int(numbers[0])
        guard bytes.count >= end else { return nil }
        let label = Array(bytes[labelStart..<end])
        guard SnapshotFile.checksum(label) == numbers[1] else { throw damage }
        return (label, Array(bytes[end...]))
    }
}

/// Reads the files of a snapshot for an export, chunk by chunk and on the store's thread.
package actor OutgoingFiles {
    private nonisolated let store: SnapshotStore
    private var files: ArraySlice<SnapshotFile> = []
    private var offset = 0

    package nonisolated var unownedExecutor: UnownedSerialExecutor { store.unownedExecutor }

    package init(_ store: SnapshotStore) { self.store = store }

    /// Checks the files and returns their sizes. All are opened first, so a node may delete them meanwhile.
    package func open(_ names: [String]) async throws(SnapshotError) -> [Int] {
        let local = try await store.local(names)
        defer { withExtendedLifetime(local) {} }
        for name in names { files.append(try SnapshotFile(path: "\(local.folder)/\(name)")) }
        for file in files {
            try file.checkName()
            _ = try file.verify()
        }
        return files.map(\.size)
    }

    /// Returns the next chunk, or nil after the last one.
    package func next() throws(SnapshotError) -> [UInt8]? {
        guard let file = files.first else { return nil }
        let bytes = try file.bytes(at: offset, count: min(1 << 20, file.size - offset))
        offset += bytes.count
        if offset == file.size { (files, offset) = (files.dropFirst(), 0) }
        return bytes
    }
}

/// Receives the files of an imported snapshot, chunk by chunk and on the store's thread. They stay in a separate folder
/// until they are verified and published, so a failed import leaves nothing in the store.
package actor IncomingFiles {
    private nonisolated let store: SnapshotStore
    private let folder: String
    private let names: [String]
    /// The files that are not whole yet, and how many bytes each lacks.
    private var lacking: ArraySlice<(name: String, bytes: Int)>
    private var lock: Int32?

    package nonisolated var unownedExecutor: UnownedSerialExecutor { store.unownedExecutor }

    package init(_ store: SnapshotStore, names: [String], sizes: [Int]) {
        self.store = store
        self.names = names
        folder = store.folder + "/import"
        lacking = zip(names, sizes).map { (name: $0, bytes: $1) }[...]
    }

    deinit {
        guard let lock else { return }
        for name in names + ["lock"] { unlink("\(folder)/\(name)") }
        rmdir(folder)
        close(lock)
    }

    /// Locks the import folder, and removes what a killed process has left there.
    package func open() async throws(SnapshotError) {
        try SnapshotStore.make(folder)
        let descriptor = Glibc.open(folder + "/lock", O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0o600)
        guard descriptor >= 0 else { throw SnapshotError(folder + "/lock", "cannot be made", errno) }
        guard flock(descriptor, LOCK_EX | LOCK_NB) == 0 else {
            close(descriptor)
            throw SnapshotError("another import uses \"\(folder)\"; try again when it has ended")
        }
        lock = descriptor
        for name in try SnapshotStore.files(in: folder) where name.hasSuffix(SnapshotStore.ending) {
            unlink("\(folder)/\(name)")
        }
        try await store.makeFolder(for: lacking.reduce(0) { $0 + $1.bytes })
    }

    package func add(_ bytes: [UInt8]) throws(SnapshotError) {
        var rest = bytes[...]
        while !rest.isEmpty, let file = lacking.first {
            let path = "\(folder)/\(file.name)"
            let output = try DurableFile(path, .appending(mode: 0o600), failure: SnapshotError.init(failure:))
            let part = rest.prefix(file.bytes)
            guard !part.isEmpty else { throw SnapshotError(path, "cannot be written") }
            try output.write(part)
            rest = rest.dropFirst(part.count)
            lacking[lacking.startIndex].bytes -= part.count
            guard part.count == file.bytes else { continue }
            try output.sync()
            lacking.removeFirst()
        }
    }

    package func verify() async throws(SnapshotError) { _ = try await SnapshotStore(folder: folder).verify(names) }

    /// Moves the files into the store. They replace those of the same names.
    package func publish() async throws(SnapshotError) {
        for name in names {
            let path = "\(folder)/\(name)"
            if let bucket = store.bucket {
                try await bucket.put(name, from: path)
            } else if rename(path, "\(store.folder)/\(name)") != 0 {
                throw SnapshotError(path, "cannot be moved", errno)
            }
        }
        try DurableFile.syncFolder(store.folder, failure: SnapshotError.init(failure:))
    }
}
