internal import Actors
internal import Dataflow
internal import Reading

/// The connector for Redis. Its sink (``RedisSink``) stores each row under a key, as a string or as a hash.
struct RedisConnector: ConnectorKind {
    let outbound: OutboundAccess

    let description: ConnectorDescription = ConnectorDescription(
        name: "redis",
        sink: .init(
            help: "Keeps each row under its key in [Redis](buses.md#redis). A batch is one transaction.",
            options: [
                ConnectorOption("prefix", .text, "What each key begins with."),
                ConnectorOption(
                    "key", .text,
                    "The rest of a key. `{name}` stands for a column's value. By default, the row's key, with colons between its columns."
                ),
                ConnectorOption(
                    "type", .oneOf(["string", "hash"]),
                    "A string in the format, or a hash with a field for each column.",
                    standard: "string"),
                ConnectorOption(
                    "value_column", .text, "The column whose text is the string, instead of the whole row."),
                ConnectorOption(
                    "expiry", .interval(orNone: false), "How long a key lasts after its row's last change."),
                ConnectorOption("marker", .text, "The key in which the sink notes its last batch."),
                ConnectorOption(
                    "batch_rows", .integer(1...10_000_000), "About how many changes one transaction may have.",
                    standard: "100000"
                ).inPlace,
                .interval("100 milliseconds"), .takeOver,
            ], check: BrokerAccess.check,
            checkColumns: { (options, columns, key) throws(OptionProblem) in
                _ = try RedisCommands(options, columns: columns, key: key, format: JSONRecordFormat())
            }),
        connection: BrokerAccess.options(port: 6379, tlsPort: 6379) + [
            ConnectorOption("database", .integer(0...1_000_000), "The number of the database.", standard: "0")
        ])

    func target(_ sink: SinkDefinition, _ context: SinkContext) throws(OptionError) -> any SinkTarget {
        let access = try BrokerAccess(context.options, outbound, port: 6379, tlsPort: 6379)
        do throws(OptionProblem) {
            return RedisSink(
                sink, try RedisCommands(sink.options, columns: sink.columns, key: sink.key, format: context.format),
                access)
        } catch {
            throw OptionError(table: sink.name, option: error.option ?? "key", error.advice)
        }
    }

    func probe(_ probe: Probe) async throws(ConnectorError) -> Findings {
        let access: BrokerAccess
        do throws(OptionError) {
            access = try BrokerAccess(probe.options, outbound, port: 6379, tlsPort: 6379)
        } catch {
            throw ConnectorError("\(error)")
        }
        let link: RedisLink = try await access.connect { (access) async throws(ConnectorError) in
            try await RedisLink(access)
        }
        var findings: Findings = Findings()
        let state: String
        do throws(ConnectorError) {
            state = try await link.ask(["INFO"]) ?? ""
        } catch {
            findings.notes = ["its settings cannot be read: \(error.message)"]
            return findings
        }
        if state.contains("cluster_enabled:1") {
            findings.missing.append("it is a Redis Cluster, whose transactions cannot span keys: use a single server")
        }
        if state.contains("role:slave") { findings.missing.append("it is a replica: name the primary") }
        if state.contains("aof_enabled:0") {
            findings.notes.append("appendonly is off, so a restart of Redis loses rows, and the sink then needs RESYNC")
        }
        if let note: String = Self.eviction(state, probe.options) { findings.notes.append(note) }
        return findings
    }

    /// A warning if a server with this `INFO` may evict the sink's keys.
    static func eviction(_ info: String, _ options: OptionValues) -> String? {
        func value(_ name: String) -> Substring {
            info.split(whereSeparator: \.isNewline).first { $0.hasPrefix(name + ":") }?.dropFirst(name.count + 1) ?? "0"
        }
        let policy: Substring = value("maxmemory_policy")
        guard value("maxmemory") != "0",
            policy.hasPrefix("allkeys") || policy.hasPrefix("volatile") && options.text("expiry") != nil
        else { return nil }
        return
            "rows may be missing, because Redis evicts keys when it is full: its maxmemory-policy is \(policy). Set it to noeviction"
    }
}
