package import Coordination
package import Dataflow
package import SQL

extension Platform {
    /// Refuses a change that would give a policy another meaning, unless `access` rewrites or drops that policy.
    package func checkPolicies(_ operations: [CatalogOperation], _ access: [AccessOperation], _ before: Catalog)
        async throws(SessionError)
    {
        guard operations.contains(where: { $0.changesNames }) else { return }
        await coordinator.readAccessNews()
        guard let all: [String: RowSecurity] = coordinator.lastPolicy?.access.rowSecurity else { return }
        let whole: Catalog = before.with(sessions.system.objects)
        do throws(SQLError) {
            try await SQLCompiler.binding { () throws(Failure) in
                let check = PolicyCheck(operations, whole)
                for (id, security) in all.sorted(by: { $0.key < $1.key }) {
                    guard let old: Relation = whole.entry(RelationID(id)) else { continue }
                    try check.run(security.policies, on: old, access)
                }
            }
        } catch { throw SessionError(error) }
    }
}

extension PolicyCheck {
    fileprivate func run(_ policies: [RowPolicy], on old: Relation, _ access: [AccessOperation]) throws(Failure) {
        guard let new = successor(of: old) else { return }
        for policy in policies {
            var next: RowPolicy? = policy
            for case .policy(let id, let name, let written) in access where id == new.relation.id && name == policy.name
            {
                next = written
            }
            let kept: [(clause: String, condition: RowCondition?)] = [
                ("USING", next?.using?.text == policy.using?.text ? policy.using : nil),
                ("WITH CHECK", next?.check?.text == policy.check?.text ? policy.check : nil),
            ]
            let harms = kept.compactMap { own in
                own.condition.flatMap { harm(to: $0, on: old, new) }.map { (clause: own.clause, reason: $0) }
            }
            guard let reason: String = harms.first?.reason else { continue }
            let clauses: String = harms.map { "\($0.clause) (false)" }.joined(separator: " ")
            throw Failure(
                .dependentObjectsStillExist, "policy \"\(policy.name)\" on \"\(old.name)\" \(reason)",
                hint:
                    "Run ALTER POLICY \(SQLText.typed(policy.name)) ON \(SQLText.typed(old)) \(clauses) first, and set its condition again afterwards. Or change both in one release."
            )
        }
    }
}

extension CatalogOperation {
    /// Whether a name may stand for something else after it.
    fileprivate var changesNames: Bool {
        switch self {
        case .create, .drop, .bind, .move, .standBy: true
        default: false
        }
    }
}

extension RowPolicy {
    package var kindText: String { isRestrictive ? "RESTRICTIVE" : "PERMISSIVE" }
    package var commandText: String { command?.rawValue.uppercased() ?? "ALL" }

    package func statement(on relation: String) -> String {
        let head: String = "CREATE POLICY \(SQLText.identifier(name)) ON \(relation) AS \(kindText) FOR \(commandText)"
        let parts: [String?] = [
            head, "TO " + roles.map { SQLText.identifier($0) }.joined(separator: ", "),
            using.map { "USING (\($0.presentText))" }, check.map { "WITH CHECK (\($0.presentText))" },
        ]
        return parts.compactMap { $0 }.joined(separator: " ")
    }
}
