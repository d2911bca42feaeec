internal import Dataflow
internal import Glibc
package import Log
internal import Synchronization

// Keeps local copies of snapshot files that are in a bucket, so that a recovery need not wait for their download.

/// A node keeps parts of the newest snapshot (the saved state of all operators) on its own disk: the files that it has
/// written, and the state of the *vnodes* (hash ranges of keys) that it would get if another node failed. *Cold* files
/// hold state that workers had spilled to disk.
extension SnapshotStore {
    /// The most files that are kept. Each takes a file descriptor.
    private static let keptCopiesMax = Int(getdtablesize()) / 8

    /// Returns local copies of these files. The copies of workers' files have at least their indexes.
    ///
    /// - Parameter keeps: whether new copies are kept from the start, so that a recovery finds what was already
    /// fetched.
    func copies(of files: [String], from bucket: any SnapshotBucket, keeps: Bool = false) async throws(SnapshotError)
        -> [String: BucketCopy]
    {
        let sizes: [String: Int] = files.contains { keptCopies[$0] == nil } ? try await bucket.sizes(prefix: "") : [:]
        var copies: [String: BucketCopy] = keptCopies.filter { files.contains($0.key) }
        try makeFolder()
        for name in files where copies[name] == nil {
            guard let size: Int = sizes[name] else { throw SnapshotError(bucket.address + name, "is missing") }
            copies[name] = try BucketCopy(name, size: size, from: bucket, in: folder)
        }
        if keeps { keptCopies.merge(copies) { first, _ in first } }
        do {
            try await withThrowingTaskGroup(of: Void.self) { [copies] group in
                for (number, copy) in copies.values.filter({ !SnapshotFile.isCold($0.name) }).enumerated() {
                    if number >= Self.fetchesMax { try await group.next() }
                    group.addTask { try await copy.fetchIndex() }
                }
                for try await _ in group {}
            }
        } catch {
            throw error as? SnapshotError ?? SnapshotError("\(error)", isTemporary: true)
        }
        return copies
    }

    /// From now on, the node keeps the blocks of these vnodes in these files of a snapshot, and nothing of earlier
    /// snapshots.
    ///
    /// - Parameters:
    ///   - cold: the snapshot's files of state on disk.
    ///   - vnodes: for each vnode, whether it is wanted.
    package func keepAhead(_ files: [String], cold: [String], of epoch: Epoch, vnodes: [Bool])
        async throws(SnapshotError)
    {
        guard let bucket else { return }
        keepsCopies = true
        ahead.withLock { $0 = nil }
        let names: [String] = files + (files.count + cold.count <= Self.keptCopiesMax ? cold : [])
        keptCopies = keptCopies.filter {
            names.contains($0.key) || SnapshotFile.Owner(file: $0.key)?.epoch ?? .min > epoch
        }
        vnodesAhead = vnodesAhead.filter { keptCopies[$0.key] != nil }
        guard files.count <= Self.keptCopiesMax else { return dropCopies() }
        let all: [String: BucketCopy] = try await copies(of: names, from: bucket, keeps: true)
        for case let copy? in names.map({ all[$0] }) where vnodesAhead[copy.name] != vnodes {
            let wanted: [Range<Int>] = try await Self.bytes(of: vnodes, in: copy).filter { !copy.has($0) }
            try makeFolder(for: wanted.reduce(0) { $0 + $1.count })
            try await copy.fetch(wanted)
            vnodesAhead[copy.name] = vnodes
        }
        ahead.withLock { $0 = epoch }
    }

    /// The parts of a file that may have state of these vnodes.
    private static func bytes(of vnodes: [Bool], in copy: BucketCopy) async throws(SnapshotError) -> [Range<Int>] {
        guard SnapshotFile.isCold(copy.name) else {
            let blocks: [SnapshotFile.Block] = try SnapshotFile(copy, path: copy.address).blocks
            return blocks.filter { $0.vnodes.contains { $0 < vnodes.count && vnodes[$0] } }.map(\.bytes)
        }
        // Reading the index blocks, so it runs on a dedicated thread.
        let found: Result<[Range<Int>], SnapshotError> = await Task(executorPreference: DedicatedThread()) {
            Result { () throws(SnapshotError) in
                try ColdDownload.open(copy, on: nil, fillsAll: false).bytes(ofVNodes: vnodes)
            }
        }.value
        return try found.get()
    }

    /// Keeps a file that this node has uploaded, for a later recovery. Call it before the local file is deleted.
    func keepWritten(_ name: String, from bucket: any SnapshotBucket) {
        let isOfWorker: Bool = SnapshotFile.isCold(name) || SnapshotFile.Owner(file: name)?.worker ?? -1 >= 0
        guard keepsCopies, keptCopies.count < Self.keptCopiesMax, isOfWorker else { return }
        do throws(SnapshotError) {
            let file = try SnapshotFile.OpenFile("\(folder)/\(name)")
            try makeFolder(for: file.size)
            keptCopies[name] = try BucketCopy(name, keeping: file, from: bucket)
        } catch {
            // A recovery fetches the file instead.
        }
    }

    /// Drops all kept files. Call it when the disk is short, or when one of them may be damaged.
    package func dropCopies() {
        keptCopies = [:]
        vnodesAhead = [:]
        ahead.withLock { $0 = nil }
    }
}
