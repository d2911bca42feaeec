internal import Dataflow

/// Newer versions of Dataprism have safer defaults for sinks, but an upgrade must not change what an existing sink
/// writes. So ``CreateSink`` calls this type to write these defaults into the stored options of each new sink. A sink
/// that lacks them keeps its old behaviour, also when a deployed change of the pipeline's SQL (a *release*) replaces it
/// with a new version.
///
/// The defaults guard CSV values for spreadsheets, escape the values in Redis and MQTT keys, refuse to take over a
/// target that already has rows, and verify a database's certificate. The check against plain-text passwords runs here
/// too.
enum SinkDefaults {
    /// The connectors whose sinks have ``ConnectorOption/takeOver``.
    private static let overwriting: Set<String> = [
        "postgres", "mysql", "clickhouse", "opensearch", "redis", "kafka", "mqtt",
    ]
    /// The options that say where a sink writes its rows.
    private static let places: [String] = [
        "connection", "brokers", "host", "port", "database", "table", "index", "topic", "prefix", "key",
    ]
    /// If one of these options gets another value, a release makes a new sink, which writes all rows again.
    private static let forms: [String] = ["format", "delivery", "key_columns", "key_format", "value_columns"]

    /// Returns the options with the defaults added.
    ///
    /// - Parameter options: those that the statement gives.
    static func completing(_ options: [String: String], connector: String, _ catalog: Catalog) throws(Failure)
        -> [String: String]
    {
        var former: OperatorKind.Sink?
        // A release drops the former version before it binds the new one.
        let before: CatalogState = catalog.beforeRelease ?? catalog.state
        if let replaced: Relation = catalog.replaced.flatMap({ before[$0] }),
            case .sink(let sink)? = before.node(replaced.node)?.kind, sink.connector == connector
        {
            former = sink
        }
        try PlainPasswords.check(options, connector: connector, after: former?.options, catalog)
        var options: [String: String] = options
        let wasUnguarded: Bool = former?.options["format"] == "csv" && former?.options["spreadsheet"] == nil
        if options["format"] == "csv", options["spreadsheet"] == nil, !wasUnguarded { options["spreadsheet"] = "true" }
        // The target of a sink without this option may have keys in which values were not escaped.
        let isEscaped: Bool = former.map { $0.options["escaped"] != nil } ?? !catalog.mayLackStoredTables
        if connector == "redis" || connector == "mqtt", isEscaped {
            options["escaped"] = "true"
        }
        if overwriting.contains(connector), options[ConnectorOption.takeOver.name] == nil,
            !hasOwnRows(catalog.withoutConnection(options), after: former?.options)
        {
            options[ConnectorOption.takeOver.name] = "false"
        }
        return CertificateDefault.completing(options, connector: connector, after: former?.options)
    }

    /// Whether the target may have rows of the sink's former version, although the log has no batch of this one.
    private static func hasOwnRows(_ options: [String: String], after former: [String: String]?) -> Bool {
        guard let former, places.allSatisfy({ former[$0] == options[$0] }) else { return false }
        return former[ConnectorOption.takeOver.name] != "false" || forms.contains { former[$0] != options[$0] }
    }
}
