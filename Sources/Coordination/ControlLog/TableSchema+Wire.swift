internal import Cluster
internal import Dataflow

extension WireVersions {
    /// What a node must speak for ``ReadingRules/exact``, and to read files as documents.
    static let exactRules: Int = 10
}

extension TableSchema {
    /// Whether a build before ``WireVersions/exactRules`` would make other records of the table's input.
    var needsExactRules: Bool {
        if connector == "file", options["mode"] == "document" { return true }
        if connector == "api", options["error_field"] != nil { return true }
        return rules >= ReadingRules.exact
            && (options["path"] != nil || ["avro", "protobuf"].contains(options["format"]))
    }
}

extension Coordinator {
    /// See ``Catalog/readingRules``.
    var readingRules: Int {
        control.state.member(below: WireVersions.exactRules) == nil ? ReadingRules.newest : ReadingRules.origins
    }
}
