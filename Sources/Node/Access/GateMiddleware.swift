internal import Coordination
internal import HTTPTypes
internal import Hummingbird
internal import NIOCore
internal import Session

/// Guards every HTTP route of a node. It has the ``Gate`` authenticate the client, and checks that the client has the
/// right that the route's ``RouteRule`` demands. It then puts the client's identity into the request's context, where
/// routes find it for their own checks. Administrative requests and their outcomes go to the audit log.
struct GateMiddleware: RouterMiddleware {
    let gate: Gate
    let runtime: NodeRuntime

    func handle(
        _ request: Request, context: NodeRequestContext,
        next: @concurrent (Request, NodeRequestContext) async throws -> Response
    ) async throws -> Response {
        // A path that no route has is answered with 404 or 405.
        let path: String? = context.endpointPath.flatMap { $0.hasPrefix("/") ? $0 : nil }
        guard let rule: RouteRule = path.map({ RouteRule.all[$0] }) ?? .logIn else {
            throw Failure(.internalError, "the route \(path ?? "") has no rule for who may use it")
        }
        var context: NodeRequestContext = context
        guard var admission: Admission = try await admit(request, context, rule) else {
            return try await next(request, context)
        }
        func action() -> String { "\(request.method.rawValue) \(request.uri.path)" }
        admission.client.callsNamedQuery = path == QueryRoutes.namedPath
        if !admission.client.callsNamedQuery, let rights: Rights = admission.rights, rights.sendsNoSQL {
            if rule == .nobody { return try await next(request, context) }
            throw await gate.refusal(ofSQL: action(), admission.client, rights)
        }
        admission = admission.withStoredFacts(runtime.lastPolicy)
        context.admission = admission
        let caller = Caller(admission.client, runtime)
        try await caller.require([rule.demand], admission.rights, for: action())
        guard caller.isAudited, rule == .admin || rule == .operate && request.method == .post else {
            return try await next(request, context)
        }
        let act: String = action() + (request.uri.query.map { "?" + $0 } ?? "")
        do {
            let response: Response = try await next(request, context)
            await caller.record(act, admission.rights, failure: nil)
            return response
        } catch {
            await caller.record(act, admission.rights, failure: (error as? Failure)?.message ?? "\(error)")
            throw error
        }
    }

    /// Authenticates the request. Returns nil if the client has not logged in and does not have to.
    private func admit(_ request: Request, _ context: NodeRequestContext, _ rule: RouteRule) async throws -> Admission?
    {
        let (header, connection): (String?, ClientConnection?) = (request.headers[.authorization], .current)
        if let known: Admission = gate.known(header, context.peer, connection) { return known }
        if try await SignedPush.isExpected(request, context, runtime) { return nil }
        if runtime.lastPolicy == nil, gate.isOpen {
            guard StartMiddleware.open.contains(request.uri.path) else { throw Failure(await runtime.catchingUp) }
            return Admission(anyoneAt: context.peer)
        }
        // Metrics and the status are needed most when the log is down, so these routes accept the rights that the node
        // has last read. On a node without log-ins, the operator has no admin token to use instead.
        let acceptsOldRights: Bool = rule == .monitor || rule == .nobody
        if try await gate.confirmOpen(acceptsOldRights: acceptsOldRights || rule == .operate && request.method == .get)
        {
            return Admission(anyoneAt: context.peer)
        }
        do {
            if rule == .nobody, header == nil, context.peer.certificateName == nil { return nil }
            return try await gate.admit(header, context.peer, connection, acceptsOldRights: acceptsOldRights)
        } catch {
            if rule == .nobody { return nil }
            throw error
        }
    }
}

extension NodeRequestContext {
    /// The client that has sent the request. Without a log-in, a request only reaches the routes whose rule is
    /// ``RouteRule/nobody``, or is a signed push.
    var client: Client { admission?.client ?? Client(.user(""), address: peer.address) }

    /// The client's rights. They are nil if nothing restricts the client.
    var rights: Rights? { admission?.rights }

    func allows(_ demand: Demand) -> Bool { admission.map { $0.rights?.allows(demand) != false } ?? false }

    /// Refuses the request unless the client may do this.
    func require(_ demand: Demand, _ runtime: NodeRuntime, for action: @autoclosure () -> String) async throws {
        try await Caller(client, runtime).require([demand], rights, for: action())
    }
}
