/// A PRIMARY KEY, UNIQUE, FOREIGN KEY or CHECK constraint of a table, as the catalog stores it. ``TableRule`` says
/// which writes must respect it. This file also stores the texts of `COMMENT ON`, which can name a constraint.
package struct Constraint: Hashable, Sendable, Codable {
    package enum Kind: String, Hashable, Sendable, Codable {
        case primaryKey = "PRIMARY KEY"
        case unique = "UNIQUE"
        case foreignKey = "FOREIGN KEY"
        case check = "CHECK"
    }

    package var name: String
    package var kind: Kind
    /// The indexes of the constrained columns in the table.
    package var columns: [Int]
    /// For a foreign key, the table and the columns that it refers to.
    package var target: RelationID?
    package var targetColumns: [Int] = []
    /// Such as `CASCADE` or `SET NULL`. nil for `NO ACTION`.
    package var onUpdate: String?
    package var onDelete: String?
    /// `DEFERRABLE`, or `DEFERRABLE INITIALLY DEFERRED`. nil if it is neither.
    package var deferral: String?
    /// The condition of a check, as it was written.
    package var check: String?
    package var comment: String?
    /// Whether statements check a foreign key. nil for `NOT ENFORCED`, which includes all foreign keys that earlier
    /// versions of Dataprism have created.
    package var isEnforced: Bool?
    /// Whether the constraint was added with `NOT VALID`, so that older rows may break it. nil for no.
    package var isNotValid: Bool?

    package init(name: String, kind: Kind, columns: [Int]) {
        (self.name, self.kind, self.columns) = (name, kind, columns)
    }
}

/// What `COMMENT ON` can name within a relation.
package enum RelationPart: Hashable, Sendable, Codable {
    case whole
    case column(String)
    case constraint(String)
}

extension Relation {
    /// The relation's ``constraints``, and a table's primary key even if that has no name of its own.
    package var allConstraints: [Constraint] {
        let stored: [Constraint] = constraints ?? []
        guard schema != nil, !key.isEmpty, !stored.contains(where: { $0.kind == .primaryKey }) else { return stored }
        return [Constraint(name: DerivedName.fitting("\(localName)_pkey"), kind: .primaryKey, columns: key)] + stored
    }

    package var primaryKeyName: String? { allConstraints.first { $0.kind == .primaryKey }?.name }

    mutating func set(comment text: String?, on part: RelationPart) {
        switch part {
        case .whole: comment = text
        case .column(let name):
            var all: [String: String] = columnComments ?? [:]
            all[name] = text
            columnComments = all.isEmpty ? nil : all
        case .constraint(let name):
            var all: [Constraint] = allConstraints
            for place in all.indices where all[place].name == name { all[place].comment = text }
            constraints = all
        }
    }

    mutating func removeConstraints(where isGone: (Constraint) -> Bool) {
        constraints?.removeAll(where: isGone)
        if constraints?.isEmpty == true { constraints = nil }
    }
}
