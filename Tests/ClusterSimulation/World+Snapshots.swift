internal import Actors
internal import Cluster
internal import Coordination
internal import Dataflow
internal import Log

/// What a worker's file of a snapshot has, as far as the model knows state.
struct SavedState {
    /// How far its sources were read.
    var frontier: Int64
    /// For each view, the first record that its rows are made of.
    var from: [RelationID: Int64]
}

/// A snapshot that a driver has written by its generation's nodes.
struct Saving {
    var manifest: SnapshotManifest
    var content: SnapshotContent
    /// Those that have not written their files.
    var nodes: Set<NodeID>
}

/// Snapshots: their files, what a generation begins with, and the deletion of records behind them.
extension World {
    // MARK: Writing

    mutating func save(_ index: Int, _ drive: Drive, _ manifest: SnapshotManifest, _ content: SnapshotContent) {
        var (manifest, content) = (manifest, content)
        let assignment = assignments[Int(drive.generation.rawValue) - 1].assignment
        (manifest.run, manifest.term, manifest.workers) = (
            "\(drive.writer)", Term(drive.writer), assignment.workers.count
        )
        (manifest.bytes, manifest.time) = (manifest.files.count == 1 ? 400 : 100, now)
        if mutant == .snapshotForgetsMoves { content.owners = assignment.owners.map { Int32($0) } }
        for place in manifest.earlier?.indices ?? 0..<0 where mutant == .chainKeepsNumbers {
            let workers = manifest.earlier?[place].workers ?? []
            manifest.earlier?[place].workers = workers.enumerated().map { min($0, $1) }
        }
        checkOwners(content.owners, in: drive.generation, at: manifest.epoch, by: "the snapshot")
        sinks.saved[manifest.stateFiles[0][0]] = drive.shards.saved
        drive.saving = Saving(manifest: manifest, content: content, nodes: Set(drive.nodes))
        if mutant == .manifestBeforeFiles { drive.saving?.nodes = [drive.own] }
        for node in drive.nodes { call(index, node, .write(epoch: manifest.epoch, run: manifest.run)) }
    }

    /// A node's workers have written what they put out.
    mutating func writeFiles(_ own: NodeID, _ generation: Generation, _ epoch: Epoch, _ run: String) -> Bool {
        guard let saved = progress[generation]?[own]?.saved, saved.epoch == epoch else { return false }
        for (worker, id) in assignments[Int(generation.rawValue) - 1].assignment.workers.enumerated()
        where id.node == own {
            disk[SnapshotFile.Owner(run: run, epoch: epoch, worker: worker).file] = saved.state
            writers[SnapshotFile.Owner(run: run, epoch: epoch, worker: worker).file] = id
        }
        return true
    }

    mutating func written(_ index: Int, _ drive: Drive, by node: NodeID, _ epoch: Epoch, isDone: Bool) {
        guard drive.saving?.manifest.epoch == epoch else { return }
        guard isDone else {
            drive.saving = nil
            return self.drive(index, .saved(bytes: nil))
        }
        drive.saving?.nodes.remove(node)
        guard let saving = drive.saving, saving.nodes.isEmpty else { return }
        contents[saving.manifest.allFiles[0]] = saving.content
        guard let state = machines[index].core?.state else { return }
        var gone = state.expiredSnapshots(after: saving.manifest, last: nil)
        if mutant == .forgetSuspended { gone = SnapshotManifest.expired(state.snapshots + [saving.manifest]) }
        let record = ControlRecord.Snapshot(made: saving.manifest, gone: gone, author: drive.own.incarnation)
        sendToLog(.control(.snapshot(record)), by: index)
        queue.push(
            .drive(index, boot: machines[index].boot, generation: drive.generation, .saved(epoch)),
            at: now + Drive.appendTimeout)
    }

    /// By now the driver has read the manifest back, or gives it up. It may still come.
    mutating func readBack(_ index: Int, _ drive: Drive, _ epoch: Epoch) {
        guard let saving = drive.saving, saving.manifest.epoch == epoch, let state = machines[index].core?.state else {
            return
        }
        drive.saving = nil
        let isKept = state.snapshots.contains { $0.epoch == epoch && $0.run == saving.manifest.run }
        if isKept { collect(state, upTo: drive.writer) }
        self.drive(index, .saved(bytes: isKept ? saving.manifest.bytes : nil))
    }

    /// Deletes the files that no snapshot names.
    private mutating func collect(_ state: ControlState, upTo writer: Int64) {
        var named = Set(
            (state.snapshots + (state.snapshots.last?.checkpoints ?? []).map(\.manifest)).flatMap(\.allFiles))
        if mutant == .forgetChain {
            named = Set(
                state.snapshots.flatMap { snapshot in snapshot.allFiles.filter { $0.contains("-\(snapshot.epoch)") } })
        }
        // Another driver may be writing already.
        let last = mutant == .deleteLaterFiles ? .max : writer
        let gone = (Array(disk.keys) + contents.keys).filter { file in
            !named.contains(file) && Int64(file.prefix { $0 != "-" }) ?? 0 <= last
        }
        let needed = Set(folded.snapshots.flatMap(\.allFiles))
        if let file = gone.sorted().first(where: needed.contains) {
            return fail("S2", "\(file) is deleted, which a snapshot needs")
        }
        for file in gone { (disk[file], contents[file]) = (nil, nil) }
    }

    /// A snapshot counts: whatever fails from now on, it can be read.
    mutating func checkFiles(of manifest: SnapshotManifest) {
        for file in manifest.stateFiles.flatMap({ $0 }) where disk[file] == nil {
            return fail("S1", "the snapshot of epoch \(manifest.epoch) counts, and \(file) is not there")
        }
        checkChain(of: manifest)
        if contents[manifest.allFiles[0]] == nil {
            fail("S1", "the snapshot of epoch \(manifest.epoch) has no content")
        }
    }

    // MARK: Beginning

    /// What a real driver would begin with: the newest snapshot that can be used.
    mutating func start(_ index: Int, _ drive: Drive, _ written: [RelationID: SinkRecord]) -> SnapshotStart? {
        guard let state = machines[index].core?.state, let last = ledger.last else { return nil }
        let owners = assignments[Int(drive.generation.rawValue) - 1].assignment.owners.map { Int32($0) }
        for manifest in state.snapshots.reversed() where manifest.epoch <= last.epoch {
            // One file in a hundred is damaged.
            if changeRandom.chance(10), inputsTrimmed == 0 {
                occurred(.snapshotPassedOver)
                continue
            }
            guard let content = contents[manifest.allFiles[0]] else {
                fail("S2", "the content of the snapshot of epoch \(manifest.epoch) is gone")
                return nil
            }
            do throws(CoordinationError) {
                let start = try SnapshotStart(manifest, content, state, owners: owners, clock: nil, sinks: written)
                occurred(.snapshotRestored)
                return start
            } catch {
                note("\(drive.own) cannot begin from epoch \(manifest.epoch): \(error.message)")
            }
        }
        if inputsTrimmed > 0 { fail("S3", "\(drive.own) has nothing to begin with, and records were deleted") }
        return nil
    }

    // MARK: Deleting records

    /// An operator asks for room: as much as any snapshot covers, which may be too much.
    mutating func askForRoom(_ state: ControlState, by author: NodeID) -> ControlRecord? {
        guard !state.snapshots.isEmpty else { return nil }
        let snapshot = state.snapshots[changeRandom.below(state.snapshots.count)]
        guard let frontier = Frontier(token: snapshot.frontier), frontier[Self.input] > 0 else { return nil }
        return .trim(.init(below: Frontier([Self.input: frontier[Self.input]]), author: author.incarnation))
    }

    mutating func delete(below trim: ControlRecord.Trim) {
        let below = Frontier(token: trim.below)?[Self.input] ?? 0
        for snapshot in folded.snapshots where (Frontier(token: snapshot.frontier)?[Self.input] ?? 0) < below {
            fail("S3", "records below \(below) are deleted, and the snapshot of epoch \(snapshot.epoch) lacks some")
        }
        inputsTrimmed = max(inputsTrimmed, mutant == .trimToTheEnd ? inputs : below)
        inputsTrimmedAt = now
        occurred(.inputTrimmed)
        note("records below \(inputsTrimmed) are deleted")
    }
}
