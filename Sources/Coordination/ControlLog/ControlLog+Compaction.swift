internal import Actors
internal import Dataflow
internal import Log
internal import Logging

/// The control log records every decision of the cluster, and would grow for ever and slow each start. This job keeps
/// it short: it appends the whole resulting state (the compacted state) in chunks, and then deletes the records before
/// that state. In a cluster, it first waits a grace period, so that other nodes can read those records. The extension
/// below writes such a state, and finds it again when a node starts.
@NodeActor struct ControlLogCompaction: Job {
    let control: ControlLog
    /// The offset of the compacted state whose grace period has begun. `trimmed` is the offset of the last trim.
    var awaited: Int64?
    var trimmed: Int64?

    @NodeActor mutating func step() async throws -> Wake {
        let context: NodeContext = control.context
        if let whole: StateChunks.Tally.State = control.state.chunks.whole, whole.offset != trimmed {
            // Other nodes may not have read up to the mark yet.
            if context.cluster != nil, exchange(&awaited, with: whole.offset) != whole.offset {
                return .after(
                    context.configuration.foldGrace - .microseconds(max(0, WallClock.microseconds - whole.time)))
            }
            await control.trim(below: whole.offset)
            trimmed = whole.offset
        }
        guard control.state.isFoldDue(after: context.configuration.foldBytes) else {
            return .on(.catalog, after: .milliseconds(100))
        }
        try await control.appendState()
        return .now
    }
}

extension ControlLog {
    /// Appends a marker and then the compacted state in chunks. Other records may be appended in between.
    fileprivate func appendState() async throws(CoordinationError) {
        let taken: ControlState = state
        let mark: Int64 = try await decide(bytes: try StateChunks.record(of: StateChunks.Marker(taken)))
        for record in try StateChunks.records(of: try await StateChunks.text(of: taken), mark: mark) {
            _ = try await append(record, to: SystemTopic.control)
        }
        try await readOn()
    }

    /// Finds the compacted state whose marker is at the offset `mark`, or the newest compacted state if `mark` is nil.
    func findState(at mark: Int64? = nil) async throws(CoordinationError) -> StateChunks.Found? {
        var search = StateChunks.Search()
        var next: Int64 = try await beginning()
        while true {
            guard let batches: [RecordBatch] = try await records(from: next) else {
                // The log was trimmed in the meantime.
                return mark == nil ? try await findState() : nil
            }
            for batch in batches {
                for (index, record) in batch.records.records.enumerated() {
                    search.add(record.value ?? [], offset: batch.firstOffset + Int64(index), time: batch.appendTime)
                    if mark != nil, search.offset == mark { return await Self.decode(search) }
                }
            }
            guard let end: Int64 = batches.last?.end, end > next else { break }
            next = end
        }
        return mark == nil ? await Self.decode(search) : nil
    }

    @concurrent private nonisolated static func decode(_ search: StateChunks.Search) async -> StateChunks.Found? {
        search.found()
    }
}
