package import Coordination
package import Dataflow
package import SQL

// Keeps row policies valid when the catalog changes. A policy's condition is stored as SQL text, so a rename or a new
// version could change its meaning. Such a condition is rewritten if possible, and otherwise the change is refused. The
// file also prints policies as SQL.

extension SessionBackend {
    /// Returns the operations that rewrite the policies so that they keep their meanings after a change. Policies that
    /// `access` itself rewrites or drops are left alone.
    ///
    /// - Throws: if a policy cannot keep its meaning.
    package func followPolicies(_ operations: [CatalogOperation], _ access: [AccessOperation], _ before: Catalog)
        async throws(SessionError) -> [AccessOperation]
    {
        guard operations.contains(where: { $0.changesNames }) else { return [] }
        await runtime.readAccessUpdates()
        guard let all: [String: RowSecurity] = runtime.lastPolicy?.access.rowSecurity else { return [] }
        let whole: Catalog = before.with(sessions.system.objects)
        do throws(SQLError) {
            return try await SQLCompiler.binding { () throws(Failure) in
                let check = PolicyCheck(operations, whole)
                var rewrites: [AccessOperation] = []
                for (id, security) in all.sorted(by: { $0.key < $1.key }) {
                    guard let old: Relation = whole.entry(RelationID(id)) else { continue }
                    rewrites += try check.run(security.policies, on: old, access)
                }
                return rewrites
            }
        } catch { throw SessionError(error) }
    }

    /// Rewrites the policies of `table` so that they mean the same after `renames`.
    package func follow(
        _ policies: [RowPolicy], on table: Relation, through renames: [CatalogOperation], _ before: Catalog
    )
        async throws(SessionError) -> [RowPolicy]
    {
        let whole: Catalog = before.with(sessions.system.objects)
        let rewrites: [AccessOperation]
        do throws(SQLError) {
            rewrites = try await SQLCompiler.binding { () throws(Failure) in
                try PolicyCheck(renames, whole).run(policies, on: table, [])
            }
        } catch { throw SessionError(error) }
        return policies.map { policy in
            for case .policy(_, policy.name, let rewritten?) in rewrites { return rewritten }
            return policy
        }
    }
}

extension SQLText {
    /// The statements that give a relation these policies, as the history has them.
    package static func definition(ofPolicies policies: [RowPolicy], areEnabled: Bool, on relation: Relation) -> String
    {
        let name: String = typed(relation)
        let enabling: [String] = areEnabled ? ["ALTER TABLE \(name) ENABLE ROW LEVEL SECURITY"] : []
        let statements: [String] = policies.filter { !$0.roles.isEmpty }.sorted { $0.name < $1.name }.map {
            $0.statement(on: name)
        }
        return (enabling + statements).map { $0 + ";" }.joined(separator: "\n")
    }
}

extension PolicyCheck {
    fileprivate func run(_ policies: [RowPolicy], on old: Relation, _ access: [AccessOperation]) throws(Failure)
        -> [AccessOperation]
    {
        guard let new = successor(of: old) else { return [] }
        var rewrites: [AccessOperation] = []
        for policy in policies {
            var given: RowPolicy?? = .none
            for case .policy(let id, let name, let written) in access where id == new.relation.id && name == policy.name
            {
                given = .some(written)
            }
            let next: RowPolicy? = given ?? policy
            var followed: RowPolicy = policy
            var isRewritten: Bool = false
            for (clause, path) in [("USING", \RowPolicy.using), ("WITH CHECK", \RowPolicy.check)] {
                guard let condition: RowCondition = policy[keyPath: path], next?[keyPath: path]?.text == condition.text
                else { continue }
                followed[keyPath: path] = following(condition, on: old, new)
                // The condition must not go on listing a dropped column that it does not use.
                if given == .none, followed[keyPath: path]?.columns.count != condition.columns.count {
                    isRewritten = true
                }
                guard let reason: String = harm(to: condition, on: old, new) else { continue }
                guard given == .none, let same: RowCondition = rewriting(condition, on: old, new) else {
                    throw Failure(
                        .dependentObjectsStillExist, "policy \"\(policy.name)\" on \"\(old.name)\" \(reason)",
                        hint:
                            "Run ALTER POLICY \(SQLText.typed(policy.name)) ON \(SQLText.typed(old)) \(clause) (false) first, and set its condition again afterwards. Or change both in one release."
                    )
                }
                followed[keyPath: path] = same
                isRewritten = true
            }
            if isRewritten { rewrites.append(.policy(new.relation.id, name: policy.name, followed)) }
        }
        return rewrites
    }
}

extension CatalogOperation {
    /// Whether a name may stand for something else after this operation.
    fileprivate var changesNames: Bool {
        switch self {
        case .create, .drop, .bind, .move, .setInactive: true
        default: false
        }
    }
}

extension RowCondition {
    /// The condition in the syntax of CREATE POLICY, with the settings that its result depends on.
    fileprivate var clause: String {
        guard zone != nil || readsDayFirst == true else { return "(\(presentText))" }
        return
            "(\(presentText)) IN TIME ZONE \(SQLText.literal(zone ?? "UTC"))\(readsDayFirst == true ? " DAY FIRST" : "")"
    }
}

extension RowPolicy {
    package var kindText: String { isRestrictive ? "RESTRICTIVE" : "PERMISSIVE" }
    package var commandText: String { command?.rawValue.uppercased() ?? "ALL" }

    package func statement(on relation: String) -> String {
        let head: String = "CREATE POLICY \(SQLText.identifier(name)) ON \(relation) AS \(kindText) FOR \(commandText)"
        let parts: [String?] = [
            head, "TO " + roles.map { SQLText.identifier($0) }.joined(separator: ", "),
            using.map { "USING \($0.clause)" }, check.map { "WITH CHECK \($0.clause)" },
        ]
        return parts.compactMap { $0 }.joined(separator: " ")
    }
}
