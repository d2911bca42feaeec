package import Log

/// Most snapshots are incremental: each worker writes only what has changed since the last snapshot, so a restore needs
/// a chain of files back to a whole snapshot. This value describes the chain that the next snapshot adds to.
/// ``SnapshotClock`` uses its sizes to decide when a whole snapshot is due.
///
/// A chain can outlast a generation (one assignment of work to nodes). Workers are then numbered anew, so the chain
/// also remembers which number each worker had when it wrote its earlier files.
struct SnapshotChain: Hashable, Sendable, Codable {
    /// See the same properties of ``SnapshotManifest``.
    var files: [Epoch] = []
    var earlier: [SnapshotManifest.Run] = []
    var coldSince: Epoch?
    /// The estimated bytes of a whole snapshot, and the bytes that the chain's files take beyond that.
    var wholeBytes: Int = 0
    var moreBytes: Int = 0

    /// Returns this chain as the next generation's workers see it.
    /// - Parameter formers: for each worker of the next generation, the number that it has now, or nil if it joins.
    func handedOver(to formers: [Int?], _ controlState: ControlState) -> SnapshotChain {
        guard let last: SnapshotManifest = controlState.snapshots.last, last.epoch == files.first else {
            return SnapshotChain()
        }
        var next = self
        if earlier.first?.last != last.epoch {
            next.earlier.insert(
                SnapshotManifest.Run(name: last.run, last: last.epoch, workers: Array(0..<last.workers)), at: 0)
        }
        for (place, run) in next.earlier.enumerated() {
            next.earlier[place].workers = formers.map { $0.map { run.workers[$0] } ?? -1 }
        }
        return next
    }
}

extension SnapshotChain {
    /// Continues the chain of the snapshot that the workers have restored. Each worker must have the same vnodes
    /// (shares of the keys) as the worker that wrote its files.
    init(continuing manifest: SnapshotManifest, _ controlState: ControlState) {
        guard let whole: Int = manifest.wholeBytesBefore, let more: Int = manifest.moreBytesBefore else {
            self.init()
            return
        }
        let new: Int = manifest.files.count == 1 ? manifest.bytes : 0
        self = SnapshotChain(
            files: manifest.files, earlier: manifest.earlier ?? [], coldSince: manifest.coldSince,
            wholeBytes: whole + new, moreBytes: more + manifest.bytes - new
        ).handedOver(to: Array(0..<manifest.workers), controlState)
    }
}

extension SnapshotManifest {
    /// An earlier generation whose files the snapshot adds to.
    package struct Run: Hashable, Sendable, Codable {
        package var name: String
        /// The epoch of its last files.
        package var last: Epoch
        /// The number that each worker had then; −1 if it has joined since.
        package var workers: [Int]
    }

    /// Returns the earlier generation that wrote the files of an epoch, or nil if the snapshot's own generation did.
    func earlierRun(of epoch: Epoch) -> Run? { earlier?.last { epoch <= $0.last } }
}
