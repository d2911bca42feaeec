/// A constraint or a unique index that every write to a table must respect: a CHECK, a unique key or a foreign key. The
/// SQL compiler needs to know what a write could break, so this file collects a table's rules from its constraints, its
/// indexes and the foreign keys of other tables. A rule's kind says what it takes to check the rule.
///
/// The primary key and `NOT NULL` are not rules, because the table itself enforces them when it reads its records.
package struct TableRule: Hashable, Sendable {
    package enum Kind: Hashable, Sendable {
        /// A `CHECK`, which each row keeps or breaks by itself.
        case check
        /// A unique or a foreign key. Only a statement can check it, because that needs other rows.
        case key
        /// A foreign key that refers to the table's primary key. Only the deletion of a row can break it.
        case referenceToPrimaryKey
    }

    package let name: String
    package let kind: Kind
    /// The definition, which distinguishes the rule from a former one with the same name.
    private let definition: [String]

    fileprivate init(_ name: String, _ kind: Kind, definition: [String]) {
        self.name = name
        self.kind = kind
        self.definition = definition
    }
}

extension Constraint {
    /// Whether the constraint is enforced. Only a foreign key can be `NOT ENFORCED`.
    package var isChecked: Bool { kind != .foreignKey || isEnforced == true }
}

extension Relation {
    /// The rules that this table declares.
    package var ownRules: [TableRule] {
        guard constraints != nil || indexes != nil, schema != nil else { return [] }
        var rules: [TableRule] = (constraints ?? []).compactMap { constraint in
            if let check: String = constraint.check { return TableRule(constraint.name, .check, definition: [check]) }
            let coversKey: Bool = !key.isEmpty && Set(constraint.columns).isSuperset(of: key)
            guard constraint.kind == .foreignKey ? constraint.isChecked : !coversKey else { return nil }
            return TableRule(constraint.name, .key, definition: constraint.columns.map { columns[$0].name })
        }
        for index in indexes ?? [] where index.isUnique && !index.coversKey {
            rules.append(TableRule(index.name, .key, definition: [index.definition]))
        }
        return rules
    }
}

extension CatalogState {
    /// The table's own rules, and the foreign keys that refer to it.
    package func rules(of id: RelationID) -> Set<TableRule> {
        guard let table: Relation = self[id] else { return [] }
        var rules: Set<TableRule> = Set(table.ownRules)
        for child in relations(with: .refers(id)) where child.inactive == nil {
            for key in child.constraints ?? [] where key.target == id && key.isChecked {
                let kind: TableRule.Kind =
                    Set(table.key).isSuperset(of: key.targetColumns) ? .referenceToPrimaryKey : .key
                rules.insert(TableRule(key.name, kind, definition: key.targetColumns.map { table.columns[$0].name }))
            }
        }
        return rules
    }
}
