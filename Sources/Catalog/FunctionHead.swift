/// The signature, body and attributes of a function that a user has written in SQL.
///
/// The catalog keeps such a function as an inlined view whose name has the types of its parameters: `tax(numeric)`. So
/// the function has an owner, dependencies and versions like any view. Its columns are those of its result.
package struct FunctionHead: Hashable, Sendable, Codable {
    package struct Parameter: Hashable, Sendable, Codable {
        package var name: String?
        package var type: DataType
        /// The parameter's default as it was written, or nil if it has none.
        package var standard: String?

        package init(name: String?, type: DataType, standard: String?) {
            (self.name, self.type, self.standard) = (name, type, standard)
        }
    }

    /// The function's name. It stays the same while a version is inactive, and so does the schema.
    package var name: String
    package var schema: String
    package var parameters: [Parameter]
    package var returnsSet: Bool
    /// Whether its result has columns with names of their own.
    package var returnsRow: Bool = false
    package var isStrict: Bool = false
    /// The volatility as it was declared: `immutable`, `stable` or `volatile`. It has no effect.
    package var volatility: String = "volatile"
    /// The text of its body.
    package var source: String = ""
    /// The schemas in which the names in the function's statement were looked up.
    package var searchPath: [String] = [Namespace.standard]

    package init(name: String, schema: String, parameters: [Parameter], returnsSet: Bool) {
        (self.name, self.schema, self.parameters, self.returnsSet) = (name, schema, parameters, returnsSet)
    }

    /// The name of its relation within the schema.
    package var signature: String { Self.signature(name, parameters.map(\.type)) }

    package static func signature(_ name: String, _ types: [DataType]) -> String {
        "\(name)(\(types.map(\.name).joined(separator: ", ")))"
    }
}

extension CatalogState {
    /// The functions with this name in a schema.
    package func functions(named name: String, in schema: String) -> [Relation] {
        (signatures[name] ?? []).sorted().compactMap { self[named: Namespace.fullName($0, in: schema)] }
            .filter { $0.function != nil }
    }

    /// The functions that serve, in order of creation.
    package var functions: [Relation] { entries(with: .function) }

    /// Returns the relations that a relation reads, directly or through functions. Functions and types are left out.
    package func inputs(of relation: Relation) -> [RelationID] {
        guard !signatures.isEmpty else { return relation.dependencies.filter { self[$0]?.kind != .type } }
        var (open, seen): ([RelationID], Set<RelationID>) = (relation.dependencies, [])
        while let id: RelationID = open.popLast() {
            if seen.insert(id).inserted, let function: Relation = self[id], function.function != nil {
                open += function.dependencies
            }
        }
        return seen.filter { self[$0]?.isDefinition != true }.sorted()
    }
}
