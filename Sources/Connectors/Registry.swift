package import Actors
internal import Dataflow
internal import Reading

/// An item of a plug-in that is a connector, or a part of one.
package protocol ConnectorMaker: Sendable {
    /// nil if another item makes it.
    func connector(secrets: Secrets) -> (any ConnectorKind)?
}

extension ConnectorRegistry {
    /// All connectors and formats. A new one needs a line here.
    ///
    /// - Parameter folders: where sources may read, sinks may write, and secrets may be.
    package static func standard(
        folders: FileFolders = .all, poster: any Poster = HTTPPoster(targets: .standard),
        targets: PostTargets = .standard
    ) -> ConnectorRegistry {
        let secrets = Secrets(folders: folders)
        let reach: Reach = Reach(secrets: secrets, targets: targets)
        let added: [any ConnectorKind] = PluginRegistry.all.compactMap {
            ($0.body as? any ConnectorMaker)?.connector(secrets: secrets)
        }
        return ConnectorRegistry(
            [
                HTTPConnector(poster: poster, secrets: secrets),
                FileConnector(folders: folders),
                GeneratorConnector(),
                KafkaConnector(reach: reach),
                AMQPConnector(reach: reach),
                MQTTConnector(reach: reach),
                NATSConnector(reach: reach),
                RedisConnector(reach: reach),
                APIConnector(reach: reach),
                DatabaseConnector(PostgresSession.self, reach: reach),
                DatabaseConnector(MySQLSession.self, reach: reach),
                StoreConnector<ClickHouseTable>(reach: reach),
                StoreConnector<OpenSearchIndex>(reach: reach),
                BucketConnector(reach: reach),
                IcebergConnector(reach: reach, folders: folders),
                BlackholeConnector(),
            ] + added,
            formats: [
                JSONRecordFormat(),
                CSVRecordFormat(),
                RawRecordFormat(),
                DebeziumRecordFormat(),
                AvroFormat(reach: reach),
                ProtobufFormat(reach: reach),
                ParquetFormat(),
                JSONSchemaFormat(reach: reach),
                DebeziumAvroFormat(reach: reach),
                AlertmanagerFormat(),
            ])
    }

    /// For checking statements and reading control records. A node needs one of its own, for its open topics.
    /// Plug-ins must be loaded before its first use.
    package static let shared = standard()
}
