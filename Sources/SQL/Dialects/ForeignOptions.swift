internal import Dataflow

/// When a CREATE statement that was written for another product (such as Flink SQL) fails, the error's hint shows how
/// to write it for Dataprism. This type translates the connector's options for that hint, on behalf of
/// ``ForeignDefinition``: `properties.bootstrap.servers` becomes `brokers`, for example. Options without a translation
/// are listed in a note. The hint never repeats a password.
struct ForeignOptions {
    /// Dataprism's name of the connector. nil if the statement names none, or one that Dataprism lacks.
    private(set) var connector: String?
    private(set) var isSink: Bool
    var values: [String: String] = [:]
    private(set) var notes: [String] = []
    private var rest: [String: String]

    /// Marks a value as the name of a stored secret.
    static let secretPrefix: String = "\u{1}"

    private static let connectors: [String: String] = [
        "kafka": "kafka", "upsert-kafka": "kafka", "postgres": "postgres", "postgres-cdc": "postgres",
        "postgresql": "postgres",
        "mysql": "mysql", "mysql-cdc": "mysql", "mariadb": "mysql", "filesystem": "file", "blackhole": "blackhole",
        "print": "blackhole", "elasticsearch": "elasticsearch", "elasticsearch-7": "elasticsearch",
        "clickhouse": "clickhouse", "mqtt": "mqtt", "iceberg": "iceberg",
    ]
    /// For each connector, Dataprism's options with the names that other products give them.
    private static let names: [String: [String: [String]]] = [
        "kafka": [
            "brokers": ["properties.bootstrap.servers", "properties.bootstrap.server", "broker"],
            "security_protocol": ["properties.security.protocol", "security.protocol"],
            "sasl_mechanism": ["properties.sasl.mechanism", "sasl.mechanisms"],
            "sasl_username": ["properties.sasl.username", "sasl.username"],
            "sasl_password": ["properties.sasl.password", "sasl.password"],
            "schema_registry": [
                "schema.registry", "avro-confluent.url", "value.avro-confluent.url", "debezium-avro-confluent.url",
            ],
        ],
        "mqtt": ["user": ["username"], "password": ["password"]],
        "iceberg": [
            "catalog": ["catalog.uri", "uri"], "warehouse": ["warehouse.path", "warehouse"],
            "table": ["table.name", "catalog-table"], "endpoint": ["s3.endpoint"], "region": ["s3.region"],
            "access_key_id": ["s3.access.key", "s3.access-key-id"],
            "secret_access_key": ["s3.secret.key", "s3.secret-access-key"],
        ],
        "postgres": database, "mysql": database, "file": ["path": ["path"]],
        "elasticsearch": [
            "url": ["hosts", "url"], "index": ["index"], "user": ["username"], "password": ["password"],
        ],
        "clickhouse": Dictionary(
            uniqueKeysWithValues: ["url", "user", "password", "database", "table"].map { ($0, ["clickhouse." + $0]) }),
    ]
    private static let database: [String: [String]] = [
        "host": ["hostname", "host"], "port": ["port"], "user": ["username", "user"], "password": ["password"],
        "database": ["database.name", "database-name", "database"], "table": ["table.name", "table-name", "table"],
    ]
    private static let formats: [String: String] = [
        "json": "json", "csv": "csv", "delimited": "csv", "avro": "avro", "avro-confluent": "avro",
        "protobuf": "protobuf",
        "parquet": "parquet", "json_sr": "json_schema", "debezium-json": "debezium",
        "debezium-avro-confluent": "debezium_avro",
        "raw": "raw", "bytes": "raw", "text": "raw",
    ]

    /// Where a node finds the secret of this name.
    static func secret(_ name: String) -> String {
        "env:DATAPRISM_SECRET_" + String(name.uppercased().map { $0.isLetter || $0.isNumber ? $0 : "_" })
    }

    var isDatabase: Bool { connector == "postgres" || connector == "mysql" }

    /// The columns to declare for a source that names none.
    var rawColumns: [String] { values["format"] == "raw" ? ["data bytea"] : [] }

    /// Empty if there are no options.
    var clause: String {
        let first: [(key: String, value: String)] =
            values["connection"] == nil ? connector.map { [("connector", $0)] } ?? [] : []
        let all: [String] = (first + values.sorted { $0.key < $1.key }).map {
            "\($0.key) = \(SQLText.literal($0.value))"
        }
        return all.isEmpty ? "" : " WITH (\(all.joined(separator: ", ")))"
    }

    init(_ given: [String: String], isSink: Bool, owner: String) {
        rest = given
        self.isSink = isSink
        let isKsql: Bool = given["kafka_topic"] != nil && given["connector"] == nil
        var written: String? = take("connector", "type")?.lowercased() ?? (isKsql ? "kafka" : nil)
        if written == "jdbc" { written = readAddress() }
        connector = written.flatMap { Self.connectors[$0] }
        self.isSink = self.isSink || ["blackhole", "elasticsearch"].contains(connector)
        values["connection"] = take("connection")
        guard let connector else {
            values["table"] = written == nil ? take("table") : nil
            if let written { notes.append(Self.lack(of: written)) }
            return
        }
        for (own, others) in Self.names[connector] ?? [:] {
            guard let value: String = others.compactMap({ rest.removeValue(forKey: $0) }).first else { continue }
            let stored: String? = value.hasPrefix(Self.secretPrefix) ? String(value.dropFirst()) : nil
            let isSecret: Bool = own.hasSuffix("password") || own.hasPrefix("secret")
            values[own] =
                isSecret ? Self.secret(stored ?? owner) : stored.map { "the value of \($0)" } ?? value
        }
        if let schema: String = take("schema.name", "schema-name"), let table: String = values["table"] {
            values["table"] = "\(schema).\(table)"
        }
        if connector == "kafka" { readKafka(isKsql: isKsql) }
        if connector == "mqtt" { readMQTT() }
        if connector == "iceberg" { readIceberg() }
        if ["kafka", "file", "mqtt"].contains(connector) { readFormat() }
        _ = take("envelope", "format")
        guard !rest.isEmpty else { return }
        notes.append(
            "This leaves out: \(rest.keys.sorted().joined(separator: ", ")). docs/connectors.md lists all options.")
    }

    private static func lack(of connector: String) -> String {
        switch connector {
        case "faker", "datagen", "load": "No connector makes up such rows. The table takes pushes and INSERT."
        case "confluent":
            "A schema registry needs no connection of its own: give the one to Kafka the option schema_registry = 'its URL'."
        default:
            "The options of \"\(connector)\" are not translated. docs/connectors.md lists our connectors, with theirs."
        }
    }

    /// Removes all these options, and returns the value of the first one that was given.
    private mutating func take(_ keys: String...) -> String? { keys.compactMap { rest.removeValue(forKey: $0) }.first }

    /// `jdbc:postgresql://host:5432/shop?user=ada`. Returns the kind of database.
    private mutating func readAddress() -> String {
        let parts: [Substring] = (take("jdbc.url", "url") ?? "").split(separator: "?", maxSplits: 1)
        let path: [Substring] = parts.first?.split(separator: "/") ?? []
        guard path.count == 3, let kind: Substring = path[0].split(separator: ":").last else { return "jdbc" }
        rest.merge(Self.server(path[1])) { $1 }
        rest["database"] = String(path[2])
        for pair in parts.dropFirst().flatMap({ $0.split(separator: "&") }).map({
            $0.split(separator: "=", maxSplits: 1)
        })
        where pair.count == 2 {
            rest[String(pair[0])] = String(pair[1])
        }
        isSink = true
        return String(kind)
    }

    private mutating func readKafka(isKsql: Bool) {
        values[isSink ? "topic" : "kafka_topic"] = take("topic", "kafka_topic")
        values["security_protocol"] =
            values["security_protocol"]?.lowercased() ?? values["sasl_mechanism"].map { _ in "sasl_ssl" }
        if isKsql { values["brokers"] = "its brokers" }
        guard !isSink else {
            values["key_columns"] = take("primary_key")
            return
        }
        values["group_id"] = take("properties.group.id")
        values["event_time"] = take("timestamp")?.lowercased()
        if values["event_time"] != nil { values["lateness"] = "1 minute" }
        guard let mode: String = rest["scan.startup.mode"]?.lowercased(),
            let start: String = ["earliest", "latest"].first(where: mode.hasPrefix)
        else { return }
        _ = take("scan.startup.mode")
        values["start"] = start
    }

    /// Reads the options of an MQTT connector, whose address looks like `ssl://host:8883`.
    private mutating func readMQTT() {
        values[isSink ? "topic" : "topics"] = take("topic")
        guard case let parts = (take("url") ?? "").split(separator: "/"), parts.count > 1 else { return }
        values.merge(Self.server(parts[1])) { $1 }
        if ["ssl:", "mqtts:"].contains(parts[0]) { values["tls"] = "true" }
    }

    /// Returns the options `host` and `port` for the `user@host:port` part of a URL.
    private static func server(_ authority: Substring) -> [(String, String)] {
        zip(["host", "port"], authority.split(separator: "@").last?.split(separator: ":") ?? []).map {
            ($0, String($1))
        }
    }

    /// Without a REST catalog, a table is named by its folder.
    private mutating func readIceberg() {
        guard let table: String = values["table"] else { return }
        let names: [String] = [take("database.name", "catalog-database"), table].compactMap(\.self)
        values["table"] = names.joined(separator: ".")
        guard values["catalog"]?.hasPrefix("http") != true, let root: String = values.removeValue(forKey: "warehouse")
        else { return }
        (values["table"], values["catalog"]) = (nil, nil)
        let folder: String = ([root.replacing("s3a://", with: "s3://")] + names).joined(separator: "/")
        values[folder.hasPrefix("s3://") ? "path" : "folder"] = folder.replacing("file://", with: "")
    }

    private mutating func readFormat() {
        guard let written: String = take("value.format", "value_format", "format")?.lowercased() else { return }
        guard var format: String = Self.formats[written] else {
            return notes.append("There is no format \"\(written)\".")
        }
        if rest["envelope"] == "debezium" { format = format == "avro" ? "debezium_avro" : "debezium" }
        values["format"] = format == "json" ? nil : format
        let isRegistered: Bool = ["avro", "protobuf", "json_schema", "debezium_avro"].contains(format)
        guard take("registry") != nil || isRegistered, values["schema_registry"] == nil else { return }
        if let connection: String = values["connection"] {
            notes.append("Give connection \(connection) the option schema_registry.")
        } else {
            values["schema_registry"] = "http://its-registry"
        }
    }
}
