internal import Actors
internal import ArgumentParser
internal import Coordination
internal import Foundation
internal import Log

/// The `dataprism admin` commands that print a table about the whole cluster: `workers`, `connectors`, `epochs`, `lag`
/// and `recovery`. Any node can answer them.
extension AdminCommand {
    struct Workers: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "workers", abstract: "Lists the workers: what they own, and how busy they are.",
            discussion: """
                busy is the share of the last ten seconds in which a worker's thread was working. waiting is how many
                bytes other workers have not yet taken.

                Examples:
                  dataprism admin workers
                  dataprism admin workers --json | jq '.workers[] | select(.busyShare > 0.9)'
                """)
        @OptionGroup var flags: ClientFlags

        func run() async throws {
            guard let lines = try await AdminClient(flags).lines("/admin/v1/workers", of: WorkerLine.self) else {
                return
            }
            TableText.show(
                ["node", "worker", "vnodes", "busy", "waiting", "error"],
                lines.map { line in
                    [
                        AdminClient.name(line.node), "\(line.worker)", "\(line.vnodes)",
                        line.busyShare.map { "\(Int(($0 * 100).rounded())) %" } ?? "–",
                        line.pendingExchangeBytes.map { Display.count(Int64($0)) } ?? "–", line.error ?? "",
                    ]
                }, numbers: [1, 2, 3, 4])
        }
    }

    struct Connectors: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "connectors",
            abstract: "Lists the tables' connectors: where they run and what they have done.",
            discussion: """
                A passive connector has no task: clients push its records, or each worker reads its own share.

                Examples:
                  dataprism admin connectors
                  dataprism admin connectors --url http://127.0.0.1:7072 --json
                """)
        @OptionGroup var flags: ClientFlags

        func run() async throws {
            guard let lines = try await AdminClient(flags).lines("/admin/v1/connectors", of: ConnectorLine.self) else {
                return
            }
            TableText.show(
                ["table", "connector", "node", "state", "records", "restarts", "behind", "last error"],
                lines.map { line in
                    [
                        line.table, line.connector, line.node ?? "", line.state.rawValue, Display.count(line.records),
                        Display.count(line.restarts), Display.lag(line.lag), line.error ?? "",
                    ]
                }, numbers: [4, 5, 6])
        }
    }

    struct Epochs: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "epochs", abstract: "Shows how far each node has got.",
            discussion: """
                lag counts the records in the log that the node's committed epoch does not cover yet.

                Examples:
                  dataprism admin epochs
                  dataprism admin epochs --json | jq '.epochs[] | {node, lag}'
                """)
        @OptionGroup var flags: ClientFlags

        func run() async throws {
            guard let lines = try await AdminClient(flags).lines("/admin/v1/epochs", of: EpochLine.self) else { return }
            func number(_ value: Int64?) -> String { value.map { Display.count($0) } ?? "–" }
            TableText.show(
                ["node", "generation", "epoch", "lag", "state", "frontier", "error"],
                lines.map { line in
                    let state = [line.drives ? "drives" : "", line.isReady ? "ready" : "catching up"]
                    return [
                        AdminClient.name(line.node), number(line.generation?.rawValue),
                        number(line.committedEpoch?.rawValue),
                        number(line.lag),
                        line.error == nil ? state.filter { !$0.isEmpty }.joined(separator: ", ") : "",
                        line.frontier ?? "", line.error ?? "",
                    ]
                }, numbers: [1, 2, 3], expendable: ["frontier"])
        }
    }

    struct Lag: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "lag", abstract: "Shows how far the committed epoch covers each partition.",
            discussion: """
                Examples:
                  dataprism admin lag
                  dataprism admin lag --json | jq '[.partitions[].lag] | add'
                """)
        @OptionGroup var flags: ClientFlags

        func run() async throws {
            guard let lines = try await AdminClient(flags).lines("/admin/v1/lag", of: LagLine.self) else { return }
            TableText.show(
                ["topic", "partition", "end", "covered", "lag"],
                lines.map { line in
                    [
                        line.topic, "\(line.partition)", Display.count(line.end),
                        line.covered.map { Display.count($0) } ?? "not read", line.lag.map { Display.count($0) } ?? "–",
                    ]
                }, numbers: [1, 2, 3, 4])
        }
    }

    struct Recovery: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "recovery", abstract: "Shows how long each step of the last start or change of nodes took.",
            discussion: """
                Example:
                  dataprism admin recovery
                """)
        @OptionGroup var flags: ClientFlags

        func run() async throws {
            let steps = try await AdminClient(flags).lines("/admin/v1/recovery", of: RecoveryStep.self)
            guard let steps else { return }
            TableText.show(
                ["step", "seconds", "what happens"],
                steps.map { step in
                    [step.step.rawValue, String(format: "%.3f", Double(step.microseconds) / 1e6), Self.text(step.step)]
                }, numbers: [1])
        }

        private static func text(_ step: RecoveryStep.Kind) -> String {
            switch step {
            case .detect: "a node is silent, until it is removed"
            case .decide: "the set of nodes has changed, and the work is assigned anew"
            case .gather: "all nodes take part, and choose a snapshot"
            case .restore: "workers read their state from the snapshot"
            case .replay: "workers read the records up to the last epoch"
            case .catchUp: "workers read the records up to the log's end"
            }
        }
    }
}

extension AdminClient {
    /// The node's name. A node without a cluster has none.
    static func name(_ node: String?) -> String { node ?? "(this one)" }
}
