/// Some statements start work that takes long and must survive a restart: a release (a deployed change of the
/// pipeline's SQL), an erasure of records, or a replay that computes rows of views again. The catalog keeps this record
/// of each such job, with its state and who began it. Jobs of all kinds share one list and one sequence of numbers,
/// which `SHOW RELEASES` shows.
package indirect enum JobRecord: Hashable, Sendable {
    case release(Release)
    case erasure(ErasureRecord)
    case replay(ReplayRecord)
    case feature(FeatureRecord)

    /// The fields that jobs of all kinds have.
    package struct Head: Hashable, Sendable {
        package var number: Int
        /// The first words of the job's statement.
        package var source: String
        package var begun: Release.Act
        /// Who completed the job, and when. nil until the job has taken effect.
        package var done: Release.Act?
        /// Why the job is held up, or why it has ended early.
        package var note: String?

        package init(number: Int, source: String, begun: Release.Act) {
            self.number = number
            self.source = source
            self.begun = begun
        }

        package mutating func finish(at time: Int64) { done = Release.Act(user: begun.user, time: time) }
    }

    package var head: Head {
        switch self {
        case .release(let release):
            var head = Head(number: release.number, source: release.source, begun: release.staged)
            head.done = release.switched
            head.note = release.note
            return head
        case .erasure(let erasure): return erasure.head
        case .replay(let replay): return replay.head
        case .feature(let job): return job.head
        }
    }

    /// The job's state as lists show it and as it is stored.
    package var state: String {
        switch self {
        case .release(let release): release.state.rawValue
        case .erasure(let erasure): erasure.work == nil ? "erased" : "erasing"
        case .replay(let replay): replay.state.rawValue
        case .feature(let job):
            switch job.state {
            case .running: "running"
            case .done: "done"
            case .failed: "failed"
            }
        }
    }

    /// The relations that the job changes.
    package var members: [Release.Member] {
        switch self {
        case .release(let release): release.members
        case .replay(let replay): replay.views.map { Release.Member(.rebuilt, old: nil, new: $0) }
        case .erasure, .feature: []
        }
    }

    /// Whether the list of jobs keeps this job however old it is. All versions of Dataprism must agree on that.
    var mustStay: Bool {
        switch self {
        case .release(let release): release.isKept || release.isPending || release.withdrawnPlugins != nil
        case .erasure(let erasure): erasure.work != nil
        case .replay: false
        case .feature(let job): job.isRunning
        }
    }

    package var release: Release? { if case .release(let own) = self { own } else { nil } }
    package var erasure: ErasureRecord? { if case .erasure(let own) = self { own } else { nil } }
    package var replay: ReplayRecord? { if case .replay(let own) = self { own } else { nil } }
    package var feature: FeatureRecord? { if case .feature(let own) = self { own } else { nil } }
}

/// The record of an erasure, which removes records from the log for good.
package struct ErasureRecord: Hashable, Sendable {
    /// The work that is left to do. It names offsets, and never values.
    package struct Work: Hashable, Sendable, Codable {
        package var topic: String
        /// The records to erase.
        package var records: OffsetSet = OffsetSet()
        /// The records to erase in the topic that the table was copied from.
        package var formerRecords: OffsetSet = OffsetSet()
        /// The records to erase in topics that no table reads, or nil if there are none.
        package var unreadRecords: [String: OffsetSet]?
        package var acceptsLoss: Bool

        package init(topic: String, acceptsLoss: Bool) {
            self.topic = topic
            self.acceptsLoss = acceptsLoss
        }
    }

    package var head: JobRecord.Head
    /// The remaining work, or nil once the erasure is finished.
    package var work: Work?

    package init(_ head: JobRecord.Head, work: Work?) {
        self.head = head
        self.work = work
    }
}

/// The record of a partial replay, which computes some rows of views again without making new versions of the views.
/// While it runs, no release changes those views.
package struct ReplayRecord: Hashable, Sendable {
    package enum State: String, Sendable { case replaying, replayed, discarded }

    package var head: JobRecord.Head
    package var views: [Release.Version]
    package var state: State = .replaying

    package var ids: [RelationID] { views.compactMap(\.id) }

    package init(_ head: JobRecord.Head, views: [Release.Version]) {
        self.head = head
        self.views = views
    }
}

/// The record of a job by which Dataprism before 0.7.0 gave a table a primary key. Only those software versions can
/// read its progress.
package struct FeatureRecord: Hashable, Sendable {
    package enum State: Hashable, Sendable, Codable {
        /// The job is running. `progress` is JSON.
        case running(progress: String, isCancelled: Bool)
        case done
        /// The job has failed. The `note` of its head has the message.
        case failed(Release.Failure)
    }

    package var head: JobRecord.Head
    package var kind: String
    package var state: State

    package var isRunning: Bool { if case .running = state { true } else { false } }

    package init(_ head: JobRecord.Head, kind: String, state: State) {
        self.head = head
        self.kind = kind
        self.state = state
    }
}
