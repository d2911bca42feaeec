internal import Actors
internal import Commands
internal import Coordination
internal import Dataflow
internal import Log
internal import NIOCore
internal import SQL
internal import Session

/// Serves one client of the WebSocket at `/live`, over which an application subscribes to queries and gets their rows
/// and all later changes. The client can also send a *wait*, which is answered once its subscriptions include a given
/// write. This type logs the client in, and carries out its messages in order; ``LiveSender`` sends the results.
/// Fetching a query's first rows and waiting for a write run concurrently, so they do not hold up later messages.
struct LiveConnection {
    /// The most subscriptions and waits that one connection may have together.
    static let requestsMax: Int = 100

    /// A subscription or a wait.
    private struct Request: Sendable {
        var hasSQL: Bool = false
        /// The task that runs until a subscription has its first rows, or a wait is answered. It is cancelled when the
        /// request is removed.
        var task: Task<Void, Never>?
        /// Only a wait has a signal. It is notified when another request has begun or ended.
        var signal: AsyncSignal?
    }

    private let socket: WebSocket
    private let sender: LiveSender
    private let route: LiveRoutes
    private let peer: ClientPeer
    private let connection: ClientConnection?
    /// The open requests, by the ids that the client has chosen.
    private let requests: Mutexed<[Int: Request]>
    /// The client and its group of live queries. This is nil until the first log-in.
    private var login: (client: Client, group: LiveGroup)?

    init(_ socket: WebSocket, from peer: ClientPeer, on connection: ClientConnection?, _ route: LiveRoutes) {
        let requests = Mutexed<[Int: Request]>([:])
        self.socket = socket
        self.route = route
        self.peer = peer
        self.connection = connection
        self.requests = requests
        sender = LiveSender(socket) { ids in requests.with { for id in ids { Self.remove(id, from: &$0) } } }
    }

    /// Carries out the client's messages until the connection ends.
    func begin() {
        Task {
            var own: LiveConnection = self
            await own.serve()
        }
    }

    private mutating func serve() async {
        var failure: Failure?
        do throws(Failure) {
            for await message in socket.messages {
                guard socket.channel.isActive else { break }
                self = try await carryingOut(message).get()
                socket.acknowledge()
            }
        } catch {
            failure = error
        }
        sender.end(with: failure)
        for request in requests.with({ $0 }).values { request.task?.cancel() }
        login?.group.close(SessionError(CoordinationError(.stopped, "the client has gone")))
    }

    /// Carries out one message, and returns the connection's new state. A task keeps the stack of its deepest call
    /// until it ends, so each message gets its own task, and the connection's task stays small.
    private func carryingOut(_ message: [UInt8]) async -> Result<LiveConnection, Failure> {
        await Task {
            var next: LiveConnection = self
            do throws(Failure) { try await next.carryOut(try LiveCommand(message)) } catch { return .failure(error) }
            return .success(next)
        }.value
    }

    /// - Throws: why the whole connection must end.
    private mutating func carryOut(_ command: LiveCommand) async throws(Failure) {
        if case .logIn(let token) = command { return try await logIn(with: token) }
        guard let (client, group) = login else {
            throw Failure(.unauthenticated, "the first message must be a login")
        }
        switch command {
        case .logIn: break
        case .unsubscribe(let id):
            requests.with { Self.remove(id, from: &$0) }
            group.remove(id)
        case .subscribe(let subscribe):
            guard try admit(subscribe.id) else { return }
            do throws(Failure) { try await start(subscribe, for: client, in: group) } catch {
                refuse(subscribe.id, error)
            }
        case .wait(let id, let position):
            guard try admit(id) else { return }
            do throws(SessionError) { try await wait(for: position, as: id, for: client, in: group) } catch {
                refuse(id, Failure(error))
            }
        }
    }

    // MARK: Logging in

    private mutating func logIn(with token: String?) async throws(Failure) {
        if login == nil { sender.stopAwaitingLogIn() }
        let gate: Gate = route.gate
        var admission = Admission(anyoneAt: peer)
        if try await !gate.confirmOpen(acceptsOldRights: false) {
            guard let token else {
                throw await gate.refusal(peer, "", "this node asks for a log-in", hint: "Send a token.")
            }
            admission = try await gate.admit("Bearer " + token, peer, connection, acceptsOldRights: false)
        }
        // A NOSQL role may only call predefined (named) queries. The flag is set only for a client that has such a role
        // now. If another client's role becomes NOSQL later, that client loses its rights, and its connection ends.
        admission.client.callsNamedQuery = admission.rights?.sendsNoSQL == true
        admission = admission.withStoredFacts(route.runtime.lastPolicy)
        let client: Client = admission.client
        if client.callsNamedQuery, let rights: Rights = admission.rights,
            requests.with({ $0.values.contains(where: \.hasSQL) })
        {
            throw Failure(await gate.refusal(ofSQL: "subscribe", client, rights))
        }
        let group: LiveGroup = login?.group ?? LiveGroup(for: client, route.sessions)
        do throws(SessionError) { try await group.change(to: client) } catch { throw Failure(error) }
        login = (client, group)
        sender.follow(group) {
            guard client.identity == .admin, let token, !gate.isAdminToken(token) else { return nil }
            return Failure(.unauthenticated, "the token in the node's file was replaced")
        }
        let end: Int64? = admission.rights.flatMap { $0.expires == .max ? nil : $0.expires }
        let ready: JSON = [
            "type": "ready", "user": JSON(admission.rights?.login.user ?? Access.admin),
            "expires_in": end.map { .number(Double(($0 - WallClock.microseconds) / 1000) / 1000) } ?? .null,
        ]
        sender.send(ByteBuffer(string: ready.text))
    }

    // MARK: Subscriptions and waits

    /// Takes the id for a new request. Returns false if the request is refused.
    private func admit(_ id: Int) throws(Failure) -> Bool {
        let (isTaken, count): (Bool, Int) = requests.with { ($0[id] != nil, $0.count) }
        guard !isTaken else { throw Failure(.badRequest("message"), "the id \(id) is in use") }
        guard count < Self.requestsMax else {
            let failure = Failure(
                .statement(SQLState.programLimitExceeded.text, 400),
                "a connection may have \(Self.requestsMax) live queries and waits at most",
                hint: "Unsubscribe from some, or let one query fetch the rows of several.")
            sender.send(failure.message(about: id))
            return false
        }
        requests.with { $0[id] = Request() }
        return true
    }

    private static func remove(_ id: Int, from requests: inout [Int: Request]) {
        requests.removeValue(forKey: id)?.task?.cancel()
        for request in requests.values { request.signal?.notify() }
    }

    /// Notes that the calling task is done with its request. Returns false if the request was removed, because its id may
    /// then be that of another request.
    @discardableResult
    private func finish(_ id: Int, keepsID: Bool = false, after failure: Failure? = nil) -> Bool {
        requests.with { requests in
            guard !Task.isCancelled else { return false }
            if keepsID { requests[id]?.task = nil } else { requests[id] = nil }
            // The failure is sent first: the client must know of it before the end of a wait that has left this
            // subscription out.
            if let failure { sender.send(failure.message(about: id)) }
            for request in requests.values { request.signal?.notify() }
            return true
        }
    }

    private func refuse(_ id: Int, _ failure: Failure) { _ = finish(id, after: failure) }

    /// The client's rights now, and the settings of its new session.
    private func session(of client: Client) async throws(SessionError) -> (Rights?, SessionSettings) {
        let rights: Rights? = try await Caller(client, route.runtime).rights()
        var settings = SessionSettings()
        settings.begin(for: client, rights, route.runtime.lastPolicy)
        return (rights, settings)
    }

    private func start(_ subscribe: LiveCommand.Subscribe, for client: Client, in group: LiveGroup)
        async throws(Failure)
    {
        let rights: Rights?
        var settings: SessionSettings
        do throws(SessionError) {
            (rights, settings) = try await session(of: client)
            if let position: String = subscribe.waitFor { try settings.wait(for: position) }
        } catch { throw Failure(error) }
        var request = LiveRequest(try await subject(of: subscribe, for: client, rights), settings)
        request.start = subscribe.after.map { .after($0) } ?? .rows
        request.acceptsReset = true
        request.keepsOrder = true
        let id: Int = subscribe.id
        let serial: Int
        do throws(SessionError) { serial = try group.reserve(id) } catch { throw Failure(error) }
        runBeside(id) { [request] in
            do throws(SessionError) {
                _ = try await group.add(request, as: id, serial: serial)
                finish(id, keepsID: true)
            } catch { refuse(id, Failure(error)) }
        }
    }

    private func subject(of subscribe: LiveCommand.Subscribe, for client: Client, _ rights: Rights?)
        async throws(Failure) -> LiveRequest.Subject
    {
        switch subscribe.query {
        case .named(let name):
            // The group of live queries learns only a moment later that the node's first user was created, which ends
            // anonymous access. Until then, no error may reveal whether a function exists.
            if client.identity == .anyone, try await !route.gate.confirmOpen(acceptsOldRights: false) {
                throw await route.gate.refusal(peer, "", "the node now asks for a log-in", hint: "Send a token.")
            }
            let catalog: Catalog = await route.runtime.catalogForQueries()
            let query = try NamedQuery(name, subscribe.arguments, in: catalog.state, for: rights)
            return .query(query.text, arguments: query.arguments)
        case .sql(let text):
            if client.callsNamedQuery, let rights {
                throw Failure(await route.gate.refusal(ofSQL: "subscribe", client, rights))
            }
            guard let values: [ClientJSON] = subscribe.arguments.map(\.elements) ?? [] else {
                throw Failure(.badRequest("arguments"), "the arguments of sql must be an array, for $1, $2 and so on")
            }
            requests.with { [id = subscribe.id] in $0[id]?.hasSQL = true }
            return .query(text, arguments: values.map { NamedQuery.argument($0, as: nil) })
        }
    }

    private func wait(for position: String?, as id: Int, for client: Client, in group: LiveGroup)
        async throws(SessionError)
    {
        var settings: SessionSettings = try await session(of: client).1
        if let position { try settings.wait(for: position) } else { settings.waitsForSources = true }
        // Subscriptions that were asked for earlier count, even if they still wait themselves.
        let signal = AsyncSignal()
        let earlier: Set<Task<Void, Never>> = requests.with { requests in
            requests[id]?.signal = signal
            return Set(requests.values.filter { $0.signal == nil }.compactMap(\.task))
        }
        runBeside(id) { [settings] in
            while !Task.isCancelled, requests.with({ !earlier.isDisjoint(with: $0.values.compactMap(\.task)) }) {
                await signal.wait()
            }
            do throws(SessionError) { try await group.catchUp(settings) } catch { return refuse(id, Failure(error)) }
            if finish(id) { sender.sendBehindChanges(["type": "reached", "id": JSON(id)]) }
        }
    }

    /// Runs work that may wait long, so that it holds up no later message, such as a new token.
    private func runBeside(_ id: Int, _ work: @escaping @Sendable () async -> Void) {
        // The lock keeps the task from finishing before it is noted.
        requests.with { $0[id]?.task = Task { await work() } }
    }
}
