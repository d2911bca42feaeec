internal import ArgumentParser
internal import Coordination
internal import Dataflow
internal import SQL

// Two commands for diagnosis: `dataprism why` explains why a view is late or large, and `dataprism plan stop` predicts
// what an outage would affect. Each sends one `EXPLAIN` statement and formats the rows.

/// `dataprism why`, which prints the rows of `EXPLAIN WHY`.
struct WhyCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "why", abstract: "Names what makes a view or a sink late or large.",
        discussion: """
            The worst cause is the first. It also says whether more nodes, partitions or tasks would help.

            Example:
              dataprism why revenue
            """)

    @Argument(help: "A materialized view or a sink.")
    var view: String

    @OptionGroup var flags: ClientFlags

    func run() async throws {
        let answer: NodeClient.Answer = try await flags.client.long("EXPLAIN WHY \(SQLText.relation(view))")
        guard !flags.json else { return print(answer.body, terminator: "") }
        var last: String?
        for row in answer.rows {
            let (problem, finding): (String, String) = (row.shown("problem"), row.shown("finding"))
            defer { last = problem }
            guard problem != "none" else {
                print(finding)
                continue
            }
            if last == nil, finding.hasSuffix("No view waits for it.") {
                print("\(TableText.printable(view)) keeps up, but a sink that reads it is late:")
            } else if problem != last {
                print("What makes \(TableText.printable(view)) \(problem):")
            }
            print("  \(row.shown("cause")): \(finding)")
            if row["advice"] != nil { print("    \(row.shown("advice"))") }
        }
    }
}

/// `dataprism plan`, which predicts the effects of an outage.
struct PlanCommand: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "plan", abstract: "Predicts the effects of an outage.",
        discussion: """
            Example:
              dataprism plan stop orders
            """, subcommands: [Stop.self])

    /// `dataprism plan stop`, which prints the rows of `EXPLAIN STOP`.
    struct Stop: AsyncParsableCommand {
        static let configuration: CommandConfiguration = CommandConfiguration(
            commandName: "stop",
            abstract: "Says what happens if a source, a view, a sink's target, a node or the log stops.",
            discussion: """
                It names the views that freeze, the freshness targets that are missed and the buffers that overflow, and says how long
                catching up takes. The times come from the rates of the last seconds.

                Examples:
                  dataprism plan stop orders
                  dataprism plan stop sink to_warehouse --for '2 days'
                  dataprism plan stop node b
                  dataprism plan stop log
                """)

        @Argument(help: "A name, or log. Before a name may stand its kind: source, view, sink or node.")
        var what: [String]

        @Option(name: .customLong("for"), help: ArgumentHelp("How long it stops.", valueName: "time"))
        var length: String = "1 hour"

        @OptionGroup var flags: ClientFlags

        private static let titles: [(aspect: String, title: String)] = [
            ("promise", "Freshness targets"), ("buffer", "Buffers, the first to overflow first"), ("memory", "Memory"),
            ("catch-up", "Catching up"),
        ]

        func validate() throws {
            guard what.count == 1 || what.count == 2 && ["source", "table", "view", "sink", "node"].contains(what[0])
            else {
                throw ValidationError("Name one thing to stop, such as: orders, sink out, node b, or log.")
            }
        }

        func run() async throws {
            let node: NodeClient = try flags.client
            let answer: NodeClient.Answer = try await node.long(
                "EXPLAIN STOP \(try await subject(node)) FOR \(SQLText.literal(length))")
            guard !flags.json else { return print(answer.body, terminator: "") }
            let rows: [OrderedRow] = answer.rows
            print(TableText.printable("If \(what.joined(separator: " ")) stops for \(length):"))
            let dispositions: [OrderedRow] = rows.filter { row in !Self.titles.contains { $0.aspect == row["aspect"] } }
            let hit: [[String]] = dispositions.filter { $0["outcome"] != "goes on" }.map { row in
                ["aspect", "subject", "outcome", "detail"].map(row.shown)
            }
            if !hit.isEmpty {
                print("")
                TableText.lines(["kind", "name", "outcome", "why"], hit, isNumber: [false, false, false, false]).forEach
                { print($0) }
            }
            let others: [String] = dispositions.filter { $0["outcome"] == "goes on" }.map { $0.shown("subject") }
            if !others.isEmpty {
                print("\nThese go on: \(Alike.list(others, limit: 20))")
            }
            for (aspect, title) in Self.titles where rows.contains(where: { $0["aspect"] == aspect }) {
                print("\n\(title):")
                for row in rows where row["aspect"] == aspect {
                    let time: String? = row["after"].map { OptionType.microseconds($0).map { Figure.time($0) } ?? $0 }
                    let link: String = row["outcome"] == "takes" ? "about" : row["outcome"] == "holds" ? "for" : "after"
                    print(
                        "  \(row.shown("subject")): \(row.shown("outcome"))\(time.map { $0 == Figure.time(0) ? (link == "about" ? " no time" : " at once") : " \(link) \($0)" } ?? "")"
                    )
                    print("    \(row.shown("detail"))")
                }
            }
        }

        /// Returns the SQL for what is to stop. A name without a kind means a node if a node has that name and no
        /// relation does.
        private func subject(_ node: NodeClient) async throws -> String {
            let name: String = what.last ?? ""
            if what == ["log"] || what == ["node"] { return name.uppercased() }
            if what.count == 2, what[0] != "node" { return "\(what[0].uppercased()) \(SQLText.relation(name))" }
            let query: String =
                "SELECT 1 FROM dataprism.nodes WHERE name = \(SQLText.literal(name)) AND name NOT IN (SELECT name FROM dataprism.relations)"
            let isNode: Bool = what.count == 2 ? true : try await !node.long(query).rows.isEmpty
            return isNode ? "NODE \(SQLText.literal(name))" : SQLText.relation(name)
        }
    }
}

extension NodeClient.Answer {
    fileprivate var rows: [OrderedRow] { body.split(separator: "\n").compactMap { OrderedRow($0) } }
}

extension OrderedRow {
    fileprivate func shown(_ name: String) -> String { TableText.printable(self[name] ?? "") }
}
