package import Dataflow

/// The words for a relation after `ALTER`.
package enum AlteredKind {
    package static let all: [String] = [
        "TABLE", "SOURCE", "VIEW", "MATERIALIZED VIEW", "SINK", "EXPECTATION", "ALERT", "SEQUENCE", "TYPE",
    ]

    package static func fits(_ kind: String, _ relation: Relation) -> Bool {
        let own: String = relation.kind.statementName
        return own == kind || kind == "TABLE" && !["SINK", "TYPE", "FUNCTION"].contains(own)
            || kind == "SOURCE" && own == "TABLE"
    }
}
