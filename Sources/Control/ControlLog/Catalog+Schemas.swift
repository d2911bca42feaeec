package import Dataflow

// A statement such as `DROP SCHEMA` must fail while a table is still in the schema, and a connection (a named set of
// options for an external system) must stay while a relation uses it. `ControlState` runs these checks when it applies
// a change of the catalog. Each check returns why the change is refused, or nil if it is allowed.
//
// The file also recognises the changes that nodes with an old Dataprism version, from before schemas, cannot read.

extension CatalogState {
    func lack(ofSchema name: String) -> String? { namespaces[name] == nil ? "schema \"\(name)\" does not exist" : nil }

    package func obstacle(toDropping schema: String) -> String? {
        lack(ofSchema: schema) ?? relations(in: schema).first.map { "\"\($0.name)\" is in schema \"\(schema)\"" }
    }

    package func obstacle(toSetting name: String, _ connection: Connection?) -> String? {
        guard connection == nil else { return nil }
        return users(ofConnection: name).first.map { "\"\($0.name)\" uses connection \"\(name)\"" }
    }
}

extension [CatalogOperation] {
    /// Whether these operations need a build that knows schemas, connections, comments, constraints and indexes.
    package var needSchemas: Bool {
        contains { operation in
            switch operation {
            case .move, .setSchema, .dropSchema, .comment, .addConstraint, .dropConstraint, .index: true
            case .connection: true
            default: false
            }
        }
    }
}
