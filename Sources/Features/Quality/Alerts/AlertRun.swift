internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

/// One evaluation of an alert. An alert is a user's query whose result rows are problems to report. ``AlertWatch``
/// starts a run at each interval. The run executes the query and updates the alert's table, where each problem has a
/// row that is `pending` (seen, but not for long enough), `firing` or `resolved`. Sinks forward that table's rows to
/// other systems. This type also resolves the firing rows of an alert that is about to be dropped.
///
/// All state of an alert is in the alert's table, and a run changes that table only under its lock. So each firing is
/// written once, whichever node runs the alert and whenever a node fails.
package struct AlertRun {
    let table: Relation
    let alert: Alert
    let catalog: Catalog
    let sessions: Sessions

    /// The id of the row that says that the query fails. The ids of pending rows end with `pendingMark`.
    package static let (failedID, pendingMark): (String, String) = ("failed", " pending")
    /// The id of a pending row that keeps the alert from firing while the alert is being dropped, and the most
    /// microseconds for which that row has this effect.
    package static let (endingID, endingTime): (String, Int64) = ("ending", 60_000_000)
    /// Microseconds for which a resolved row stays.
    private static let keptTime: Int64 = 86_400_000_000

    /// A problem that the alert's query has found. Labels and annotations are SQL expressions.
    private struct Finding {
        let labels: String
        let annotations: String
        let pending: Int64
    }

    func run() async throws(SessionError) {
        let session: SQLSession = sessions.open()
        // The states are read before the query runs, and again under the lock, to notice another driver's changes.
        let states: [[Datum]] = try await session.rows(of: statesQuery)
        for row in states where row[0] == .text(Self.endingID) {
            if case .timestamptz(let start) = row[2], abs(WallClock.microseconds - start) < Self.endingTime { return }
        }
        let mayLack: Bool = await buildsExpectations()
        let found: [String: Finding] = try await findings()
        let statements: [String] = changes(of: states, for: found, isBlind: mayLack || found[Self.failedID] != nil)
        guard !statements.isEmpty else { return }
        do throws(SessionError) {
            try await session.execute("BEGIN; LOCK TABLE \(SQLText.typed(table))")
            // A release may have put another version in its place meanwhile.
            let present: Relation? = Catalog(await sessions.services.currentCatalog())[table.id]
            if let present, present.inactive == nil, try await session.rows(of: statesQuery) == states {
                for statement in statements { try await session.execute(statement) }
            }
            try await session.execute("COMMIT")
        } catch {
            // The rollback gets a task of its own, because the present task may have been cancelled.
            _ = await Task { try await session.execute("ROLLBACK") }.result
            throw error
        }
    }

    /// Resolves all firings of an alert that is about to be dropped. Returns whether there were some.
    static func end(_ table: Relation, _ sessions: Sessions) async -> Bool {
        var settings: SessionSettings = SessionSettings()
        (settings.statementLimit, settings.waitLimit, settings.lockLimit) = (.seconds(10), .seconds(10), .seconds(10))
        let session: SQLSession = sessions.open(settings)
        let (name, now): (String, String) = (SQLText.typed(table), time(WallClock.microseconds))
        do throws(SessionError) {
            try await session.execute("BEGIN; LOCK TABLE \(name)")
            let ended: [[Datum]] = try await session.rows(
                of: "\(resolving(name, at: now)) WHERE status = 'firing' RETURNING id")
            try await session.execute(
                """
                INSERT INTO \(name) VALUES ('\(endingID)', 'pending', '{}', '{}', \(now), NULL, NULL)
                ON CONFLICT (id) DO UPDATE SET starts_at = excluded.starts_at; COMMIT
                """)
            // This query waits for the epoch of the resolved rows, so that the sinks' measures show them as unwritten.
            _ = try await session.rows(of: "SELECT count(*) FROM \(name)")
            return !ended.isEmpty
        } catch {
            _ = await Task { try await session.execute("ROLLBACK") }.result
            return false
        }
    }

    private static func resolving(_ name: String, at time: String) -> String {
        "UPDATE \(name) SET status = 'resolved', ends_at = greatest(starts_at, \(time)), expires_at = NULL"
    }

    // MARK: The query

    private func findings() async throws(SessionError) -> [String: Finding] {
        var settings: SessionSettings = SessionSettings()
        (settings.style, settings.searchPath) = (table.style, [Namespace.standard])
        let client: Client = table.owner.map { Client(.owner($0), address: "") } ?? .node
        let query: String = AlertStep.query(of: alert, named: table.name, in: catalog.with(sessions.system.objects))
        do throws(SessionError) {
            let rows: [[Datum]] = try await sessions.open(settings, for: client).rows(of: query)
            guard rows.count <= AlertStep.firingsMax else {
                throw SessionError(
                    .execution, .programLimitExceeded,
                    "it would fire more than \(AlertStep.firingsMax) times at once; give it fewer labels")
            }
            var found: [String: Finding] = [:]
            for row in rows {
                let texts: [String] = row.map { TextFormat.string($0) }
                found[texts[0]] = Finding(
                    labels: "\(SQLText.literal(texts[1]))::jsonb",
                    annotations: "\(SQLText.literal(texts[2]))::jsonb", pending: alert.pending)
            }
            return found
        } catch {
            guard !Task.isCancelled else { throw .cancelled }
            // A failure outside the query, such as a recovery, fires only after a minute. Other failures wait briefly,
            // because a rename may have come between.
            let isPassing: Bool = error.origin != .statement && error.origin != .execution
            let finding: Finding = Finding(
                labels: AlertStep.labels(of: alert, named: table.name, [("problem", "'its query fails'")]),
                annotations: AlertStep.object([("error", SQLText.literal(String(error.message.prefix(1_000))))]),
                pending: isPassing ? 60_000_000 : 2_000_000)
            return [Self.failedID: finding]
        }
    }

    /// Whether the alert's query may read counts of violations that are not known yet, as after a restart.
    private func buildsExpectations() async -> Bool {
        guard alert.query.lowercased().contains("expectations") else { return false }
        for own in catalog.entries where own.expectation != nil {
            do throws(CoordinationError) {
                if try await sessions.services.isBeingBuilt(own.id) { return true }
            } catch { continue }
        }
        return false
    }

    // MARK: The states

    private static func time(_ value: Int64?) -> String {
        (value.map { SQLText.literal(TextFormat.string(.timestamptz($0))) } ?? "NULL") + "::timestamptz"
    }

    /// The query for the pending and firing rows, and for the resolved rows that had expired at the last full hour.
    private var statesQuery: String {
        let old: Int64 = (WallClock.microseconds - Self.keptTime) / 3_600_000_000 * 3_600_000_000
        return "SELECT id, status, starts_at, expires_at FROM \(SQLText.typed(table)) "
            + "WHERE status <> 'resolved' OR ends_at < \(Self.time(old)) ORDER BY id"
    }

    /// Returns the statements that bring the alert's table up to date. If `isBlind` is set, `found` may lack a row
    /// although that row's problem continues.
    private func changes(of stored: [[Datum]], for found: [String: Finding], isBlind: Bool) -> [String] {
        let (name, now): (String, Int64) = (SQLText.typed(table), WallClock.microseconds)
        var states: [String: AlertStep.State] = [:]
        for row in stored {
            guard case .text(let id) = row[0], case .text(let status) = row[1], case .timestamptz(let start) = row[2]
            else { continue }
            let expiry: Int64? = if case .timestamptz(let time) = row[3] { time } else { nil }
            states[id] = AlertStep.State(status: status, start: start, expiry: expiry)
        }
        let step: AlertStep = AlertStep(alert, states, found: found.mapValues(\.pending), now: now, isBlind: isBlind)
        let expiry: String = Self.time(step.expiry)
        let rows: [String] = step.written.compactMap { id, finding, state in
            found[finding].map {
                "(\(SQLText.literal(id)), '\(state.status)', \($0.labels), \($0.annotations), "
                    + "\(Self.time(state.start)), \(Self.time(nil)), \(expiry))"
            }
        }
        func each(_ ids: [String], _ head: String) -> [String] {
            Self.parts(ids.map { SQLText.literal($0) }).map { "\(head) WHERE id IN (\($0))" }
        }
        let update: String = table.columns.dropFirst().map { "\($0.name) = excluded.\($0.name)" }.joined(
            separator: ", ")
        var statements: [String] = Self.parts(rows).map {
            "INSERT INTO \(name) VALUES \($0) ON CONFLICT (id) DO UPDATE SET \(update)"
        }
        statements += each(step.resolved, Self.resolving(name, at: Self.time(now)))
        return statements + each(step.kept, "UPDATE \(name) SET expires_at = \(expiry)")
            + each(step.gone, "DELETE FROM \(name)")
    }

    /// Joins the items into comma-separated lists, each short enough for one statement.
    private static func parts(_ items: [String]) -> [String] {
        var lists: [String] = []
        for (place, item) in items.enumerated() {
            if place % 100 == 0 || lists[lists.count - 1].utf8.count > 100_000 {
                lists.append(item)
            } else {
                lists[lists.count - 1] += ", " + item
            }
        }
        return lists
    }
}
