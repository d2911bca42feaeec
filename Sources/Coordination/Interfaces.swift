// The narrow interfaces through which the servers use a node for log-ins and for readiness. They spare the servers a
// dependency on the whole of `NodeRuntime`.

/// What a server needs from the node to authenticate clients, check their rights, and audit them.
package protocol AccessService: Sendable {
    var lastPolicy: Policy? { get }
    var currentPolicy: Policy? { get }
    func policy() async throws(CoordinationError) -> Policy
    func watchUsers(_ take: @escaping @Sendable (Bool) -> Void)
    @NodeActor func readAccessUpdates() async
    @NodeActor func auditEntries(_ count: Int) async throws(CoordinationError) -> [AuditEntry]
    @NodeActor func audit(often entry: AuditEntry)
}

/// What a server needs from the node to turn clients away, with a reason, while the node starts.
package protocol Readiness: Sendable {
    var lastPolicy: Policy? { get }
    @NodeActor var awaitsPipeline: Bool { get }
    @NodeActor var knowsCatalog: Bool { get }
    @NodeActor var catchingUp: CoordinationError { get }
}

extension NodeRuntime: AccessService, Readiness {}
