internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

/// Long work of a feature that goes on whichever node fails. The control log has its value, and the driver takes its steps.
///
/// It is stored as JSON, so later releases must still read it. A crash may repeat a step.
package protocol StoredJob: Codable, Sendable {
    /// Its name in the log and in `dataprism.jobs`. Jobs of one kind take turns.
    static var kind: String { get }
    /// What the next step does, for people who wait.
    var activity: String { get }

    /// Returns what is left to do, or nil. A final error ends the job, and others are tried again.
    ///
    /// - Parameter isCancelled: its client has given up. If it is not too late, tidy up and throw `.cancelled`.
    func step(_ context: Action.Context, isCancelled: Bool) async throws(SessionError) -> Self?
}

extension StoredJob {
    fileprivate func json() throws -> String { String(decoding: try ControlCodec.encodeValue(self), as: UTF8.self) }

    fileprivate static func read(_ json: String) throws -> Self { try ControlCodec.decodeValue(Array(json.utf8)) }
}

extension Action.Context {
    /// Stores the job, and waits for its end. `source` names it in SHOW RELEASES. Only one job runs for each source.
    package func run<Job: StoredJob>(_ job: Job, source: String) async throws {
        let act: Release.Act = try await caller.act()
        var head = JobRecord.Head(number: 0, source: source, begun: act)
        head.note = job.activity
        try await coordinator.store { releases in
            if let same: JobRecord = releases.jobs.last(where: {
                $0.feature?.isRunning == true && $0.head.source == source
            }) {
                throw SessionError(
                    .execution, .objectInUse, "release \(same.head.number) (\(source)) is still running",
                    hint: "SHOW RELEASES says when it is done.")
            }
            head.number = releases.nextNumber
            return .feature(
                FeatureRecord(head, kind: Job.kind, state: .running(progress: try job.json(), isCancelled: false)))
        }
        let watch: Task<Void, Never>? = connection?.tellProgress { [coordinator, head] in
            await coordinator.currentCatalog().releases.job(head.number)?.head.note
        }
        defer { watch?.cancel() }
        try await wait(for: head.number)
    }

    private func wait(for number: Int) async throws {
        let news: News = coordinator.news(of: .catalog)
        while let record: FeatureRecord = await coordinator.currentCatalog().releases.job(number)?.feature {
            if case .failed(let failure) = record.state { throw SessionError(failure, record.head.note ?? "") }
            guard record.isRunning else { return }
            if await news.next() { continue }
            guard !sessions.stop.hasBegun else {
                throw SessionError(
                    .execution, .transactionResolutionUnknown,
                    "this node stops, and release \(number) goes on by itself",
                    hint: "Do not run the statement again. SHOW RELEASES says when it is done.")
            }
            // A task of its own, because this one is cancelled. The job decides whether it is too late.
            return try await Task {
                try await coordinator.store { releases in
                    guard var own: FeatureRecord = releases.job(number)?.feature,
                        case .running(let progress, _) = own.state
                    else { return nil }
                    own.state = .running(progress: progress, isCancelled: true)
                    return .feature(own)
                }
                try await wait(for: number)
            }.value
        }
    }
}

extension Sessions {
    func storedJobs(in catalog: Catalog) -> [JobOrder] {
        catalog.releases.jobs.compactMap(\.feature).compactMap { record in
            guard case .running(let progress, let isCancelled) = record.state else { return nil }
            // Each new state is a new order, so a cancel interrupts the step.
            return JobOrder(
                record.kind, of: record.head.source, key: "\(record.head.number) \(isCancelled) \(progress)",
                takesTurns: true,
                Chore { try await self.step(record, progress, isCancelled: isCancelled) })
        }
    }

    private func step(_ record: FeatureRecord, _ progress: String, isCancelled: Bool) async throws -> Wake {
        guard await coordinator.findsRows else { return .on(.catalog, within: .seconds(1)) }
        guard let kind = features.list.flatMap(\.storedJobs).first(where: { $0.kind == record.kind }) else {
            throw SessionError(
                .statement, .featureNotSupported, "this node was built without jobs of the kind \"\(record.kind)\"")
        }
        var next: FeatureRecord = record
        do {
            let rest: (any StoredJob)? = try await kind.read(progress).step(
                Action.Context(ofNode: self), isCancelled: isCancelled)
            next.state = try rest.map { .running(progress: try $0.json(), isCancelled: isCancelled) } ?? .done
            next.head.note = rest?.activity
            if rest == nil { next.head.finish(at: WallClock.microseconds) }
        } catch let error as SessionError
            where !Task.isCancelled && (error.isFinal || isCancelled && error.code == .queryCanceled)
        {
            next.state = .failed(error.failure)
            next.head.note = error.message
        }
        guard next != record else { return .on(.catalog, within: .seconds(1)) }
        // A cancel or another driver may have come first.
        try await coordinator.store { [next] in $0.job(record.head.number)?.feature == record ? .feature(next) : nil }
        return .on(.catalog, after: .seconds(1))
    }
}
