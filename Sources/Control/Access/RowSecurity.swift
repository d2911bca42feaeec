package import Dataflow

// Row-level security, as in PostgreSQL: the policies of `CREATE POLICY`, and how they combine into the condition that
// limits which rows a role may read or write.

/// Which rows of a relation some roles may use. This is a stored format.
package struct RowPolicy: Hashable, Sendable, Codable {
    package var name: String
    /// The command that the policy applies to, or nil for all commands.
    package var command: Right?
    /// Whether the policy takes rows away that other policies allow.
    package var isRestrictive: Bool = false
    package var roles: [String] = [Access.everybody]
    package var using: RowCondition?
    package var check: RowCondition?

    package init(name: String) { self.name = name }

    /// Whether the policy allows every write: it has a clause, and each of its clauses is `true`.
    var allowsAllWrites: Bool { (using ?? check) != nil && using?.isTrue != false && check?.isTrue != false }
}

/// The policies of one relation. They hold for all but its owner and administrators.
package struct RowSecurity: Hashable, Sendable, Codable {
    package var isEnabled: Bool = false
    package var policies: [RowPolicy] = []

    /// Returns the condition on the rows that these roles may use, or nil if they may use all rows. With `isNew`, the
    /// condition is that on the rows which a write produces.
    func rows(_ right: Right, isNew: Bool = false, for roles: Set<String>) -> Restriction.Rows? {
        guard isEnabled else { return nil }
        let own: [RowPolicy] = policies.filter { ($0.command ?? right) == right && !roles.isDisjoint(with: $0.roles) }
        let (any, all): ([RowPolicy], [RowPolicy]) = (own.filter { !$0.isRestrictive }, own.filter(\.isRestrictive))
        if right != .select, any.contains(where: \.allowsAllWrites), all.allSatisfy(\.allowsAllWrites) { return nil }
        func condition(_ policy: RowPolicy) -> RowCondition? { isNew ? policy.check ?? policy.using : policy.using }
        let rows = Restriction.Rows(any: any.compactMap(condition), all: all.compactMap(condition))
        return rows.any.contains(where: \.isTrue) && rows.all.allSatisfy(\.isTrue) ? nil : rows
    }

    /// Whether these roles may use all rows, so that no row needs to be tested.
    func allowsAll(_ right: Right, for roles: Set<String>) -> Bool {
        (right == .insert || rows(right, for: roles) == nil)
            && (right == .select || right == .delete || rows(right, isNew: true, for: roles) == nil)
    }

    /// Returns these policies with the column names of another version of the relation. A policy on a column that is
    /// gone refuses all its readers.
    func renaming(_ names: [String: String]) -> RowSecurity {
        func renamed(_ given: RowCondition) -> RowCondition {
            var condition: RowCondition = given
            condition.columns = given.columns.mapValues { names[$0] ?? $0 }
            return condition
        }
        var security: RowSecurity = self
        for (place, policy) in policies.enumerated() {
            security.policies[place].using = policy.using.map(renamed)
            security.policies[place].check = policy.check.map(renamed)
        }
        return security
    }
}
