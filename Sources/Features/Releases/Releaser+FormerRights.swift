internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

// A deployed SQL file says what should exist, including access rights. So if a user deletes a `GRANT` or a `CREATE
// POLICY` from the file, the file's next deployment (a "release") must take that right back. This file compares the
// rights that the last release stated with those that the new one states, and makes the operations that revoke the
// difference.

extension Releaser {
    /// Takes back the grants, memberships and policies that the file's last release has stated, and this one does not.
    /// Roles stay, and so does row security. These operations must come before those of the file's own statements.
    ///
    /// - Parameter access: the rights after the switch, before any statement of the file.
    func takingBackRights(in exchange: ReleaseExchange, _ access: Access, _ rights: Rights?)
        async throws(SessionError) -> [AccessOperation]
    {
        let stated: [String] = exchange.release.terms?.rights ?? []
        let deleted: [String] = (exchange.release.formerFile?.rights ?? []).filter { !stated.contains($0) }
        guard !deleted.isEmpty, let before: Access = services.lastPolicy?.access else { return [] }
        let former: Set<StatedRight> = try await self.stated(by: deleted, exchange.before, before, rights)
        // An error in the file's own statements is reported later, with its position.
        let kept: Set<StatedRight> = try await self.stated(by: stated, exchange.catalog, access, nil)
        let successors = Dictionary(exchange.operations.handovers.map { ($0.from, $0.to) }) { $1 }
        let gone: [StatedRight] = former.compactMap {
            $0.followed(by: successors, from: exchange.before, to: exchange.catalog)
        }
        .filter { !kept.contains($0) && $0.roles.allSatisfy { access[role: $0] != nil } }
        let operations: [AccessOperation] = gone.map(\.ending).sorted {
            $0.text(exchange.catalog) < $1.text(exchange.catalog)
        }
        return operations.isEmpty ? [] : operations + [.cascade]
    }

    /// Returns the rights that these statements give. A statement gives nothing if an object that it names is gone.
    private func stated(by texts: [String], _ catalog: Catalog, _ access: Access, _ rights: Rights?)
        async throws(SessionError) -> Set<StatedRight>
    {
        var found: Set<StatedRight> = []
        for text in texts {
            do throws(SessionError) {
                found.formUnion(try await operations(of: text, catalog, access, rights).flatMap(StatedRight.all))
            } catch  where error.origin == .statement && error.code != .insufficientPrivilege {
                continue
            }
        }
        return found
    }
}

/// One right that a statement of a file gives.
private enum StatedRight: Hashable {
    case grant(Grant, to: String)
    case member(String, of: String)
    case policy(RelationID, name: String)

    static func all(_ operation: AccessOperation) -> [StatedRight] {
        switch operation {
        case .grant(let grants, let role, isGranted: true): grants.map { .grant($0, to: role) }
        case .member(let role, let group, isMember: true): [.member(role, of: group)]
        case .policy(let id, _, let policy?): [.policy(id, name: policy.name)]
        default: []
        }
    }

    var roles: [String] {
        switch self {
        case .grant(_, let role): [role]
        case .member(let role, let group): [role, group]
        case .policy: []
        }
    }

    var ending: AccessOperation {
        switch self {
        case .grant(let grant, let role): .grant([grant], to: role, isGranted: false)
        case .member(let role, let group): .member(role, of: group, isMember: false)
        case .policy(let id, let name): .policy(id, name: name, nil)
        }
    }

    /// Returns this right on the version that serves after the switch, or nil if its relation or its column is dropped.
    func followed(by successors: [RelationID: RelationID], from before: Catalog, to after: Catalog) -> StatedRight? {
        switch self {
        case .grant(var grant, let role) where Right.ofRelations.contains(grant.right):
            let id = RelationID(grant.object ?? "")
            guard let old: Relation = before[id], let new: Relation = after.entry(successors[id] ?? id) else {
                return nil
            }
            grant.object = new.id.rawValue
            if let column: String = grant.column {
                guard let successor: String = old.columnNames(in: new)[column] else { return nil }
                grant.column = successor
            }
            return .grant(grant, to: role)
        case .policy(let id, let name): return after.entry(successors[id] ?? id).map { .policy($0.id, name: name) }
        case .grant, .member: return self
        }
    }
}
