internal import ArgumentParser
internal import AsyncHTTPClient
internal import Commands
internal import Coordination
internal import Foundation
internal import Log
internal import NIOCore
internal import SQL

/// `dataprism verify`, with which an operator checks that results are right. By default, a running node computes views
/// again from their input and compares them with the rows that it serves, and compares sources and sinks with the
/// outside systems that they mirror. This file sends that request, and prints the progress and the differing rows.
///
/// With `--log`, `--snapshot` or `--backup`, the command looks for damage in stored files instead. Those checks are in
/// `VerifyCommand+Stored.swift`.
struct VerifyCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "verify", abstract: "Checks views and sinks, a log, a snapshot or a backup.",
        discussion: """
            It computes views anew, and compares their rows with those that are served. Sources and sinks are compared with their other side. The cluster goes on meanwhile. The exit code is 4 if rows differ, and 5 if a view could not be compared.

            With --log, --snapshot or --backup, it reads all that is stored there. The exit code is 1 if that is damaged.

            Examples:
              dataprism verify
              dataprism verify revenue
              dataprism verify orders revenue_out --repair
              dataprism verify --backup /backups/shop
              dataprism verify --log embedded:data/log
            """)

    @Argument(help: "Materialized views, tables with a key, or sinks (default: all).")
    var views: [String] = []

    @Flag(help: "Repair the sources and sinks that differ from their other side.")
    var repair: Bool = false

    @Option(
        help: ArgumentHelp("Check this backup's folder or s3://BUCKET/PREFIX. It needs no node.", valueName: "place"))
    var backup: String?

    @Option(help: ArgumentHelp("With --backup: which one (default: the newest).", valueName: "n"))
    var number: Int?

    @Option(help: "Check this log, embedded:DIRECTORY, and its snapshots. It needs no node.")
    var log: String?

    @Option(
        help: ArgumentHelp(
            "With --log: the nodes' --snapshots (default: where they have noted it).", valueName: "place"))
    var snapshots: String?

    @Option(help: ArgumentHelp("Let the node check the snapshot of this epoch.", valueName: "epoch"))
    var snapshot: Epoch?

    @Flag(help: "With --snapshot: also replay the log, and compare the rows of all views.")
    var recompute: Bool = false

    @OptionGroup var plugins: PluginFlags
    @OptionGroup var flags: ClientFlags

    private static let (differsCode, uncheckedCode): (Int32, Int32) = (4, 5)

    func validate() throws {
        guard [backup != nil, log != nil, snapshot != nil, repair || !views.isEmpty].count(where: \.self) <= 1 else {
            throw ValidationError("verify one thing at a time: relations, --backup, --log or --snapshot")
        }
        if number != nil, backup == nil { throw ValidationError("--number needs --backup") }
        if snapshots != nil, log == nil { throw ValidationError("--snapshots needs --log") }
        if recompute, snapshot == nil { throw ValidationError("--recompute needs --snapshot") }
    }

    func run() async throws {
        if let backup { return try await verifyBackup(in: backup) }
        if let log { return try await verifyLog(log) }
        guard let snapshot else { return try await verifyRelations() }
        try await verifySnapshot(of: snapshot)
    }

    private func verifyRelations() async throws {
        let node: NodeClient = try flags.client
        let watch: Task<Void, any Error> = Task { try await Self.tellProgress(node) }
        defer { watch.cancel() }
        let answer: NodeClient.Answer = try await node.long(
            "VERIFY " + views.map(SQLText.relation).joined(separator: ", ") + (repair ? " WITH REPAIR" : ""))
        watch.cancel()
        let rows: [OrderedRow] = answer.body.split(separator: "\n").compactMap { OrderedRow($0) }
        if flags.json { print(answer.body, terminator: "") } else { Self.show(rows) }
        if rows.contains(where: { $0["result"] == "differs" }) { throw ExitCode(Self.differsCode) }
        if rows.contains(where: { $0["result"] == "unchecked" }) { throw ExitCode(Self.uncheckedCode) }
    }

    private static func tellProgress(_ node: NodeClient) async throws {
        while true {
            try await Task.sleep(for: .seconds(2))
            let answer: NodeClient.Answer = try await node.request(
                "POST", "/sql", body: "SELECT * FROM dataprism.verifications WHERE records > 0")
            for row in answer.body.split(separator: "\n").compactMap({ OrderedRow($0) }) where answer.status == 200 {
                complain(
                    "\(row["name"] ?? ""): \(row["records_read"] ?? "") of \(row["records"] ?? "") records are read")
            }
        }
    }

    private static func show(_ rows: [OrderedRow]) {
        if rows.isEmpty { return print("there is no materialized view, and no table with a key") }
        var rest: ArraySlice<OrderedRow> = rows[...]
        while let first: OrderedRow = rest.first {
            let own: ArraySlice<OrderedRow> = rest.prefix { $0["view"] == first["view"] }
            rest = rest.dropFirst(own.count)
            let (view, epoch): (String, String) = (TableText.printable(first["view"] ?? ""), first["epoch"] ?? "")
            let note: String = first["note"].map { "; \($0)" } ?? ""
            switch first["result"] {
            case "equal": print("\(view): all \(first["rows"] ?? "") rows are equal at epoch \(epoch)\(note)")
            case "differs":
                print("\(view): DIFFERS at epoch \(epoch), in \(first["differing_rows"] ?? "") rows\(note)")
                let names: [String] = ["key", "served", "computed"]
                let cells: [[String]] = own.map { row in names.map { row[$0] ?? "(no row)" } }
                let isCopy: Bool = note.contains(Verification.remoteSideNote)
                for line in TableText.lines(
                    isCopy ? ["key", "here", "there"] : names, cells, isNumber: [false, false, false])
                { print("  " + line) }
                print(
                    isCopy
                        ? "  hint: dataprism verify \(view) --repair fixes it"
                        : "  hint: dataprism replay \(view) builds it again, while it goes on answering")
            default: print("\(view): not compared\(note)")
            }
        }
    }
}
