internal import Actors
internal import Dataflow
internal import Log
internal import Logging

/// Keeps the control log short: a folded state in pieces takes the place of all records before it.
extension ControlLog {
    /// Runs until the task is cancelled. It acts only while this node `leads`.
    func keepShort(while leads: @NodeActor () -> Bool) async {
        var trimmed: Int64?
        var backoff: Backoff = Backoff(first: .milliseconds(100), most: .seconds(60))
        while !Task.isCancelled {
            if leads(), let whole: StatePieces.Tally.State = state.pieces.whole, whole.offset != trimmed {
                // Other nodes may not have read up to the mark yet.
                let grace: Duration = context.cluster == nil ? .zero : context.configuration.foldGrace
                let age: Duration = .microseconds(max(0, WallClock.microseconds - whole.time))
                do { try await Task.sleep(for: grace - min(age, grace)) } catch { return }
                await trim(below: whole.offset)
                trimmed = whole.offset
            } else if leads(), state.isFoldDue(after: context.configuration.foldBytes) {
                do throws(CoordinationError) {
                    try await appendState()
                    backoff.reset()
                } catch {
                    context.logger.log(
                        level: error.code == .conflict || Task.isCancelled ? .debug : .warning,
                        "the control log was not shortened", metadata: ["error": "\(error.message)"])
                    do { try await Task.sleep(for: backoff.next()) } catch { return }
                }
            } else {
                await foldBell.wait()
            }
        }
    }

    /// Other changes go on meanwhile.
    private func appendState() async throws(CoordinationError) {
        let taken: ControlState = state
        let mark: Int64 = try await decide(bytes: try StatePieces.record(of: StatePieces.Mark(taken)))
        for record in try StatePieces.records(of: try await StatePieces.text(of: taken), mark: mark) {
            _ = try await append(record, to: PlatformTopic.control)
        }
        try await readOn()
    }

    /// The state in pieces whose mark is at this offset, or else the newest one.
    func findState(at mark: Int64? = nil) async throws(CoordinationError) -> StatePieces.Found? {
        var search: StatePieces.Search = StatePieces.Search()
        var next: Int64 = try await beginning()
        while true {
            guard let batches: [RecordBatch] = try await records(from: next) else {
                // It was trimmed meanwhile.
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

    @concurrent private nonisolated static func decode(_ search: StatePieces.Search) async -> StatePieces.Found? {
        search.found()
    }
}
