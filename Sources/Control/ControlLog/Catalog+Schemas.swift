package import Dataflow

/// Checks of changes to schemas and connections. Each returns why the change is refused, or nil if it is allowed.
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
