package import Dataflow
package import SQL
internal import Session

/// Decides which problems of an alert begin to fire, go on firing, or are resolved. An alert is a user's query that
/// runs at intervals, and each problem that it returns is a "finding". The alert's table has a row for each finding,
/// which is `pending` until the finding has lasted long enough, then `firing`, and `resolved` once the finding is gone.
///
/// Given the stored rows and the findings of one run, this type lists the rows to write, resolve and delete. It also
/// builds the SQL that gets the findings. It does no I/O, so ``AlertRun`` on a node and users' test cases share it.
package struct AlertStep {
    /// A row of the table. Times are microseconds since 1970.
    package struct State {
        package let status: String
        package let start: Int64
        package let expiry: Int64?

        package init(status: String, start: Int64, expiry: Int64?) {
            (self.status, self.start, self.expiry) = (status, start, expiry)
        }
    }

    /// The rows to write, each with the id of its finding.
    package private(set) var written: [(id: String, finding: String, state: State)] = []
    package private(set) var resolved: [String] = []
    package private(set) var gone: [String] = []
    /// The rows that only get the new expiry.
    private(set) var kept: [String] = []
    let expiry: Int64?

    package static let firingsMax: Int = 1_000

    /// - Parameters:
    ///   - found: for each finding, how long it must last before it fires.
    ///   - isBlind: whether a finding may be missing although its trouble goes on.
    package init(_ alert: Alert, _ stored: [String: State], found: [String: Int64], now: Int64, isBlind: Bool = false) {
        var states: [String: State] = stored
        expiry = alert.repeats.map { now + 4 * $0 }
        func isDue(_ state: State) -> Bool {
            guard let length: Int64 = alert.repeats, let end: Int64 = state.expiry else {
                return (alert.repeats == nil) != (state.expiry == nil)
            }
            return end <= now + 3 * length || end > now + 5 * length
        }
        for (id, wait) in found {
            let pending: String = id + AlertRun.pendingMark
            if let state: State = states.removeValue(forKey: id), state.status == "firing" {
                if isDue(state) {
                    written.append((id, id, State(status: "firing", start: state.start, expiry: expiry)))
                }
            } else if wait == 0 || now - (states[pending]?.start ?? now) >= wait {
                written.append((id, id, State(status: "firing", start: now, expiry: expiry)))
            } else if states.removeValue(forKey: pending) == nil {
                written.append((pending, id, State(status: "pending", start: now, expiry: expiry)))
            }
        }
        for (id, state) in states {
            if isBlind, state.status != "resolved", !id.hasPrefix(AlertRun.failedID) {
                if state.status == "firing", isDue(state) { kept.append(id) }
            } else if state.status == "firing" {
                resolved.append(id)
            } else {
                gone.append(id)
            }
        }
    }

    /// The query for the findings: their ids, labels and annotations, as texts.
    package static func query(of alert: Alert, named name: String, in catalog: Catalog) -> String {
        func values(_ names: [String]) -> [(String, String)] {
            names.map { ($0, "left(q.\(SQLText.identifier($0))::text, 1000)") }
        }
        let summary: [(String, String)] = alert.summary.map { [("summary", SQLText.literal($0))] } ?? []
        return """
            SELECT md5(l), l, (min(a)::jsonb || \(object([("rows", "nullif(count(*), 1)::text")])))::text
            FROM (SELECT \(labels(of: alert, named: name, values(alert.labels)))::text AS l,
            \(object(summary + values(alert.annotations)))::text AS a
            FROM (\(SQLText.query(of: alert, in: catalog))
            ) AS q) AS f GROUP BY l LIMIT \(firingsMax + 1)
            """
    }

    static func labels(of alert: Alert, named name: String, _ more: [(String, String)]) -> String {
        let severity: [(String, String)] = alert.severity.map { [("severity", SQLText.literal($0))] } ?? []
        return object([("alertname", SQLText.literal(name))] + severity + more)
    }

    static func object(_ fields: [(String, String)]) -> String {
        guard !fields.isEmpty else { return "'{}'::jsonb" }
        let list: String = fields.map { "\(SQLText.literal($0.0)), \($0.1)" }.joined(separator: ", ")
        return "jsonb_strip_nulls(jsonb_build_object(\(list)))"
    }
}
