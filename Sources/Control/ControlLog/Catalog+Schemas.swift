package import Dataflow

/// Why the fold refuses a change that concerns a schema. nil if it does not.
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
    /// Whether a build without schemas, comments, constraints and indexes could not read them.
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
