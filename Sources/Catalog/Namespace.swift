/// An SQL schema: a group of relations whose names are unique within the group.
package struct Namespace: Hashable, Sendable, Codable {
    /// The schema that exists from the beginning.
    package static let standard: String = "public"
    /// The schemas whose relations the node itself provides.
    package static let system: [String] = ["pg_catalog", "information_schema", "dataprism"]
    package static let countMax: Int = 1_000

    package var name: String
    /// The schema's number, which stays through a rename and is never used again. The first `public` has 0.
    package var number: Int
    /// The role that owns the schema. nil stands for `admin`.
    package var owner: String?
    package var comment: String?

    package init(name: String, number: Int, owner: String? = nil) {
        (self.name, self.number, self.owner) = (name, number, owner)
    }

    /// The id by which grants refer to the schema.
    package var id: String { "schema \(number)" }

    /// Returns a relation's name as one text: `orders` in the schema `public`, and `sales.orders` in the schema
    /// `sales`.
    package static func fullName(_ name: String, in schema: String) -> String {
        schema == standard ? name : "\(schema).\(name)"
    }
}

extension CatalogState {
    /// The relations of a schema, in order of creation.
    package func relations(in schema: String) -> [Relation] { ordered.filter { $0.schemaName == schema } }
}
