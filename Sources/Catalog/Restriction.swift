// Describes the part of a relation that a client may use under column grants and row policies. The SQL compiler applies
// such a `Restriction` wherever the client's statement reads or writes the relation.

/// The condition of a row policy.
package struct RowCondition: Hashable, Sendable, Codable {
    package var text: String
    /// The name that its relation had when it was written.
    package var table: String
    /// For each column that the text names, its present name.
    package var columns: [String: String]
    /// The time zone of the session that wrote the condition, if its result depends on one. nil stands for UTC.
    package var zone: String?
    /// Whether that session read `01/02/2024` as a day in February, if the result depends on it. nil for no.
    package var readsDayFirst: Bool?

    package init(text: String, table: String, columns: [String: String]) {
        (self.text, self.table, self.columns) = (text, table, columns)
    }

    package var isTrue: Bool { text.lowercased() == "true" }

    /// The text, followed by the settings that its meaning depends on.
    fileprivate var textWithSettings: String {
        text + (zone.map { " in \($0)" } ?? "") + (readsDayFirst == true ? " day first" : "")
    }
}

/// The columns and rows of a relation that a client may use, if the client may not use the whole relation. It also has
/// the client's user, roles and settings, which the conditions of row policies can read.
package struct Restriction: Hashable, Sendable {
    /// The rows of a write that policies judge.
    package enum Write: Sendable { case inserted, beforeUpdate, afterUpdate, deleted }

    /// A row is shown if it meets one of `any`, and each of `all`.
    package struct Rows: Hashable, Sendable {
        package var any: [RowCondition]
        package var all: [RowCondition]

        package init(any: [RowCondition], all: [RowCondition]) { (self.any, self.all) = (any, all) }
    }

    /// What `current_user` stands for.
    package var user: String
    /// What `session_user`, `pg_has_role` and `current_setting` go by. Without settings, each is NULL.
    package var login: String = ""
    package var roles: Set<String> = []
    package var settings: [String: String]?
    /// The columns that the client may use, or nil for all columns.
    package var columns: Set<String>?
    /// The rows that the client may use, or nil for all rows.
    package var rows: Rows?

    package init(user: String, columns: Set<String>?, rows: Rows?) {
        (self.user, self.columns, self.rows) = (user, columns, rows)
    }

    /// Whether this restriction is known to show all that `other` shows of the same relation. nil stands for no access.
    package func covers(_ other: Restriction?) -> Bool {
        guard let other else { return true }
        let hasColumns: Bool = columns.map { own in other.columns?.isSubset(of: own) == true } ?? true
        return hasColumns && (rows == nil || other.rows != nil && meaning == other.meaning)
    }

    /// A comparable form of the restriction: its conditions, and at least those facts of the session that they use.
    package var meaning: [String] {
        let groups: [[RowCondition]] = [rows?.any ?? [], rows?.all ?? []]
        let texts: [String] = groups.map { "\($0.map(\.textWithSettings).sorted())" }
        let words: String = texts.joined().lowercased()
        let named: [String] = (settings ?? [:]).filter { words.contains($0.key) }.map { "\($0)=\($1)" }
        return texts + named.sorted() + (words.contains("user") || words.contains("role") ? [user, login] : [])
            + (words.contains("pg_has_role") ? roles.sorted() : [])
    }
}

extension Relation {
    /// Returns, for each column that another version of the relation has too, the column's name in that version.
    package func columnNames(in other: Relation) -> [String: String] {
        let ownFirstNames: [String: String] = schema?.lineage?.firstNames ?? firstColumnNames ?? [:]
        let otherFirstNames: [String: String] = other.schema?.lineage?.firstNames ?? other.firstColumnNames ?? [:]
        let successorsByFirstName = Dictionary(grouping: other.columns.map(\.name)) { otherFirstNames[$0] ?? $0 }
        var names: [String: String] = [:]
        for name in columns.map(\.name) {
            let successors: [String] = successorsByFirstName[ownFirstNames[name] ?? name] ?? []
            names[name] = successors.contains(name) ? name : successors.first
        }
        return names
    }
}
