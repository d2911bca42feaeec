internal import Commands
internal import Coordination
internal import Foundation

/// The report that a command prints after it has made, checked or restored a backup, as lines of text or as one JSON
/// object. It tells the operator what the backup contains, which data it does not cover, and which sinks, sources and
/// log-ins stay off after a restore.
struct BackupReport {
    private let backup: Backup
    private var members: [(name: String, value: JSON)]
    private var lines: [String] = []
    private var warnings: [String] = []

    init(_ backup: Backup, _ check: StartCheck? = nil, _ findings: SnapshotFiles.Findings? = nil) {
        self.backup = backup
        members = [
            ("number", JSON(backup.number)), ("time", JSON(backup.time)), ("epoch", JSON(backup.epoch)),
            ("bytes", JSON(backup.bytes)), ("snapshotFiles", JSON(backup.snapshots.count)),
            ("hasRecords", JSON(backup.export == nil || backup.topics != nil)),
        ]
        if backup.export != nil, backup.topics == nil {
            lines.append(
                "the log is in Kafka: this backup has the snapshots, with the definitions of all relations, and no records. Only the brokers have the records"
            )
        } else if let findings {
            let start = findings.epoch.map { "begins from the snapshot of epoch \($0)" } ?? "replays the log"
            add("snapshot", JSON(findings.epoch), "a start \(start)")
        }
        if let tables = check?.outsideTables, !tables.isEmpty {
            add(
                "notCovered", .array(tables.map { JSON($0) }),
                "it lacks the files and Kafka topics that these tables read: " + tables.joined(separator: ", "))
        }
        if let topics = check?.archivedTopics, !topics.isEmpty {
            add(
                "archived", .array(topics.map { JSON($0) }),
                "it names the archive's files, and has no copy of them. Keep these safe, too: "
                    + topics.joined(separator: ", "))
        }
        warnings = findings.map { $0.damages + $0.warnings + [$0.lack].compactMap(\.self) } ?? []
    }

    var json: JSON { .object(members + (warnings.isEmpty ? [] : [("warnings", .array(warnings.map { JSON($0) }))])) }

    mutating func add(_ name: String, _ value: JSON, _ line: String) {
        members.append((name, value))
        lines.append(line)
    }

    mutating func add(views rows: [String: Int]) {
        let views = rows.sorted { $0.key < $1.key }
        add("views", .object(views.map { ($0.key, JSON($0.value)) }), "a node has started on it")
        lines += views.map { "view \($0.key): \(Display.count(Int64($0.value))) rows" }
    }

    mutating func add(held: LogHome.Held?) {
        for part in Self.parts(of: held) { add(part.key, .array(part.names.map { JSON($0) }), part.line) }
    }

    /// Lists the sinks, sources and log-ins that stay off in a restored log. Each of the three kinds has its key in
    /// JSON, its names, and a line for people.
    private static func parts(of held: LogHome.Held?) -> [(key: String, names: [String], line: String)] {
        guard let held else { return [] }
        let sinks: [String] = held.sinks.values.sorted()
        let all: [(key: String, names: [String], line: String)] = [
            (
                "stoppedSinks", sinks,
                "these sinks stay stopped, because their targets may have rows from after epoch \(held.epoch): \(sinks.joined(separator: ", ")). `dataprism status` will say how to go on"
            ),
            (
                "stoppedSources", held.sourceNames,
                "these sources stay stopped until `dataprism backup resume`, because the original may still need their slots and queues: \(held.sourceNames.joined(separator: ", "))"
            ),
            (
                "stoppedLogIns", held.logIns?.names ?? [],
                "these log-ins stay off, because users, tokens and rights are back that may have been revoked since: \((held.logIns?.descriptions ?? []).joined(separator: ", ")). Log in with the node's admin.token, revoke them again, and run `dataprism backup resume`"
            ),
        ]
        return all.filter { !$0.names.isEmpty }
    }

    static func text(ofTime time: Int64) -> String {
        Date(timeIntervalSince1970: Double(time / 1_000_000)).ISO8601Format().replacing("T", with: " ")
    }

    func show(_ outcome: String, json isJSON: Bool) {
        guard !isJSON else { return print(json: json) }
        let first = "backup \(backup.number) (\(Self.text(ofTime: backup.time)), epoch \(backup.epoch)) \(outcome)"
        for line in [first] + lines.map({ "  " + $0 }) { print(TableText.printable(line)) }
        for warning in warnings { complain("warning: \(warning)") }
    }
}
