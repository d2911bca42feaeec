// Walks all options of all connectors and formats, and asks what each makes a node use.
// Catches: a new option that names a file, a secret or a server, and needs no right because its type is `.text`.
import Actors
import Connectors
import Dataflow
import Testing

@Suite struct OutsideUseTests {
    /// The options whose text names nothing that the node would open. If a new one does, give it another type instead.
    private static let plain: Set<Substring> = Set(
        """
        access_key_id client_id client_rack connection connector cursor cursor_field cursor_parameter cursor_start database
        declined_columns delivery_field delivery_header domain error_field event_time exchange id_field id_header key
        group_id key_columns value_columns marker message more_field
        newest_by next_field null oauth_client_id oauth_scope overlap page_parameter parameter_column parameters partition_column
        prefix publication queue records routing_key sasl_username schedule schema_registry_user schema_subject
        signature_header start stream subject table topic topics transaction_memory user value_column vhost
        family history_connection index max_slot_size skip_tables slot scope warehouse
        kafka_topic partition_by sasl_oauthbearer_extensions sasl_oauthbearer_scope signing_name
        """.split(whereSeparator: \.isWhitespace))

    private let connectors: [ConnectorDescription] = ConnectorRegistry.standard().descriptions

    private func options(of connector: ConnectorDescription) -> [ConnectorOption] {
        (connector.source?.allOptions ?? []) + (connector.sink?.options ?? []) + connector.connection
    }

    @Test func eachOptionSaysWhatItNames() {
        for connector in connectors {
            for option in options(of: connector) {
                let found: [ExternalUse] = connector.uses([option.key ?? "": "file:/a"])
                let name: Comment = "\(connector.name): \(option.name)"
                switch option.type {
                case .secret: #expect(found.contains(.secret("file:/a")), name)
                case .textOrFile: #expect(found.contains(.files), name)
                case .path: #expect(found.contains(.files), name)
                case .address: #expect(found.contains(.address), name)
                // With a connection, it only follows `base_url`.
                case .text where connector.name == "api" && option.name == "url": #expect(found == [.address])
                case .text: #expect(Self.plain.contains(option.name[...]) || option.name.hasSuffix("_column"), name)
                default: #expect(option.type.refusal(of: "file:/a") != nil, name)
                }
            }
        }
    }

    @Test func onlyTheseConnectorsNeedNoAddress() {
        #expect(connectors.filter { $0.uses([:]).isEmpty }.map(\.name) == ["http", "file", "generator", "blackhole"])
    }

    @Test func aConnectionCoversOnlyItsOwnOptions() throws {
        let redis: ConnectorDescription = try #require(connectors.first { $0.name == "redis" })
        let given: [String: String] = ["connection": "c", "host": "a", "password": "file:/a"]
        #expect(redis.uses(given) == [.connection("c")])
        let kafka: ConnectorDescription = try #require(connectors.first { $0.name == "kafka" })
        #expect(kafka.uses(["connection": "c", "schema": "file:/a"]).contains(.files))
        let history: [String: String] = ["connection": "c", "history_connection": "lake", "history_path": "s3://a/b"]
        #expect(Set(kafka.uses(history)) == [.connection("c"), .connection("lake")])
    }
}
