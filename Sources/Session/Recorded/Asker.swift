internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL

/// On the driver: finds the rows that wait for one version of a recorded function, makes the calls, and appends the answers.
///
/// It stores nothing else. So after a crash, only the calls that were under way are made again.
actor Asker {
    /// A question that is not known to be answered.
    private struct Open {
        /// Microseconds since 1970.
        var since: Int64
        var failures: Int = 0
        /// Whether its batch has failed as a whole.
        var goesAlone: Bool = false
        /// Whether it has an answer that is too old.
        var isRenewal: Bool = false
        var due: ContinuousClock.Instant = .now
    }

    private let sessions: Sessions
    private var recording: Recording
    private var status: Measures.Calls
    private var open: [Question: Open] = [:]
    /// The next one is last.
    private var queue: [Question] = []
    private var underWay: Set<Question> = []
    /// Those that were answered since the last look began. It may not have seen that.
    private var answered: Set<Question> = []
    /// When a look first had to leave questions out. nil if the last one saw all.
    private var overflow: Int64?
    private var workers: Int = 0
    private var nextCall: ContinuousClock.Instant = .now
    private var pausedUntil: ContinuousClock.Instant = .now
    private var backoff: Backoff = Backoff(first: .milliseconds(250), most: .seconds(5))

    /// What one look takes of each view.
    private static let questionsMax: Int = 10_000
    private static let bytesMax: Int = 32 << 20
    /// A view keeps up if no row waits for longer, in microseconds.
    static let shortWait: Int64 = 5_000_000

    private var coordinator: Coordinator { sessions.coordinator }

    init(_ recording: Recording, _ sessions: Sessions) {
        self.recording = recording
        self.sessions = sessions
        status = Measures.Calls(of: recording.table.id)
    }

    /// Until the task is cancelled.
    func run() async {
        let news: News = coordinator.news(of: .epochs)
        await withDiscardingTaskGroup { group in
            group.addTask { await self.renew() }
            repeat {
                let began: ContinuousClock.Instant = .now
                await look()
                while workers < min(recording.concurrency, queue.count) {
                    workers += 1
                    group.addTask { await self.work() }
                }
                await coordinator.report(status, by: ObjectIdentifier(self))
                // Looks take a small share of the time. With a long queue, few are needed.
                let isFull: Bool = queue.count > 4 * recording.concurrency * recording.batch
                let end: ContinuousClock.Instant = .now + min((.now - began) * (isFull ? 50 : 3), .seconds(2))
                let enough: Int = isFull ? queue.count / 4 : 0
                repeat { await Doorbell().wait(atMost: .milliseconds(20)) } while .now < end && queue.count >= enough && !Task.isCancelled
            } while await news.next(within: open.isEmpty ? .seconds(1) : .milliseconds(100))
        }
        await coordinator.report(nil, by: ObjectIdentifier(self))
    }

    // MARK: Questions

    private var known: (table: RelationID, options: [String: String])?

    /// The versions of the table that share these answers. A release may have changed the options.
    private func follow(_ catalog: Catalog) -> [Relation] {
        let all: [Relation] = catalog.relations(with: .recorded).filter { $0.questionPrefix == recording.table.questionPrefix }
        guard let table: Relation = all.first(where: { $0.standby == nil }) ?? all.last else { return [] }
        let options: [String: String] = catalog.connected(table.recorded?.options ?? [:])
        if known?.table != table.id || known?.options != options {
            recording = Recording(table, catalog, coordinator) ?? recording
            (known, status.function) = ((table.id, options), table.id)
        }
        return all
    }

    private func look() async {
        let (catalog, now): (Catalog, Int64) = (await coordinator.catalogForQueries(), WallClock.microseconds)
        let callers: [Relation] = follow(await coordinator.catalog().0).flatMap { catalog.callers(of: $0.id) }
        answered = []
        var lists: [RelationID: (questions: [Question], count: Int)] = [:]
        do { try await coordinator.catchUp(with: recording.schema) } catch { return }
        for caller in callers {
            do { lists[caller.id] = try await Self.questions(of: caller, recording, sessions) } catch {
                // A view that is suspended or being built has no rows that wait.
                if case .node(let code) = error.origin, code != .tooLarge { continue }
                status.lastError = "the rows that wait cannot be read: \(error.message)"
            }
        }
        var next: [Question: Open] = open.filter { $1.isRenewal || underWay.contains($0) }
        var waits: [RelationID: Measures.Calls.Wait] = [:]
        for (id, list) in lists where list.count > 0 {
            var since: Int64 = now
            for question in list.questions where !answered.contains(question) {
                var own: Open = open[question] ?? Open(since: overflow ?? now)
                own.isRenewal = false
                next[question] = own
                since = min(since, own.since)
            }
            let keepsUp: Int64? = now - since < Self.shortWait ? status.waits[id]?.keepsUpSince : nil
            waits[id] = Measures.Calls.Wait(count: list.count, since: since, keepsUpSince: keepsUp ?? now)
        }
        overflow = lists.values.contains { $0.count > $0.questions.count } ? overflow ?? now : nil
        (open, status.waits) = (next, waits)
        let time: ContinuousClock.Instant = .now
        queue = open.filter { $1.due <= time && !underWay.contains($0) }
            .sorted { ($0.value.isRenewal ? 1 : 0, $0.value.due) > ($1.value.isRenewal ? 1 : 0, $1.value.due) }.map(\.key)
    }

    /// Some of a view's open questions, and how many it has.
    private static func questions(of caller: Relation, _ recording: Recording, _ sessions: Sessions)
        async throws(SessionError) -> (questions: [Question], count: Int)
    {
        do { if try await sessions.coordinator.isBeingBuilt(caller.id) { return ([], 0) } } catch { return ([], 0) }
        let session: SQLSession = sessions.open()
        let own: String =
            "FROM \(caller.waitingRows) WHERE starts_with(message, \(SQLText.literal(recording.table.questionPrefix)))"
        let size: [Int] = try await session.rows(of: "SELECT count(*), avg(octet_length(message))::bigint \(own)")[0]
            .map { Int(TextFormat.string($0)) ?? 0 }
        guard size[0] > 0 else { return ([], 0) }
        let most: Int = max(1, min(questionsMax, bytesMax / max(size[1], 1)))
        let rows: [[Datum]] = try await session.rows(
            of: "SELECT DISTINCT message FROM (SELECT message \(own) LIMIT \(most * 4)) AS w LIMIT \(most)")
        let questions: [Question] = rows.compactMap { recording.question(in: TextFormat.string($0[0])) }
        return (questions, rows.count < most && size[0] < most * 4 ? questions.count : size[0])
    }

    /// Asks anew what is too old. The old answer serves meanwhile. Old answers that nobody uses are deleted.
    private func renew() async {
        while !Task.isCancelled {
            let began: ContinuousClock.Instant = .now
            var pause: Duration = .seconds(1)
            if let age: Int64 = recording.maxAge, !open.values.contains(where: \.isRenewal) {
                do {
                    if try await renew(before: WallClock.microseconds - age) { pause = min(.microseconds(age / 8), .seconds(3600)) }
                } catch {
                    if SessionError(any: error).isFinal { status.lastError = "old answers cannot be found: \(SessionError(any: error).message)" }
                }
            }
            await Doorbell().wait(atMost: max(pause, (.now - began) * 10))
        }
    }

    /// Returns whether it has found all.
    private func renew(before time: Int64) async throws -> Bool {
        let (catalog, own): (Catalog, Recording) = (await coordinator.catalogForQueries(), recording)
        guard let table: Relation = catalog[own.table.id] else { return false }
        try await coordinator.catchUp(with: own.schema)
        let old: [Question] = try await sessions.open(.patient).rows(
            of: """
                SELECT \(table.parameters.map { SQLText.typed($0.name) }.joined(separator: ", ")) FROM \(SQLText.typed(table))
                WHERE version = \(own.function.version) AND asked_at < '\(TextFormat.string(.timestamptz(time)))'
                LIMIT \(Self.questionsMax)
                """
        ).map(Question.init)
        guard !old.isEmpty else { return true }
        // A replay would miss the rows of records that were deleted.
        let isWhole: Bool = catalog.nodes(upTo: Set(catalog.callers(of: table.id).compactMap(\.node)))
            .allSatisfy { catalog[$0.owner]?.lostRows == nil }
        let used: Set<Question> = isWhole ? try await own.questionsInUse(catalog) : Set(old)
        try await own.record(old.filter { !used.contains($0) }.map { ($0, .success(.null)) }, deleting: true)
        for question in used.intersection(old) where open[question] == nil {
            open[question] = Open(since: time, isRenewal: true)
        }
        return old.count < Self.questionsMax
    }

    // MARK: Calls

    private func work() async {
        defer { workers -= 1 }
        while !Task.isCancelled, !queue.isEmpty, workers <= recording.concurrency {
            let start: ContinuousClock.Instant = max(nextCall, pausedUntil, .now)
            nextCall = start + recording.spacing
            if start > .now { await Doorbell().wait(atMost: start - .now) }
            guard !Task.isCancelled, pausedUntil <= .now, let first: Question = queue.popLast() else { continue }
            var batch: [Question] = [first]
            while batch.count < recording.batch, open[first]?.goesAlone == false, queue.last.flatMap({ open[$0] })?.goesAlone == false {
                batch.append(queue.removeLast())
            }
            underWay.formUnion(batch)
            status.underWay += 1
            await store(await call(batch))
            status.underWay -= 1
            underWay.subtract(batch)
        }
    }

    /// Returns the outcomes that are final.
    private func call(_ batch: [Question]) async -> [(Question, Recording.Outcome)] {
        let outcomes: [Recording.Outcome]
        status.made += 1
        do throws(CallFailure) {
            outcomes = try await recording.call(batch)
            status.isDown = false
            backoff.reset()
        } catch {
            status.failed += 1
            status.lastError = error.message
            status.isDown = error.kind == .outage
            if status.isDown {
                pausedUntil = max(pausedUntil, .now + (error.wait ?? (pausedUntil > .now ? .zero : backoff.next())))
                for question in batch { open[question]?.due = .now }
                return []
            }
            guard batch.count == 1 else {
                for question in batch { open[question]?.goesAlone = true }
                return []
            }
            outcomes = [.failure(error)]
        }
        return zip(batch, outcomes).filter { question, outcome in
            guard case .failure(let failure) = outcome, let own: Open = open[question] else { return true }
            status.lastError = failure.message
            guard failure.kind == .passing, own.failures < recording.retries else {
                // An old answer is better than none. The next round tries again.
                if own.isRenewal, failure.kind == .passing { open[question] = nil }
                return !own.isRenewal || failure.kind == .lasting
            }
            open[question]?.failures += 1
            open[question]?.due = .now + .milliseconds(min(60_000, 500 << own.failures))
            return false
        }
    }

    /// The answers are paid for, so it waits for a log that is away.
    private func store(_ answers: [(Question, Recording.Outcome)]) async {
        while !Task.isCancelled {
            do throws(CoordinationError) {
                try await recording.record(answers)
                for (question, _) in answers {
                    answered.insert(question)
                    open[question] = nil
                }
                return
            } catch {
                status.lastError = "answers cannot be stored: \(error.message)"
                guard error.code != .tooLarge else {
                    for (question, _) in answers { open[question]?.due = .now + .seconds(86_400) }
                    return
                }
                await Doorbell().wait(atMost: .milliseconds(200))
            }
        }
    }
}

extension Sessions {
    /// While this node drives, makes the calls of all recorded functions. It ends when it is cancelled.
    package func askRecordedFunctions() async {
        await runOnDriver { catalog in
            // A call that is under way could store an erased argument again.
            let erased: Set<String> = Set(
                catalog.releases.all.filter { $0.note == nil }.compactMap(\.erasure?.topic)
                    .flatMap(catalog.recordedFunctions).map(\.questionPrefix))
            return catalog.relations(with: .recorded).map(\.questionPrefix).filter { !erased.contains($0) }
        } each: { prefix in
            let catalog: Catalog = await self.coordinator.catalog().0
            guard let table: Relation = catalog.relations(with: .recorded).first(where: { $0.questionPrefix == prefix }),
                let recording: Recording = Recording(table, catalog, self.coordinator)
            else { return }
            await Asker(recording, self).run()
        }
    }

    /// How many rows wait for answers, once an epoch covers all answers so far.
    package func waitingRows() async throws -> Int {
        let catalog: Catalog = await coordinator.catalogForQueries()
        let counts: [String] = Set(catalog.relations(with: .recorded).flatMap { catalog.callers(of: $0.id) }.map(\.waitingRows))
            .map { "(SELECT count(*) FROM \($0))" }
        guard !counts.isEmpty else { return 0 }
        return Int(TextFormat.string(try await open().rows(of: "SELECT " + counts.joined(separator: " + "))[0][0])) ?? 0
    }
}
