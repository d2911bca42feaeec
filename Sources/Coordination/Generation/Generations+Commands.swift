internal import Actors
internal import Cluster
internal import Dataflow
internal import Log
internal import Logging

// `EpochDriver`, the state machine that runs the pipeline, does no I/O, and only returns commands. This file carries
// them out on the workers of all nodes. A command runs a step, or installs, restores, merges or removes operators, in
// one dataflow (a running graph of operators).
//
// The file also handles the failures that new workers can get around: it gives up a snapshot that cannot be read, and
// suspends the views whose operators cannot be installed.

extension Generations {
    /// Has the workers carry out a command in one dataflow, and returns their reports if the command has any.
    func carryOut(
        _ command: EpochDriver.Command, _ dataflow: DataflowID, _ group: WorkerGroup
    ) async throws(CoordinationError) -> [StepReport] {
        switch command {
        case .run(let plan):
            if let start: SnapshotSource = checkpoints.removeValue(forKey: dataflow) {
                try await group.perform(RestoreDataflow(source: start))
                context.logger.info("a replay goes on from its checkpoint")
            }
            let byMember: [[StepReport]] = try await group.perform(RunStep(plan: plan))
            if dataflow == .main { copied = byMember.map { $0.compactMap(\.copied).max() ?? 0 } }
            let reports: [StepReport] = byMember.flatMap { $0 }
            served.appendTimes.read(reports)
            return reports.sorted { $0.worker < $1.worker }
        case .install(var setup, let isNew):
            if !state.crashes.isEmpty { setup.suspects = state.crashes.values.joined().compactMap(\.records) }
            setup.looksUpCountedRows = state.wire >= WireVersions.safeDefaults
            if isNew { try await group.perform(OpenDataflow(dataflow: dataflow)) }
            let start: SnapshotSource? =
                dataflow == .main
                ? nil
                : try await replays.prepare(
                    &setup, in: dataflow, owners: current.progress.owners,
                    from: current.progress.checkpoint(of: dataflow))
            try await sources.open(setup, group)
            try await install(setup, dataflow, group)
            // A checkpoint is restored only before the first step. The main dataflow waits for this installation, and
            // must not also wait for a checkpoint to be read.
            checkpoints[dataflow] = current.progress.checkpoint(of: dataflow) == nil ? nil : start
            if let start, checkpoints[dataflow] == nil { try await group.perform(RestoreDataflow(source: start)) }
        case .restore(let source):
            do throws(CoordinationError) {
                try await group.perform(RestoreDataflow(source: source))
            } catch {
                // A single node gives up a snapshot even after a temporary failure, because no other node could take
                // over.
                let isDamage = error.code == .sourceFailed
                guard isDamage || error.code == .superseded && context.cluster == nil, !Task.isCancelled else {
                    throw error
                }
                // The partly restored state is useless. New workers begin with an older snapshot.
                snapshots.giveUp(source.epoch, error, isDamage: isDamage)
                mayBeginAgain = true
                throw CoordinationError(
                    .superseded, "the snapshot of epoch \(source.epoch) cannot be read: \(error.message)")
            }
        case .adopt(let nodes, let tables, let from):
            replays.release(from)
            try await group.perform(AdoptDataflow(dataflow: from, nodes: nodes, tables: tables))
        case .joinSlice(let partialBackfill, let from):
            replays.release(from)
            do throws(CoordinationError) {
                let reports: [StepReport] = try await group.perform(
                    MergeSlice(partialBackfill: partialBackfill, dataflow: from)
                ).flatMap {
                    $0
                }
                let sums: [PartialBackfillReport] = reports.compactMap(\.spliced)
                context.logger.info(
                    "a slice was joined with the rest",
                    metadata: [
                        "read": "\(sums.reduce(0) { $0 + $1.recordsRead })",
                        "built": "\(sums.reduce(0) { $0 + $1.entriesBuilt })",
                        "entries": "\(sums.reduce(0) { $0 + $1.entries })",
                    ])
                return reports
            } catch {
                // Some operators may already have merged the slice, so new workers begin without it.
                mayBeginAgain = true
                throw CoordinationError(.superseded, error.message)
            }
        case .remove(let names, let nodes, let topics):
            try await group.perform(RemoveNodes(names: names, nodes: nodes))
            try await sources.close(topics, group)
        case .close(let from):
            replays.release(from)
            try await group.perform(CloseDataflow(dataflow: from))
        }
        return []
    }

    /// Installs operators. If some cannot be installed, this suspends only the relations that need them.
    private func install(_ setup: DataflowSetup, _ dataflow: DataflowID, _ group: WorkerGroup)
        async throws(CoordinationError)
    {
        do throws(CoordinationError) {
            try await group.perform(InstallNodes(setup: setup, dataflow: dataflow))
        } catch {
            guard error.code == .refused else { throw error }
            guard dataflow == .main else { throw CoordinationError(.sourceFailed, error.message) }
            let idle = state.idle
            for node in setup.nodes {
                guard let fault = state.installError(of: [node]) else { continue }
                let readers = state.readers { $0.id == node.id }
                for relation in state.catalog.ordered
                where readers.contains(relation.id) && !state.idle.contains(relation.id) {
                    let reason = "its plan cannot be run: \(fault)"
                    try await suspend(
                        ControlRecord.Suspend(views: [relation.id: relation.sequence], epoch: nil, reason: reason))
                }
            }
            guard state.idle != idle else { throw error }
            // The workers have installed only a part of the graph. New workers begin without the suspended relations.
            mayBeginAgain = true
            throw CoordinationError(.superseded, error.message)
        }
    }
}
