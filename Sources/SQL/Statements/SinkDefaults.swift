internal import Dataflow

/// The defaults of sinks that earlier releases did not have. A new sink stores them among its options, so a sink that
/// lacks them goes on as it was created, also when a release gives it a new version.
enum SinkDefaults {
    /// - Parameter options: those that the statement gives.
    static func completing(_ options: [String: String], connector: String, _ catalog: Catalog) -> [String: String] {
        var former: OperatorKind.Sink?
        if let replaced: Relation = catalog.replaced.flatMap({ catalog[$0] }),
            case .sink(let sink)? = catalog.state.node(replaced.node)?.kind, sink.connector == connector
        {
            former = sink
        }
        var options: [String: String] = options
        let wasUnguarded: Bool = former?.options["format"] == "csv" && former?.options["spreadsheet"] == nil
        if options["format"] == "csv", options["spreadsheet"] == nil, !wasUnguarded { options["spreadsheet"] = "true" }
        // The target of a sink without this option may have keys in which values were not escaped.
        if connector == "redis" || connector == "mqtt", former == nil || former?.options["escaped"] != nil {
            options["escaped"] = "true"
        }
        return options
    }
}
