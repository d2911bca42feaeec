package import Actors
internal import Reading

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
                BucketConnector(reach: reach),
                BlackholeConnector(),
            ],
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
    package static let shared = standard()
}
