package import Log

/// The files that the next snapshot adds to.
struct SnapshotChain: Hashable, Sendable, Codable {
    /// See the same properties of ``SnapshotManifest``.
    var files: [Epoch] = []
    var earlier: [SnapshotManifest.Run] = []
    var coldSince: Epoch?
    /// About what a whole snapshot would take, and what the files have beyond that.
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
    /// The files of a snapshot that the workers have read, each with the same vnodes as the worker that wrote them.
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
