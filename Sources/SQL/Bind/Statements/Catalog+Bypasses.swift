package import Dataflow

// Dataprism checks a table's constraints only when rows are written by SQL statements or by HTTP requests (*pushes*).
// Rows can also arrive unchecked: from a connector, such as a Kafka source, or through a second table that shares the
// same *topic*, the table's part of the log of records. With such a *bypass*, a constraint would promise what nothing
// checks. This file refuses new constraints and new tables that would create that situation, and lists the unenforced
// constraints that older software accepted. It also compiles a CHECK for callers outside the compiler.

extension Catalog {
    /// Refuses a constraint that needs the rows of `table`, if these come from a connector or through another table.
    ///
    /// - Parameter remedy: what the user can declare instead.
    func refuseBypass(
        ofConstraint name: String, on table: Relation, at location: Int,
        remedy: String =
            "Leave the constraint out, and use CREATE EXPECTATION to report or exclude the rows that break it."
    ) throws(Failure) {
        guard !mayLackStoredTables, let reason: String = bypass(of: table) else { return }
        throw Failure(
            .featureNotSupported, "constraint \"\(name)\" cannot be enforced, because \(reason)", at: location,
            hint: remedy)
    }

    /// Says how rows can reach the table without any check of its constraints. nil if they cannot.
    func bypass(of table: Relation) -> String? {
        guard let schema: TableSchema = table.schema, !table.isTemporary else { return nil }
        // In the first software versions, a table that gets pushes could have no connector, or the connector `log`.
        if !["http", "log", ""].contains(schema.connector) {
            return "the rows of \"\(table.name)\" come from connector \"\(schema.connector)\""
        }
        let isShared: Bool = entries(with: .topic(schema.topic)).contains { $0.id != table.id && $0.id != replaced }
        return isShared ? "\"\(table.name)\" shares topic \"\(schema.topic)\" with another table" : nil
    }

    /// The constraints and unique indexes that Dataprism up to 0.6.0 accepted although rows can bypass them. The result
    /// maps each name to the reason why it is not enforced.
    package func unenforcedRules(of relation: Relation) -> [String: String] {
        guard relation.inactive == nil else { return [:] }
        var reasons: [String: String] = [:]
        for index in relation.indexes ?? [] where relation.schema == nil && index.isUnique && !index.coversKey {
            reasons[DerivedName.fitting(index.name)] = "the query of \"\(relation.name)\" may give equal values"
        }
        for rule in relation.ownRules {
            let parent: Relation? = relation.constraints?.first { $0.name == rule.name }?.target.flatMap { self[$0] }
            reasons[DerivedName.fitting(rule.name)] = bypass(of: relation) ?? parent.flatMap(bypass)
        }
        return reasons
    }

    /// Refuses a new table on the topic of a table that has constraints. Writes to the new table would bypass them.
    func refuseSharing(topicOf other: Relation, at location: Int) throws(Failure) {
        guard other.inactive == nil, !mayLackStoredTables, let rule: String = rules(of: other.id).map(\.name).min(),
            let topic: String = other.schema?.topic, replaced.flatMap({ self[$0] })?.schema?.topic != topic
        else { return }
        throw Failure(
            .featureNotSupported,
            "a second table on topic \"\(topic)\" could bypass constraint \"\(rule)\" of table \"\(other.name)\"",
            at: location, hint: "Create a view of that table instead, or drop the constraint.")
    }
}

extension Relation {
    /// The condition of a `CHECK` for a caller that is not on one of the compiler's threads.
    package func standardCondition(ofCheck text: String) -> Expression? {
        do throws(Failure) {
            return try DeepStack.run { () throws(Failure) in condition(ofCheck: text) }
        } catch { return nil }
    }
}
