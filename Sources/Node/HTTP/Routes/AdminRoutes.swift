internal import SQL
internal import Cluster
internal import Commands
internal import Coordination
internal import Dataflow
internal import Foundation
internal import Hummingbird
internal import Log
internal import Session

/// The admin API, `/admin/v1`, with which operators inspect and steer a cluster. Any node answers it. This file lists
/// all its routes, and has the handlers for nodes, queries, snapshots and topics.
struct AdminRoutes {
    let runtime: NodeRuntime
    let sessions: Sessions

    /// All routes. To add one, add an entry here, and a type in `AdminCommand` for its command.
    static let all: [AdminRoute] = own + ofReleases + ofCorrections + ofConnectors + [.input]

    private static let own: [AdminRoute] = [
        .show(
            "cluster", "The nodes, the coordinator and the assignment, as this node has them.", answer: "As JSON."
        ) { await $0.runtime.clusterStatus() },
        .show(
            "workers",
            "The workers of all nodes: their vnodes, and the share of the last ten seconds that they worked.",
            lines: "workers", answer: "A worker each; error says why its node does not tell."
        ) { await $0.runtime.workerLines() },
        .show(
            "connectors", "The connectors of tables, and the nodes that run their tasks.", lines: "connectors",
            answer: "A table each; error is the newest."
        ) { await $0.runtime.connectorLines() },
        .show(
            "epochs", "How far each node is: its committed epoch and what that does not cover.", lines: "epochs",
            answer: "A node each; lag is in records."
        ) { await $0.runtime.epochLines() },
        .show(
            "lag", "How far the committed epoch covers each partition.", lines: "partitions",
            answer: "A partition each; covered and lag are absent where nothing reads the topic."
        ) { try await $0.lag() },
        .show(
            "recovery", "How long each step of the last start or change of nodes took.", lines: "steps",
            answer:
                "A step each, in order: detect (after a failure), decide (in a cluster), gather, restore, replay and catchUp."
        ) { try await $0.recovery() },
        AdminRoute(
            method: .get, path: "/admin/v1/pipeline", id: "pipeline",
            summary: "What is deployed, as the statements that made it, in their order.", answer: "A relation each.",
            lines: "relations", rule: .logIn, refusals: [400, 403, 421, 503]
        ) { routes, request, context in
            try request.parameters.check(single: [])
            // A view's statement may reveal what the view hides, so only clients that may manage the view see it.
            let catalog: Catalog = await routes.runtime.catalog().0.limited(to: context.rights)
            let shown: [Relation] = catalog.entries.filter { context.allows(.steer($0.id)) }
            return try Response(encoding: [
                "relations": DeployedRelation.all(shown, of: catalog, routes.runtime.lastPolicy?.access)
            ])
        },
        AdminRoute(
            method: .get, path: "/admin/v1/queries", id: "queries",
            summary: "The queries that run on this node, the oldest first.",
            answer: "A query each, with its seconds and the bytes that it holds.", lines: "queries",
            refusals: [400, 403, 421, 503]
        ) { routes, request, context in
            try request.parameters.check(single: [])
            let isAdministrator: Bool = context.allows(.right(.admin))
            return try Response(encoding: [
                "queries": routes.sessions.running.map { $0.shown(toAdministrator: isAdministrator) }
            ])
        },
        .act(
            "queries/{query}/cancel", "cancel", "Ends a query of this node; who asked it is answered 408.",
            answer: "It ends.", refusals: [400, 403, 404, 421]
        ) { try $0.cancel($1, $2) },
        AdminRoute(
            method: .get, path: "/admin/v1/history", id: "history",
            summary: "Who decided what, when and why: the control log.",
            parameters: [.init(name: "as_of", help: "The last offset.", schema: whole(to: .max))], answer: "As JSON.",
            refusals: [400, 403, 421, 503]
        ) { routes, request, _ in try await routes.history(request) },
        .act(
            "nodes/{node}/drain", "drain", "Hands what a node owns to the others.", [reason],
            answer: "The control log has it."
        ) { try await $0.perform(.drain(try $0.name($2), true), $1) },
        .act(
            "nodes/{node}/undrain", "undrain", "Lets a drained node own something again.", [reason],
            answer: "The control log has it."
        ) { try await $0.perform(.drain(try $0.name($2), false), $1) },
        .act(
            "nodes/{node}/remove", "remove", "Removes a dead node; with force, any node.",
            [.init(name: "force", schema: ["type": "boolean"]), reason], answer: "The control log has it."
        ) { routes, request, context in
            let isForced = try flag("force", request)
            return try await routes.perform(
                .remove(try routes.name(context), isForced: isForced), request, also: ["force"])
        },
        .act(
            "nodes/{node}/lead", "lead", "Makes a node the coordinator.", [reason],
            answer: "The control log has it, or the node leads already."
        ) { try await $0.perform(.moveLead(try $0.name($2)), $1) },
        .show(
            "moves", "The vnodes that are still to move, why, and how far the move is.", lines: "moves",
            answer: "A pair of nodes each. Empty if nothing moves."
        ) { await $0.runtime.moveLines() },
        AdminRoute(
            method: .get, path: "/admin/v1/rebalance/plan", id: "rebalancePlan",
            summary: "What a rebalance would move now, and the keys that no move can help.",
            answer: "The load of each node before and after, the moves, and notes.", refusals: [400, 403, 421, 503]
        ) { routes, request, context in
            try request.parameters.check(single: [])
            // The plan names keys, and their values are data that the client must be allowed to read.
            let plan: RebalancePlan = await routes.runtime.rebalancePlan { owner in
                context.allows(.steer(owner.id))
                    && (owner.dependencies + [owner.id]).allSatisfy { context.allows(.read($0)) }
            }
            return try Response(encoding: plan)
        },
        .act(
            "rebalance", "rebalance",
            "Evens out the state and the work of the nodes. If no move pays, nothing is done.", [reason],
            answer: "The control log has it, or there is nothing to move."
        ) { routes, request, _ in try await routes.perform(.rebalance, request) },
        .show(
            "snapshots", "The snapshots that are kept, the newest last.", lines: "snapshots",
            answer: "A snapshot each: its epoch, frontier, time in microseconds since 1970, bytes and files."
        ) { await $0.runtime.snapshotLines() },
        .act(
            "snapshots/create", "createSnapshot", "Makes a snapshot now.",
            answer: "It counts; epoch says of when it is."
        ) { routes, request, _ in try await routes.createSnapshot(request) },
        .act(
            "snapshots/{epoch}/verify", "verifySnapshot",
            "Reads all files of a snapshot and compares their checksums; with recompute also the rows of all views with a replay's.",
            [.init(name: "recompute", schema: ["type": "boolean"])],
            answer: "They are whole: how many files, rows and bytes, and views if these were compared.",
            refusals: [400, 403, 404, 409, 421, 503]
        ) { try await $0.verifySnapshot($1, $2) },
        .act(
            "snapshots/{epoch}/delete", "deleteSnapshot",
            "No longer keeps a snapshot; refused for the last one if records that only it knows were deleted.",
            answer: "It is gone."
        ) { try await $0.deleteSnapshot($1, $2) },
        AdminRoute(
            method: .get, path: "/admin/v1/snapshots/{epoch}/export", id: "exportSnapshot",
            summary: "Checks a snapshot, and sends it as one file.", answer: "Its manifest and all its files.",
            givesFile: true, rule: .admin, refusals: [400, 403, 404, 421, 503]
        ) { try await $0.exportSnapshot(try $0.epoch($1, $2)) },
        AdminRoute(
            method: .post, path: "/admin/v1/snapshots/import", id: "importSnapshot",
            summary: "Brings an export back; refused if it is damaged, of another log, or behind deleted records.",
            answer: "It counts; epoch says of when it is, and lost lists other snapshots that lack files.",
            takesFile: true, rule: .admin, refusals: [400, 403, 409, 421, 503, 507]
        ) { try await $0.importSnapshot($1, $2) },
        .verify, .erase, .describe,
        .act(
            "topics/{topic}/trim", "trim",
            "Deletes a partition's records below an offset; refused while a start may need them.",
            [
                .init(name: "partition", isRequired: true, schema: whole(to: Int64(Int32.max))),
                .init(name: "below", isRequired: true, schema: whole(to: .max)),
            ], answer: "They are gone."
        ) { try await $0.trim($1, $2) },
    ]

    private static let reason = AdminRoute.Parameter(
        name: "reason", help: "Why, for the history: at most \(reasonBytesMax) bytes, without control characters.",
        schema: ["type": "string", "maxLength": JSON(reasonBytesMax)])
    private static let reasonBytesMax = 200

    private static func whole(to most: Int64) -> JSON { ["type": "integer", "minimum": 0, "maximum": JSON(most)] }

    func add(to router: Router<NodeRequestContext>) {
        for route in Self.all {
            router.on(RouterPath(route.path), method: route.method) { request, context in
                try await route.handler(self, request, context)
            }
        }
    }

    private func cancel(_ request: Request, _ context: NodeRequestContext) throws -> Response {
        let text = try context.name("query")
        try request.parameters.check(single: [])
        guard let id = Int(text), sessions.cancel(query: id) else {
            throw Failure(
                .notFound, "no query \"\(text.prefix(40))\" runs on this node",
                hint: "GET /admin/v1/queries lists them.")
        }
        return Response(["result": "cancelled"])
    }

    private func name(_ context: NodeRequestContext) throws -> NodeName {
        let text = try context.name("node")
        guard let name = NodeName(text) else {
            throw Failure(
                .notFound, "there is no node \"\(text.prefix(80))\"",
                hint: "dataprism admin members lists them, and so does GET /admin/v1/cluster.")
        }
        return name
    }

    /// Reads `true` or `false`, and refuses anything else. A missing parameter is false.
    static func flag(_ name: String, _ request: Request) throws -> Bool {
        switch request.parameters.get(name) {
        case nil, "false": return false
        case "true": return true
        case .some(let text):
            throw Failure(.badRequest(name), "\(name)=\(text.prefix(40)) is neither true nor false")
        }
    }

    private func perform(
        _ action: AdminAction, _ request: Request, also parameters: Set<String> = []
    ) async throws -> Response {
        try request.parameters.check(single: parameters.union(["reason"]))
        let reason = request.parameters.get("reason") ?? "an operator asked for it"
        guard reason.utf8.count <= Self.reasonBytesMax else {
            throw Failure(
                .badRequest("reason"),
                "reason has \(reason.utf8.count) bytes; the limit is \(Self.reasonBytesMax)")
        }
        guard reason == TableText.printable(reason) else {
            throw Failure(.badRequest("reason"), "reason has control characters; the history shows it on one line")
        }
        if case .moveLead(let name) = action, await runtime.clusterStatus().coordinator == name.text {
            return Response(["result": "leads already"])
        }
        let isDone: Bool
        do throws(CoordinationError) {
            isDone = try await runtime.perform(action, reason: reason)
        } catch {
            throw Failure(error)
        }
        return Response(["result": isDone ? "accepted" : "nothing to move"])
    }

    private func createSnapshot(_ request: Request) async throws -> Response {
        try request.parameters.check(single: [])
        do throws(CoordinationError) {
            return Response(["epoch": JSON(try await runtime.makeSnapshot())])
        } catch {
            throw Failure(error)
        }
    }

    private func epoch(
        _ request: Request, _ context: NodeRequestContext, also parameters: Set<String> = []
    ) throws -> Epoch {
        try request.parameters.check(single: parameters)
        let text = try context.name("epoch")
        guard let epoch = Epoch(parsing: text), epoch > 0 else {
            throw Failure(
                .notFound, "there is no snapshot \"\(text.prefix(40))\"", hint: "`dataprism snapshot list` lists them.")
        }
        return epoch
    }

    private func verifySnapshot(_ request: Request, _ context: NodeRequestContext) async throws -> Response {
        let epoch = try epoch(request, context, also: ["recompute"])
        let replays = try Self.flag("recompute", request)
        let found: SnapshotCheck
        do throws(CoordinationError) {
            found = try await runtime.verifySnapshot(epoch, replays: replays)
        } catch {
            throw Self.failure(ofSnapshot: error)
        }
        return try Response(encoding: found)
    }

    private func deleteSnapshot(_ request: Request, _ context: NodeRequestContext) async throws -> Response {
        let epoch = try epoch(request, context)
        do throws(CoordinationError) {
            try await runtime.deleteSnapshot(epoch)
        } catch {
            throw Failure(error)
        }
        return Response(["result": "deleted"])
    }

    private func recovery() async throws -> [RecoveryStep] {
        do throws(CoordinationError) {
            return try await runtime.recovery()
        } catch {
            throw Failure(error)
        }
    }

    private func lag() async throws -> [LagLine] {
        do throws(CoordinationError) {
            return try await runtime.lagLines()
        } catch {
            throw Failure(error)
        }
    }

    /// Deletes a partition's records below an offset, unless a view needs them.
    private func trim(_ request: Request, _ context: NodeRequestContext) async throws -> Response {
        try request.parameters.check(single: ["partition", "below"])
        let topic = try context.name("topic")
        func number(_ name: String) throws -> Int64 {
            let text = request.parameters.get(name) ?? ""
            guard let number = Int64(text), number >= 0 else {
                throw Failure(.badRequest(name), "\(name)=\(text.prefix(40)) is not a whole number from 0")
            }
            return number
        }
        let (partition, below) = (try number("partition"), try number("below"))
        guard partition <= Int64(Int32.max) else {
            throw Failure(.badRequest("partition"), "topic \"\(topic.prefix(80))\" has no partition \(partition)")
        }
        do throws(CoordinationError) {
            try await runtime.trim(topic: topic, partition: Int(partition), below: below)
        } catch {
            let known = await partitions(of: topic)
            guard known.isEmpty || known.contains(Int(partition)) else {
                let names = known.map(String.init).joined(separator: ", ")
                throw Failure(
                    .badRequest("partition"), "topic \"\(topic)\" has no partition \(partition), only \(names)")
            }
            throw Failure(error)
        }
        return Response(["result": "trimmed"])
    }

    /// The partitions of a table's topic. Empty if no table has this topic, or if they are unknown at the moment.
    private func partitions(of topic: String) async -> [Int] {
        do throws(CoordinationError) {
            return try await runtime.lagLines().filter { $0.topic == topic }.map(\.partition)
        } catch {
            return []
        }
    }

    private struct History: Encodable {
        var entries: [ControlHistory.Entry]
        var version: Int64
        var relations: [String]
        var nodes: [String]
        var generation: Generation
    }

    private func history(_ request: Request) async throws -> Response {
        try request.parameters.check(single: ["as_of"])
        let asOf = try request.parameters.count("as_of")
        let found: (entries: [ControlHistory.Entry], state: ControlState)
        do throws(CoordinationError) {
            found = try await runtime.history(asOf: asOf)
        } catch {
            throw Failure(error)
        }
        let state = found.state
        return try Response(
            encoding: History(
                entries: found.entries, version: state.version, relations: state.catalog.ordered.map(\.name),
                nodes: state.cluster.registrations.map { "\($0.node)" }, generation: state.cluster.generation))
    }
}
