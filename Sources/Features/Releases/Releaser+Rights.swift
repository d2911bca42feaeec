internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

// A release (a deployed change of the pipeline's SQL) is first built, and may be switched to or rolled back much later,
// when the user's rights have changed. This file checks each such step against the rights that hold when the step is
// taken. If a background job on the cluster's leading node (the "driver") takes the step, it uses the rights of the
// user who began the release.

extension Releaser {
    /// Throws unless the client owns what the release changes. An owner may compare, discard or finish the release.
    func require(_ release: Release, _ catalog: Catalog) async throws(SessionError) {
        guard let rights: Rights = try await backend.caller.rights() else { return }
        try await backend.caller.require(
            Self.ownership(of: release, rights, catalog), rights, in: catalog, for: "release \(release.number)")
    }

    private static func ownership(of release: Release, _ rights: Rights, _ catalog: Catalog) -> [Demand] {
        let own: [Demand] = release.ownership(in: catalog.state)
        return own.isEmpty && rights.user != release.staged.user ? [.right(.admin)] : own
    }

    /// Throws unless the client may switch or roll back. Besides ownership, that needs the rights which creating the
    /// versions that begin to serve would need now.
    func require(_ exchange: ReleaseExchange, of release: Release, toNew: Bool, _ catalog: Catalog)
        async throws(SessionError)
    {
        await services.readAccessUpdates()
        guard let rights: Rights = try await rights(toExchange: release), !rights.mayDoAll else { return }
        var demands: [Demand] = Self.ownership(of: release, rights, catalog)
        let changed: [Release.Member] = release.members.filter { $0.change != .follows }
        let own: Set<RelationID> = Set(changed.flatMap { [$0.old?.id, $0.new?.id] }.compactMap { $0 })
        for member in changed where member.change != .rebuilt {
            guard let to: Release.Version = toNew ? member.new : member.old else { continue }
            let from: Release.Version? = toNew ? member.old : member.new
            if from?.schema != to.schema { demands.append(.create(schema: to.schema)) }
            let standing: Relation? = to.id.flatMap { catalog[$0] }
            guard member.change != .renamed,
                let new: Deployment = standing.map({ Deployment(relation: $0, graph: Graph(nodes: [])) })
                    ?? exchange.operations.deployments.first(where: { $0.relation.name == to.name })
            else { continue }
            demands += backend.caller.reach(of: new, after: from?.id.flatMap { catalog[$0] })
            demands += Caller.sway(of: new, catalog) + Self.reading(of: new, besides: own, catalog)
        }
        demands += exchange.operations.flatMap { backend.caller.reach(ofOptionsIn: $0, catalog) }
        for case .connection(let name, let own?) in exchange.operations {
            demands += [.ownConnection(name)] + backend.caller.reach(own.connector, own.options)
        }
        for case .order(let id, _) in exchange.operations where !own.contains(id) { demands.append(.own(id)) }
        for addition in exchange.additions {
            switch addition {
            case .index(let id, _, _), .comment(let id, _, _): if catalog[id] != nil { demands.append(.own(id)) }
            case .setSchema(let namespace): demands.append(.ownSchema(namespace.name))
            default: demands.append(.right(.admin))
            }
        }
        if isGuessing(for: release), !demands.allSatisfy({ rights.allows($0, in: catalog) }) {
            throw SessionError(CoordinationError(.notReady, "release \(release.number) waits for its client"))
        }
        try await backend.caller.require(demands, rights, in: catalog, for: "release \(release.number)")
    }

    private static func reading(of new: Deployment, besides own: Set<RelationID>, _ catalog: Catalog) -> [Demand] {
        // A function reads with its caller's rights.
        guard new.relation.function == nil else { return [] }
        let inputs: [RelationID] = catalog.state.inputs(of: new.relation)
        var demands: [Demand] = inputs.filter { !own.contains($0) }.map {
            new.relation.onlyCalls == true && catalog[$0]?.recorded != nil
                ? .call(catalog.serving(for: $0)) : .read(catalog.serving(for: $0))
        }
        // A sink follows the policies of its owner by itself, and writes nothing before it does.
        if new.relation.kind == .sink, let input: Relation = catalog.state.input(ofSink: new.relation) {
            demands = own.contains(input.id) ? [] : [.readSome(catalog.serving(for: input.id), column: nil)]
        }
        for node in new.graph.nodes {
            guard case .sink(let sink) = node.kind, sink.deadLetters != nil,
                let last: Relation = catalog.ordered.last(where: { inputs.contains($0.id) })
            else { continue }
            demands.append(.readDeadLetters(own.contains(last.id) ? last.id : catalog.serving(for: last.id)))
        }
        return demands
    }

    /// Whether the driver must guess the roles of the user who has staged the release. Only the client knows the roles
    /// of an identity provider's user, so the driver assumes the role that owns the release.
    private func isGuessing(for release: Release) -> Bool {
        backend.caller.client.identity == .node && (release.staged.login ?? release.staged.user).contains(":")
    }

    /// Returns the rights with which a release is switched, or nil if nothing restricts them. The driver switches with
    /// the rights of the user who has staged the release.
    func rights(toExchange release: Release) async throws(SessionError) -> Rights? {
        let user: String = release.staged.user
        guard backend.caller.client.identity == .node, user != Access.admin else {
            return try await backend.caller.rights()
        }
        let policy: Policy
        do throws(CoordinationError) { policy = try await services.policy() } catch { throw SessionError(error) }
        let owner: String? = release.members.first { $0.change != .follows }.flatMap { ($0.new ?? $0.old)?.owner }
        let login: String = release.staged.login ?? user
        let identity: Identity = isGuessing(for: release) ? .owner(owner ?? Access.everybody) : .user(login)
        var client = Client(identity, address: "", admittedBy: policy)
        // The user had taken a role, and must still be its member.
        if login != user { client.session.role = user }
        guard let rights: Rights = policy.rights(ofClient: client, now: WallClock.microseconds) else {
            throw SessionError(
                .statement, .insufficientPrivilege,
                "permission denied: \"\(login)\" has staged release \(release.number), and can no longer log in"
                    + (login == user ? "" : " as \"\(user)\""))
        }
        return rights
    }
}
