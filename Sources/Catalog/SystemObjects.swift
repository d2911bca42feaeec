/// The relations and functions that describe the node itself, such as those of `pg_catalog`. Their values are samples of
/// the moment. So a plan only names them, and the session fills them in each time that the plan runs.
package struct SystemObjects: Sendable {
    /// The system relations, by `schema.name`.
    package let relations: [String: SystemRelation]
    package let functions: [String: SystemSignature]

    package init(relations: [SystemRelation] = [], functions: [SystemSignature] = []) {
        self.relations = Dictionary(uniqueKeysWithValues: relations.map { ("\($0.schema).\($0.name)", $0) })
        self.functions = Dictionary(uniqueKeysWithValues: functions.map { ($0.name, $0) })
    }

    /// A name without a schema is looked up in `pg_catalog`.
    package func relation(_ name: String, in schema: String?) -> SystemRelation? {
        relations["\(schema ?? "pg_catalog").\(name)"]
    }
}

/// A relation whose rows are made when a query reads it.
package struct SystemRelation: Sendable {
    package let schema: String
    package let name: String
    package let columns: [ColumnSchema]
    /// Columns that identify a row, if any do.
    package let key: [Int]

    package init(schema: String, name: String, columns: [ColumnSchema], key: [Int] = []) {
        (self.schema, self.name, self.columns, self.key) = (schema, name, columns, key)
    }

    /// The id by which plans scan the relation. No other relation's name may have this prefix.
    package var id: RelationID { RelationID("_dataprism.\(schema).\(name)") }
}

/// A function whose value depends on the catalog or the session.
package struct SystemSignature: Sendable {
    /// The prefix of the keys of calls to system functions.
    package static let keyPrefix: String = "pg_catalog."

    package let name: String
    /// The parameters' types, of which nil takes any value. Whole numbers then arrive as `bigint`, and literals as
    /// text, so such a parameter fits a name or an OID.
    package let parameters: [DataType?]
    /// How many of the parameters a call must give.
    package let required: Int
    package let result: ColumnSchema

    package init(name: String, parameters: [DataType?], required: Int, result: ColumnSchema) {
        (self.name, self.parameters, self.required, self.result) = (name, parameters, required, result)
    }
}

extension Expression {
    package static func system(_ name: String, _ operands: [Expression], type: DataType) -> Expression {
        let types: String = operands.map(\.type.name).joined(separator: ",")
        return .call("\(SystemSignature.keyPrefix)\(name)(\(types))", operands, type: type)
    }

    /// Whether the expression calls a function of ``SystemObjects``. Only the session's own node can compute it.
    package var callsSystem: Bool {
        if case .call(let key, _, _) = self, key.hasPrefix(SystemSignature.keyPrefix) { return true }
        return children.contains(where: \.callsSystem)
    }
}
