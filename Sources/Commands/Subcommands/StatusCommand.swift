internal import ArgumentParser
internal import Coordination
internal import Dataflow
internal import Foundation

/// `dataprism status`, which shows what a node is doing.
struct StatusCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "status", abstract: "Shows what a node is doing.",
        discussion: """
            Examples:
              dataprism status
              dataprism status --json | jq .views
            """)

    @Flag(help: "Also list the versions that releases have staged, or keep for a rollback.")
    var all: Bool = false

    @OptionGroup var flags: ClientFlags

    func run() async throws {
        let answer = try await flags.client.request("GET", "/status")
        guard answer.status == 200 else { throw CommandFailure(answer: answer.body) }
        if flags.json { return print(answer.body, terminator: answer.body.hasSuffix("\n") ? "" : "\n") }
        guard let status = try JSONSerialization.jsonObject(with: Data(answer.body.utf8)) as? [String: Any] else {
            return print(answer.body)
        }
        func number(_ value: Any?) -> String { (value as? NSNumber).map { Display.count($0.int64Value) } ?? "–" }
        print(
            "phase \(status["phase"] ?? "?"), epoch \(number(status["committedEpoch"])), \(number(status["recordsPerSecond"])) records/s, \(number((status["memoryBytes"] as? NSNumber).map { NSNumber(value: $0.int64Value >> 20) })) MB"
        )
        if let trouble = status["logTrouble"] as? [String: Any] {
            let kind = (trouble["kind"] as? String).flatMap { LogTrouble.Kind(rawValue: $0) }
            print(
                "\(kind?.text ?? "the log has trouble") (\(TableText.printable("\(trouble["message"] ?? "")")))")
        }
        for warning in status["warnings"] as? [String] ?? [] { print("warning: \(TableText.printable(warning))") }
        if let memory = status["memory"] as? [String: Any] {
            func size(_ key: String) -> String {
                "\(Display.count(((memory[key] as? NSNumber)?.int64Value ?? 0) >> 20)) MB"
            }
            print(
                "memory: views \(size("views")) of \(size("viewsMax")); queries \(size("queries")), answers \(size("answers")), buffers \(size("buffers")) of \(size("othersMax"))"
            )
        }
        let hidden: Set<String> =
            all ? [] : Set(answer.headers["dataprism-version-schemas"]?.components(separatedBy: ",") ?? [])
        func isShown(_ name: String) -> Bool { !hidden.contains { name.hasPrefix($0 + ".") } }
        func table(_ title: String, _ key: String, _ columns: [(String, ([String: Any]) -> String)]) {
            var entries = (status[key] as? [String: [String: Any]] ?? [:]).filter { isShown($0.key) }
            guard !entries.isEmpty else { return }
            for (name, fields) in entries {
                for task in fields["tasks"] as? [[String: Any]] ?? [] { entries["\(name)/\(task["task"] ?? 0)"] = task }
            }
            print("")
            let cells = entries.sorted { $0.key < $1.key }.map { name, fields in [name] + columns.map { $0.1(fields) } }
            let texts: Set<String> = ["node", "state", "stopped", "last error"]
            let numbers = columns.indices.filter { !texts.contains(columns[$0].0) }.map { $0 + 1 }
            TableText.show([title] + columns.map(\.0), cells, numbers: Set(numbers))
        }
        table(
            "view", "views",
            [
                ("rows", { number($0["rows"]) }), ("bytes", { number($0["bytes"]) }),
                ("state", Self.state),
            ])
        table(
            "source", "sources",
            [
                ("read", "read"), ("applied", "applied"), ("late", "late"), ("skewed", "skewed"),
                ("malformed", "malformed"),
            ].map { title, key in
                (title, { number(($0["counters"] as? [String: Any])?[key]) })
            } + [
                ("lag", { number($0["lag"]) }), ("oldest", { Display.age(($0["oldestAge"] as? NSNumber)?.int64Value) }),
                ("stopped", { "\($0["failure"] ?? "")" }),
            ])
        table(
            "connector", "connectors",
            [
                ("node", { "\($0["node"] ?? "")" }), ("state", { "\($0["state"] ?? "")" }),
                ("records", { number($0["records"]) }),
                ("restarts", { number($0["restarts"]) }),
                ("waiting", { Self.behind($0, "records").map(Display.count) ?? "" }),
                ("behind", { Display.lag(($0["lag"] as? NSNumber)?.int64Value ?? Self.behind($0, "microseconds")) }),
                ("holds", { Self.behind($0, "heldBytes").map { Display.count($0 >> 20) + " MB" } ?? "" }),
                ("last error", { "\($0["lastError"] ?? "")" }),
            ])
        table("sink", "sinks", [("rows", { number($0["rows"]) })])
        if !hidden.isEmpty { print("\nreleases keep other versions; --all shows them") }
        let backlogs: [String: [String: Any]] = status["backlogs"] as? [String: [String: Any]] ?? [:]
        func failedRows(_ view: String) -> Int { (backlogs[view]?["rows"] as? NSNumber)?.intValue ?? 0 }
        let views: [String] = (status["views"] as? [String: Any] ?? [:]).keys.filter(isShown).sorted()
        let failing: [String] = views.filter { failedRows($0) > 0 }.sorted { failedRows($0) > failedRows($1) }
        var failures: [String] = failing.compactMap {
            Display.failure(of: TableText.printable($0), rows: failedRows($0))
        }
        if failing.count > Alike.shownMax {
            let names: String = TableText.printable(Alike.list(failing.map { "\($0) (\(failedRows($0)))" }))
            failures = ["rows failed in \(failing.count) views: \(names); see why with: dataprism tail VIEW.dead"]
        }
        let notes = failures + Self.notes(status).flatMap(\.lines)
        if !notes.isEmpty { print("\n" + notes.joined(separator: "\n")) }
        let openItems: [String] = (status["checklist"] as? [String] ?? []).map {
            "before production: \(TableText.printable($0))"
        }
        if !openItems.isEmpty { print("\n" + openItems.joined(separator: "\n")) }
    }

    private static func behind(_ connector: [String: Any], _ key: String) -> Int64? {
        ((connector["behind"] as? [String: Any])?[key] as? NSNumber)?.int64Value
    }

    private static func notes(_ status: [String: Any]) -> [InputNotes] {
        let connectors = status["connectors"] as? [String: [String: Any]] ?? [:]
        let sources = status["sources"] as? [String: [String: Any]] ?? [:]
        return Set(sources.keys).union(connectors.keys).sorted().compactMap { name in
            InputNotes(
                table: name, notes: connectors[name]?["notes"] as? [String] ?? [],
                fields: (sources[name]?["unknownFields"] as? [String: NSNumber] ?? [:]).mapValues(\.int64Value))
        }
    }

    private static func state(_ view: [String: Any]) -> String {
        if let failure = view["failure"] as? String { return failure }
        if (view["isActive"] as? Bool) != true { return "building" }
        if let held = view["held"] as? String { return "stale: \(held)" }
        if view["correction"] is String { return "stale: it needs a correction after the upgrade" }
        let stopped = view["stoppedTables"] as? [String] ?? []
        if !stopped.isEmpty, Set(stopped) == Set(view["loadingTables"] as? [String] ?? []) {
            return "stale: \(stopped.joined(separator: ", ")) loading"
        }
        return stopped.isEmpty ? "active" : "stale: \(stopped.joined(separator: ", ")) stopped"
    }
}
