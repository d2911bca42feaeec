internal import Coordination
internal import Dataflow
internal import Log
internal import Quality
internal import SQL
internal import Session

/// Users can declare expectations, which are rules that a relation's rows must meet, and alerts. The system tables in
/// this file show their state: `dataprism.expectations` has the number of rows that violate each rule, and
/// `dataprism.alerts` shows which alerts are firing. The latter also has built-in alerts for a source's changed schema
/// and for a relation that waits for a correction. The tables query committed rows, so their counts are exact.
extension InternalSchema {
    static let ofQuality: [SystemTable] = [expectations, alerts]

    private static let expectations: SystemTable = SystemTable(
        "dataprism", "expectations",
        [
            "schema": .text, "name": .text, "relation": .text, "action": .text, "state": .text, "violations": .bigint,
            "holds": .text, "held_epoch": .bigint, "statement": .text, "error": .text,
        ]
    ) { (context) async throws(SessionError) -> [[Datum]] in
        let session: SQLSession = await context.reader()
        var rows: [[Datum]] = []
        for relation in context.watched {
            guard let own: Expectation = relation.expectation else { continue }
            let (found, failure): ([[Datum]]?, String?) = try await context.rows(
                of: relation, relation.countOfViolations, session)
            let hold: ViewHold? = await context.runtime.viewHolds.first { $0.cause == relation.id }
            let (count, isShown): (Datum?, Bool) = (found?.first?.first, context.showsState(of: relation))
            var state: String = count == nil ? "building" : count == Datum.bigint(0) ? "met" : "violated"
            if failure != nil { state = "failed" } else if hold != nil { state = "holding" }
            func names(_ ids: [RelationID]) -> Datum {
                ids.isEmpty ? .null : .text(context.catalog.names(of: ids).joined(separator: ", "))
            }
            let held: [RelationID] = Array(hold?.behind ?? []).filter { !context.catalog.standsBy($0) }
            let epoch: Datum = hold.map { Datum.bigint($0.since.epoch.rawValue) } ?? .null
            rows.append([
                .text(relation.schemaName), .text(relation.localName), names(own.targets), .text(own.action.rawValue),
                isShown ? .text(state) : .null, isShown ? count ?? .null : .null, names(held), epoch,
                context.inner(relation.statement, of: relation), context.inner(failure, of: relation),
            ])
        }
        return rows
    }

    private static let alerts: SystemTable = SystemTable(
        "dataprism", "alerts",
        [
            "schema": .text, "name": .text, "state": .text, "labels": .jsonb, "annotations": .jsonb,
            "since": .timestamptz, "severity": .text, "error": .text, "statement": .text,
        ]
    ) { (context) async throws(SessionError) -> [[Datum]] in
        let session: SQLSession = await context.reader()
        var rows: [[Datum]] = []
        for relation in context.watched {
            guard let own: Alert = relation.alert else { continue }
            let query: String = """
                SELECT CASE WHEN id LIKE '\(AlertRun.failedID)%' THEN 'failed' ELSE status END, labels, annotations, starts_at,
                CASE WHEN id LIKE '\(AlertRun.failedID)%' THEN annotations ->> 'error' END
                FROM \(SQLText.typed(relation)) WHERE status <> 'resolved' AND id <> '\(AlertRun.endingID)'
                ORDER BY starts_at, id
                """
            let (found, failure): ([[Datum]]?, String?) = try await context.rows(of: relation, query, session)
            let isShown: Bool = context.showsState(of: relation)
            let quiet: [Datum] = [
                isShown ? .text(failure == nil ? "ok" : "failed") : .null, .null, .null, .null,
                context.inner(failure, of: relation),
            ]
            let lines: [[Datum]] = isShown ? found ?? [] : []
            for var line in lines.isEmpty ? [quiet] : lines {
                // Labels, annotations and errors may contain values from rows, so the client must be allowed to read
                // the alert.
                if !context.allows(.read(relation.id)) { (line[1], line[2], line[4]) = (.null, .null, .null) }
                rows.append([
                    .text(relation.schemaName), .text(relation.localName), line[0], line[1], line[2], line[3],
                    own.severity.map(Datum.text) ?? .null, line[4], context.inner(relation.statement, of: relation),
                ])
            }
        }
        func object(_ fields: [(String, String)]) throws(SessionError) -> Datum {
            func quoted(_ text: String) -> String {
                var bytes: [UInt8] = []
                Array(text.utf8).withUnsafeBufferPointer { JSONFormat.appendString($0, to: &bytes) }
                return String(decoding: bytes, as: UTF8.self)
            }
            let text: String = fields.map { "\(quoted($0)):\(quoted($1))" }.joined(separator: ",")
            do { return try TextFormat.parse("{\(text)}", as: .jsonb) } catch { throw SessionError(any: error) }
        }
        for release in context.catalog.releases.pending {
            guard let table: Relation = context.catalog.servingTable(of: release.digest),
                context.allows(.steer(table.id))
            else { continue }
            rows.append([
                .text(table.schemaName), .text("schema_change"), .text("firing"),
                try object([("alertname", "schema_change"), ("source", table.name)]),
                try object([("summary", release.note ?? "")]),
                .timestamptz(release.staged.time), .text(release.failure == nil ? "warning" : "page"), .null, .null,
            ])
        }
        for outdated in context.catalog.state.outdated
        where outdated.waitsForOwner && context.allows(.steer(outdated.relation.id)) {
            let relation: Relation = outdated.relation
            rows.append([
                .text(relation.schemaName), .text("correction"), .text("firing"),
                try object([("alertname", "correction"), ("relation", relation.name)]),
                try object([("summary", "\"\(relation.name)\" is stale: \(outdated.explanation)")]),
                relation.review?.obstacle.map { .timestamptz($0.time) } ?? .null, .text("page"), .null, .null,
            ])
        }
        return rows
    }
}

extension SystemContext {
    /// The expectations and alerts that the client may see, without their inactive versions.
    fileprivate var watched: [Relation] {
        catalog.listed.filter { ($0.expectation != nil || $0.alert != nil) }
    }

    fileprivate func showsState(of relation: Relation) -> Bool {
        allows(.read(relation.id)) || allows(.right(.monitor))
    }

    fileprivate func inner(_ text: String?, of relation: Relation) -> Datum {
        allows(.steer(relation.id)) ? text.map(Datum.text) ?? .null : .null
    }

    /// Runs a query about the relation, and returns its rows or its error. Both are nil while the relation is being
    /// built, or if it has just been dropped.
    fileprivate func rows(
        of relation: Relation, _ query: String, _ reader: SQLSession
    ) async throws(SessionError) -> ([[Datum]]?, String?) {
        do throws(CoordinationError) {
            if try await runtime.isBeingBuilt(relation.id) { return (nil, nil) }
        } catch {
            guard SessionError(error).isFinal else { throw SessionError(error) }
            return (nil, error.message)
        }
        do throws(SessionError) { return (try await reader.rows(of: query), nil) } catch {
            if error.code == .undefinedTable { return (nil, nil) }
            guard error.isFinal else { throw error }
            return (nil, error.message)
        }
    }
}
