package import Actors
internal import Dataflow
internal import Reading

// Assembles the registry of all built-in connectors and formats, plus the connectors of plug-ins. Statements find a
// connector or format by name in this registry.

/// An item of a plug-in that is a connector, or a part of one.
package protocol ConnectorMaker: Sendable {
    /// Returns the connector, or nil if another item of the plug-in makes it.
    func connector(secrets: Secrets) -> (any ConnectorKind)?
}

extension ConnectorRegistry {
    /// Makes the registry of all connectors and formats. A new connector or format needs a line here.
    ///
    /// - Parameter folders: where sources may read, sinks may write, and secrets may be.
    package static func standard(
        folders: FileFolders = .all, poster: any Poster = HTTPPoster(targets: .standard),
        targets: PostTargets = .standard
    ) -> ConnectorRegistry {
        let secrets = Secrets(folders: folders)
        let outbound = OutboundAccess(secrets: secrets, targets: targets)
        let added: [any ConnectorKind] = PluginRegistry.all.compactMap {
            ($0.body as? any ConnectorMaker)?.connector(secrets: secrets)
        }
        return ConnectorRegistry(
            [
                HTTPConnector(poster: poster, secrets: secrets),
                FileConnector(folders: folders),
                GeneratorConnector(),
                KafkaConnector(outbound: outbound),
                AMQPConnector(outbound: outbound),
                MQTTConnector(outbound: outbound),
                NATSConnector(outbound: outbound),
                RedisConnector(outbound: outbound),
                APIConnector(outbound: outbound),
                DatabaseConnector(PostgresSession.self, outbound: outbound),
                DatabaseConnector(MySQLSession.self, outbound: outbound),
                StoreConnector<ClickHouseTable>(outbound: outbound),
                StoreConnector<OpenSearchIndex>(outbound: outbound),
                BucketConnector(outbound: outbound),
                IcebergConnector(outbound: outbound, folders: folders),
                BlackholeConnector(),
            ] + added,
            formats: [
                JSONRecordFormat(),
                CSVRecordFormat(),
                RawRecordFormat(),
                DebeziumRecordFormat(),
                AvroFormat(outbound: outbound),
                ProtobufFormat(outbound: outbound),
                ParquetFormat(),
                JSONSchemaFormat(outbound: outbound),
                DebeziumAvroFormat(outbound: outbound),
                AlertmanagerFormat(),
            ])
    }

    /// The registry for checking statements and reading control records. A node needs a registry of its own for its
    /// open topics. Plug-ins must be loaded before the first use.
    package static let shared = standard()
}
