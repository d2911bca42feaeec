internal import ArgumentParser
internal import Coordination

// `dataprism admin moves` and `dataprism admin rebalance`, which show and start the moving of work between nodes. Work
// moves in vnodes, the hash ranges into which all keys are divided.

extension AdminCommand {
    struct Moves: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "moves", abstract: "Shows which work is moving between nodes, why, and how far it is.",
            discussion: """
                Past moves are in `dataprism admin history`.

                Example:
                  dataprism admin moves
                """)

        @OptionGroup var flags: ClientFlags

        func run() async throws {
            guard let lines: [MoveLine] = try await AdminClient(flags).lines("/admin/v1/moves") else { return }
            guard let first: MoveLine = lines.first else { return print("nothing is moving") }
            print(
                TableText.printable(
                    "\(first.reason): \(Figure.percent(first.progress)) done"
                        + (first.obstacle.map { "; it waits because \($0)" } ?? "")))
            guard first.from != nil else { return }
            TableText.show(
                ["from", "to", "vnodes left"], lines.map { [$0.from ?? "", $0.to ?? "", "\($0.vnodesLeft)"] },
                numbers: [2])
        }
    }

    struct Rebalance: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "rebalance", abstract: "Evens out the state and the work of the nodes.",
            discussion: """
                A cluster does this by itself when its load stays uneven. Does nothing if no move pays.

                Examples:
                  dataprism admin rebalance --plan
                  dataprism admin rebalance --reason 'b is back'
                """)

        @OptionGroup var flags: ClientFlags
        @Flag(help: "Only show what would move, and the keys that no move can help.") var plan: Bool = false
        @Option(help: "The reason, for the history.") var reason: String?

        func run() async throws {
            guard plan else {
                return try await AdminClient(flags).post(
                    "/admin/v1/rebalance", reason, "rebalancing; see dataprism admin moves",
                    done: "nothing to move; see the load of each node with --plan")
            }
            guard let found: RebalancePlan = try await AdminClient(flags).value("/admin/v1/rebalance/plan") else {
                return
            }
            func cells(_ share: RebalancePlan.Share) -> [String] {
                ["\(share.vnodes)", Figure.bytes(Double(share.bytes)), share.busy.map { Figure.percent($0) } ?? "–"]
            }
            let rows: [[String]] = found.nodes.map { node in
                let changes: [String] = zip(cells(node.now), cells(node.planned)).map {
                    $0 == $1 ? $0 : "\($0) → \($1)"
                }
                return [node.name, node.room.map { Figure.bytes(Double($0)) } ?? "no answer"] + changes
            }
            if !rows.isEmpty {
                TableText.show(["node", "memory for state", "vnodes", "state", "busy"], rows, numbers: [1, 2, 3, 4])
            }
            if found.moves.isEmpty {
                print("nothing to move")
            } else {
                print()
                TableText.show(
                    ["from", "to", "vnodes", "state"],
                    found.moves.map { [$0.from, $0.to, "\($0.vnodes)", Figure.bytes(Double($0.bytes))] },
                    numbers: [2, 3])
            }
            for note in found.notes { print(TableText.printable("note: \(note)")) }
        }
    }
}
