internal import Actors
internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

/// The background job that makes the calls of one version of a recorded function. Such a function lets a view call a
/// model or a service. The view never calls by itself: a row whose arguments (a "question") have no answer in the log
/// waits. This job, which runs on one node of the cluster, finds the waiting rows, makes the calls, and appends the
/// answers to the log. It also batches and retries calls, obeys the rate limit and the daily budget, pauses while the
/// service is down, and renews answers that are older than `max_age`.
///
/// The answers are all that the job stores. So after a crash, only the calls that were under way are made again.
package actor RecordedCallJob {
    /// A question that is not known to be answered.
    private struct Open {
        /// The version of the table whose options count.
        var table: RelationID
        /// When the question was first and last seen, in microseconds since 1970.
        var since: Int64
        var seen: Int64
        var failures: Int = 0
        var outages: Int = 0
        /// The largest batch that may hold this question: half of its last batch, if that batch failed as a whole.
        var batchMax: Int = .max
        /// Whether the question already has an answer, which is too old.
        var isRenewal: Bool = false

        var due: ContinuousClock.Instant = .now
    }

    private let sessions: Sessions
    /// The function's active version. `versions` has every version that shares its answers.
    private var recording: Recording
    private var versions: [RelationID: (recording: Recording, options: [String: String])] = [:]
    private var status: Measures.Calls
    private var open: [Question: Open] = [:]
    /// The questions that wait for a call. The next one to ask is at the end.
    private var queue: [Question] = []
    private var underWay: Set<Question> = []
    /// The questions that were answered since the last search for waiting rows began. That search may still report them
    /// as waiting.
    private var answered: Set<Question> = []
    /// The questions that the last search found, by their messages, so that no message is parsed twice.
    private var parsed: [[UInt8]: Question] = [:]
    /// When a search first had to leave questions out, or nil if the last search saw all questions.
    private var overflow: Int64?
    /// Answers that the next append takes.
    private var unstored: [(Question, Recording.Outcome)] = []
    private var nextAppend: Task<Void, Never>?
    private var workers: Int = 0
    /// The most questions in one batch. The limit shrinks when batches fail, and grows when they succeed.
    private var batchMax: Int = .max
    /// Calls since the last good answer.
    private var streak: Int = 0
    private var probe: Task<Bool, Never>?
    /// The calls of one day, and when the stored answers are counted again.
    private var spent: (day: Int64, calls: Int, due: ContinuousClock.Instant) = (0, 0, .now)
    private var nextCall: ContinuousClock.Instant = .now
    private var pausedUntil: ContinuousClock.Instant = .now
    private var backoff: Backoff = Backoff(first: .milliseconds(250), most: .seconds(5))

    /// The most questions that one search takes from each view.
    private static let questionsMax: Int = 10_000
    private static let bytesMax: Int = 32 << 20
    private static let outagesMax: Int = 5
    private static let streakMax: Int = 4

    private var services: CallServices { sessions.services }

    init(_ recording: Recording, _ sessions: Sessions) {
        self.recording = recording
        self.sessions = sessions
        status = Measures.Calls(of: recording.table.id)
    }

    /// Makes calls until the task is cancelled.
    func run() async {
        let watch: EventWatch = services.watch(of: .epochs)
        await withDiscardingTaskGroup { group in
            group.addTask { await self.renew() }
            repeat {
                let began: ContinuousClock.Instant = .now
                await look()
                while workers < min(recording.concurrency, queue.count) {
                    workers += 1
                    group.addTask { await self.work() }
                }
                await services.report(status, by: ObjectIdentifier(self))
                // Searches may take only a small share of the time. While the queue is long, few searches are needed.
                let isFull: Bool = queue.count > 4 * recording.concurrency * recording.batch
                let end: ContinuousClock.Instant = .now + min((.now - began) * (isFull ? 50 : 3), .seconds(2))
                let enough: Int = isFull ? queue.count / 4 : 0
                repeat {
                    await AsyncSignal().wait(atMost: .milliseconds(20))
                } while .now < end && queue.count >= enough && !Task.isCancelled
            } while await watch.next(within: open.isEmpty ? .seconds(1) : .milliseconds(100))
        }
        await services.report(nil, by: ObjectIdentifier(self))
    }

    // MARK: Questions

    /// The versions of the table that share these answers, the one that serves first.
    private func follow(_ catalog: Catalog) -> [Relation] {
        let all: [Relation] = catalog.relations(with: .recorded).filter {
            $0.questionPrefix == recording.table.questionPrefix
        }
        .sorted { $0.inactive == nil && $1.inactive != nil }
        versions = versions.filter { catalog[$0.key] != nil }
        for table in all {
            let options: [String: String] = catalog.state.connected(table.recorded?.options ?? [:])
            if versions[table.id]?.options != options {
                versions[table.id] = Recording(table, catalog, sessions).map { ($0, options) }
            }
        }
        recording = all.first.flatMap { versions[$0.id]?.recording } ?? recording
        status.function = recording.table.id
        return all
    }

    private func look() async {
        let catalog: Catalog = await services.catalogForQueries()
        let now: Int64 = WallClock.microseconds
        let tables: [Relation] = follow(await services.catalog().0)
        let before: Set<Question> = exchange(&answered, with: [])
        var lists: [(caller: RelationID, table: RelationID, questions: [Question], count: Int)] = []
        do { try await services.catchUp(with: recording.schema) } catch { return }
        let known: [[UInt8]: Question] = exchange(&parsed, with: [:])
        for (table, caller) in tables.flatMap({ table in catalog.callers(of: table.id).map { (table.id, $0) } }) {
            do throws(SessionError) {
                let (found, count): ([[UInt8]: Question], Int) = try await Self.questions(
                    of: caller, recording, known, sessions)
                if count > 0, let lack: String = await lackOfRights(of: caller) {
                    status.lastError = "no calls are made for the rows of \"\(caller.name)\": \(lack)"
                    lists.append((caller.id, table, [], count))
                    continue
                }
                parsed.merge(found) { $1 }
                // A question that has its answer is not asked again, even if a row still waits for it.
                for question in before.intersection(found.values)
                where try await recording.hasAnswer(to: question, sessions) {
                    answered.insert(question)
                }
                lists.append((caller.id, table, Array(found.values), count))
            } catch {
                // A view that is suspended or being built has no rows that wait.
                if case .node(let code) = error.origin, code != .tooLarge { continue }
                status.lastError = "the rows that wait cannot be read: \(error.message)"
            }
        }
        var next: [Question: Open] = open.filter { $1.isRenewal || underWay.contains($0) }
        var waits: [RelationID: Measures.Calls.Wait] = [:]
        for list in lists.reversed() where list.count > 0 {
            var since: Int64 = now
            for question in list.questions where !answered.contains(question) {
                var own: Open = open[question] ?? Open(table: list.table, since: overflow ?? now, seen: now)
                (own.table, own.seen, own.isRenewal) = (list.table, now, false)
                next[question] = own
                since = min(since, own.since)
            }
            let keepsUp: Int64? = now - since < Measures.Calls.shortWait ? status.waits[list.caller]?.keepsUpSince : nil
            waits[list.caller] = Measures.Calls.Wait(count: list.count, since: since, keepsUpSince: keepsUp ?? now)
        }
        overflow = lists.contains { $0.count > $0.questions.count } ? overflow ?? now : nil
        (open, status.waits) = (next, waits)
        status.clearedUpTo = next.values.reduce(now) { min($0, $1.seen) }
        let time: ContinuousClock.Instant = .now
        // The oldest go first, and renewals last.
        var ranks: [Int64: [Question]] = [:]
        for (question, own) in open where own.due <= time && !underWay.contains(question) {
            ranks[own.isRenewal ? .max : own.outages > 0 ? now + Int64(own.outages) : own.since, default: []].append(
                question)
        }
        queue = ranks.keys.sorted(by: >).flatMap { ranks[$0] ?? [] }
    }

    /// Returns why the owner of a view or a sink may not read its rows, or nil if the owner may. Calls would send the
    /// rows' values to an outside service.
    private func lackOfRights(of caller: Relation) async -> String? {
        guard services.lastPolicy?.hasUsers == true else { return nil }
        // Another node may have revoked a right before the rows were written.
        await services.readAccessUpdates()
        guard let policy: Policy = services.lastPolicy else { return nil }
        guard let present: Relation = policy.catalog[caller.id] else { return "it was dropped or replaced" }
        guard present.kind == .sink else { return policy.rights(ofOwnerOf: present)?.refusal(of: .read(present.id)) }
        return policy.authorization(ofSink: present) == .allowed ? nil : "it is paused for the rights of its owner"
    }

    /// Some of a view's open questions, and how many it has.
    @concurrent private static func questions(
        of caller: Relation, _ recording: Recording, _ known: [[UInt8]: Question], _ sessions: Sessions
    )
        async throws(SessionError) -> ([[UInt8]: Question], count: Int)
    {
        do { if try await sessions.services.isBeingBuilt(caller.id) { return ([:], 0) } } catch { return ([:], 0) }
        let session: SQLSession = sessions.open()
        let own: String =
            "FROM \(caller.waitingRows) WHERE starts_with(message, \(SQLText.literal(recording.table.questionPrefix)))"
        let size: [Int] = try await session.rows(of: "SELECT count(*), avg(octet_length(message))::bigint \(own)")[0]
            .map { Int(TextFormat.string($0)) ?? 0 }
        guard size[0] > 0 else { return ([:], 0) }
        let most: Int = max(1, min(questionsMax, bytesMax / max(size[1], 1)))
        var (rows, read): ([[Datum]], Int) = ([], 0)
        // Many rows may ask the same.
        while rows.count <= most / 2, read < size[0] {
            read = max(read * 8, most)
            rows = try await session.rows(
                of: "SELECT DISTINCT message FROM (SELECT message \(own) LIMIT \(read)) AS w LIMIT \(most)")
        }
        var found: [[UInt8]: Question] = [:]
        for case .text(let message) in rows.joined() {
            let key: [UInt8] = Array(message.utf8)
            found[key] = known[key] ?? recording.table.question(in: message)
        }
        return (found, rows.count < most && size[0] <= read ? found.count : size[0])
    }

    /// Periodically repeats the calls whose answers are older than `max_age`. The old answer serves meanwhile. Old
    /// answers that nobody uses are deleted.
    private func renew() async {
        while !Task.isCancelled {
            let began: ContinuousClock.Instant = .now
            var pause: Duration = .seconds(1)
            if let age: Int64 = recording.maxAge, !open.values.contains(where: \.isRenewal) {
                do {
                    if try await renew(before: WallClock.microseconds - age) {
                        pause = min(.microseconds(age / 8), .seconds(3600))
                    }
                } catch {
                    if SessionError(any: error).isFinal {
                        status.lastError = "old answers cannot be found: \(SessionError(any: error).message)"
                    }
                }
            }
            await AsyncSignal().wait(atMost: max(pause, (.now - began) * 10))
        }
    }

    /// Renews or deletes the answers from before `time`. Returns whether it has found all such answers.
    private func renew(before time: Int64) async throws -> Bool {
        let catalog: Catalog = await services.catalogForQueries()
        let own: Recording = recording
        guard let table: Relation = catalog[own.table.id] else { return false }
        try await services.catchUp(with: own.schema)
        let old: [Question] = try await sessions.open(.withoutTimeouts).rows(
            of: """
                SELECT \(table.parameters.map { SQLText.typed($0.name) }.joined(separator: ", ")) FROM \(SQLText.typed(table))
                WHERE version = \(own.function.version) AND asked_at < '\(TextFormat.string(.timestamptz(time)))'
                LIMIT \(Self.questionsMax)
                """
        ).map { Question($0, of: table.columns) }
        guard !old.isEmpty else { return true }
        let now: Int64 = WallClock.microseconds
        let used: Set<Question> =
            catalog.replaysCalls(of: table)
            ? try await sessions.services.questionsInUse(of: own.schema, catalog) : Set(old)
        try await own.record(old.filter { !used.contains($0) }.map { ($0, .success(.null)) }, deleting: true)
        for question in used.intersection(old) where open[question] == nil {
            open[question] = Open(table: table.id, since: now, seen: now, isRenewal: true)
        }
        return old.count < Self.questionsMax
    }

    // MARK: Calls

    private func work() async {
        defer { workers -= 1 }
        while !Task.isCancelled, !queue.isEmpty, workers <= recording.concurrency {
            let start: ContinuousClock.Instant = max(nextCall, pausedUntil, .now)
            nextCall = start + recording.spacing
            if start > .now { await AsyncSignal().wait(atMost: start - .now) }
            guard !Task.isCancelled, pausedUntil <= .now, let first: Question = queue.popLast() else { continue }
            var batch: [Question] = [first]
            let own: Recording = open[first].flatMap { versions[$0.table]?.recording } ?? recording
            while batch.count < min(own.batch, batchMax, open[first]?.batchMax ?? 1),
                let next: Open = queue.last.flatMap({ open[$0] }), batch.count < next.batchMax,
                next.table == open[first]?.table
            {
                batch.append(queue.removeLast())
            }
            underWay.formUnion(batch)
            status.underWay += 1
            await store(await call(batch, own))
            status.underWay -= 1
            underWay.subtract(batch)
        }
    }

    /// Returns the outcomes that are final.
    private func call(_ asked: [Question], _ recording: Recording) async -> [(Question, Recording.Outcome)] {
        var batch: [Question] = asked
        var outcomes: [Recording.Outcome]
        guard await maySpend(recording) else {
            pausedUntil = .now + .seconds(1)
            return []
        }
        do throws(CallFailure) {
            outcomes = try await recording.call(batch)
            if batch.count >= batchMax { batchMax += batchMax / 4 + 1 }
        } catch {
            status.failed += 1
            status.lastError = error.message
            status.isDown = error.isUnclear && batch.count == 1 ? await failsForAll(recording) : error.kind == .outage
            if status.isDown {
                postpone(batch, for: error.wait ?? (error.isUnclear ? .seconds(2) : nil))
                return []
            }
            guard batch.count == 1 else {
                for question in batch { open[question]?.batchMax = batch.count / 2 }
                batchMax = max(batch.count, min(batchMax, recording.batch) + 1) / 2
                return []
            }
            outcomes = [.failure(error)]
        }
        // A function written as code reports an outage for each row, instead of for the whole batch.
        let away: [(question: Question, failure: CallFailure)] = zip(batch, outcomes).compactMap { question, outcome in
            if case .failure(let failure) = outcome, failure.kind == .outage { (question, failure) } else { nil }
        }
        if let last: CallFailure = away.last?.failure {
            status.failed += 1
            status.lastError = last.message
            status.isDown = true
            postpone(away.map(\.question), for: away.compactMap(\.failure.wait).max())
            let rest: [Int] = batch.indices.filter { place in !away.contains { $0.question == batch[place] } }
            guard !rest.isEmpty else { return [] }
            batch = rest.map { batch[$0] }
            outcomes = rest.map { outcomes[$0] }
        }
        streak = outcomes.contains { if case .success = $0 { true } else { false } } ? 0 : streak + 1
        status.isDown = streak >= Self.streakMax ? await failsForAll(recording) : false
        if status.isDown, case .failure(let failure) = outcomes[0] {
            status.lastError = failure.message
            postpone(batch, for: failure.wait ?? (pausedUntil > .now ? .zero : backoff.next()))
            return []
        }
        backoff.reset()
        var former: [Question: Recording.Outcome] = [:]
        for case (let question, .failure(let failure)) in zip(batch, outcomes)
        where failure.kind == .lasting && open[question]?.isRenewal == true {
            do { former[question] = try await recording.answer(to: question, sessions) } catch { continue }
        }
        return zip(batch, outcomes).compactMap { question, outcome in
            guard case .failure(let failure) = outcome, let own: Open = open[question] else {
                return (question, outcome)
            }
            status.lastError = failure.message
            guard failure.kind == .passing, own.failures < recording.retries else {
                guard own.isRenewal else { return (question, outcome) }
                // An old answer is better than none. After a refusal it serves for another `max_age`, and otherwise
                // until the next round of renewals.
                if let kept: Recording.Outcome = former[question] { return (question, kept) }
                open[question] = nil
                return nil
            }
            open[question]?.failures += 1
            open[question]?.due = .now + max(failure.wait ?? .zero, .milliseconds(min(60_000, 500 << own.failures)))
            return nil
        }
    }

    /// Counts a call, if the day's budget has room for it.
    private func maySpend(_ recording: Recording) async -> Bool {
        if spent.day != Recording.today { spent = (Recording.today, 0, .now) }
        if recording.dailyCalls != nil, spent.due <= .now {
            do {
                let stored: Int = try await recording.callsToday(sessions)
                spent = (spent.day, max(spent.calls, stored), .now + .seconds(10))
            } catch { return false }
        }
        guard spent.calls < recording.dailyCalls ?? .max else {
            status.lastError = recording.spent.message
            status.isDown = true
            return false
        }
        spent.calls += 1
        status.made += 1
        return true
    }

    /// Whether an argument that once got an answer fails too. Then the rows are not at fault.
    private func failsForAll(_ recording: Recording) async -> Bool {
        let task: Task<Bool, Never> =
            probe
            ?? Task {
                defer { probe = nil }
                do {
                    // Without an argument that once got an answer, only a long run of failures shows an outage.
                    guard let good: Question = try await recording.goodQuestion(sessions) else {
                        return streak > 8 * Self.streakMax
                    }
                    guard await maySpend(recording) else { return true }
                    let outcome: Recording.Outcome = try await recording.call([good])[0]
                    // A model has been reached, whatever it has said.
                    if recording.function.options["model"] == nil { _ = try outcome.get() }
                    streak = 0
                    return false
                } catch { return true }
            }
        probe = task
        return await task.value
    }

    /// Delays questions after an outage of the service. Normally all calls pause. But a question that meets an outage
    /// again and again may be its cause, so that question waits alone.
    private func postpone(_ batch: [Question], for asked: Duration?) {
        var pauses: Bool = asked != nil
        for question in batch {
            guard var own: Open = open[question] else { continue }
            own.outages += 1
            let isSuspect: Bool = own.outages > Self.outagesMax
            if isSuspect, asked == nil { own.batchMax = max(batch.count / 2, 1) }
            own.due = .now + .seconds(isSuspect ? min(own.outages, 30) : 0)
            pauses = pauses || !isSuspect
            open[question] = own.isRenewal ? nil : own
        }
        if pauses { pausedUntil = max(pausedUntil, .now + (asked ?? (pausedUntil > .now ? .zero : backoff.next()))) }
    }

    /// Appends answers to the log, and returns when they are durable. Each append costs an epoch, so the answers of
    /// many calls share one append.
    private func store(_ answers: [(Question, Recording.Outcome)]) async {
        unstored += answers
        let task: Task<Void, Never> =
            nextAppend
            ?? Task {
                if status.underWay > 16 { await AsyncSignal().wait(atMost: .milliseconds(8)) }
                nextAppend = nil
                await append(exchange(&unstored, with: []))
            }
        nextAppend = task
        await withTaskCancellationHandler {
            await task.value
        } onCancel: {
            task.cancel()
        }
    }

    /// Appends the answers, and retries while the log is unavailable, because the calls have already been paid for.
    private func append(_ answers: [(Question, Recording.Outcome)]) async {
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
                    for (question, _) in answers {
                        open[question]?.due = .now + .seconds(answers.count > 1 ? 1 : 86_400)
                    }
                    return
                }
                await AsyncSignal().wait(atMost: .milliseconds(200))
            }
        }
    }
}

extension Sessions {
    /// Makes the calls of a recorded function, until it is cancelled.
    func ask(_ prefix: String) async -> Wake {
        let catalog: Catalog = await services.catalog().0
        if let table: Relation = catalog.relations(with: .recorded).first(where: { $0.questionPrefix == prefix }),
            let recording = Recording(table, catalog, self)
        {
            await RecordedCallJob(recording, self).run()
        }
        return .on(.catalog)
    }

    /// How many rows wait for answers, once an epoch covers all answers so far.
    package func waitingRows() async throws -> Int {
        let catalog: Catalog = await services.catalogForQueries()
        let counts: [String] = Set(
            catalog.relations(with: .recorded).flatMap { catalog.callers(of: $0.id) }.map(\.waitingRows)
        )
        .map { "(SELECT count(*) FROM \($0))" }
        guard !counts.isEmpty else { return 0 }
        return Int(TextFormat.string(try await open().rows(of: "SELECT " + counts.joined(separator: " + "))[0][0])) ?? 0
    }
}
