internal import Actors
internal import Dataflow
internal import Log

// Tells, for each connector, how long the outside system keeps the records that a source has not read, such as a Kafka
// topic's retention or a replication slot's limit. From this a user learns how long a source can stand still before
// data is lost.

extension KafkaConnector: RetentionReportingConnector {
    func upstreamRetention(_ probe: Probe) async throws(ConnectorError) -> UpstreamRetention {
        let (topic, metadataClient): (String, KafkaConsumer)
        do {
            topic = probe.table?.kafkaTopic ?? ""
            metadataClient = try await KafkaConsumer(KafkaAccess(probe.options, outbound, of: probe.table).settings())
        } catch {
            throw ConnectorError("\(error)")
        }
        let result: Result<([String: String], Int), LogError>
        do throws(LogError) {
            let count: Int = try await metadataClient.partitionCount(of: topic) ?? 1
            result = .success((try await metadataClient.configurations(of: [topic])[topic] ?? [:], count))
        } catch { result = .failure(error) }
        await metadataClient.close()
        let (settings, partitions) = try result.mapError(ConnectorError.init(kafka:)).get()
        let subject: String = "the retention of the Kafka topic \"\(topic)\""
        guard let age: Int64 = settings["retention.ms"].flatMap({ Int64($0) }) else {
            return UpstreamRetention(subject, "The brokers do not tell the topic's settings to this user.")
        }
        let bytes: Int64 = settings["retention.bytes"].flatMap { Int64($0) } ?? -1
        if settings["cleanup.policy"] == "compact" {
            return UpstreamRetention(subject, "The topic keeps the newest record of each key.", isEndless: true)
        }
        guard age >= 0 || bytes >= 0 else {
            return UpstreamRetention(subject, "The topic keeps all records.", isEndless: true)
        }
        var upstreamRetention = UpstreamRetention(
            subject, "From then on, Kafka may delete records that were not read. They are lost.")
        upstreamRetention.microseconds = age < 0 ? nil : Int64(clamping: Int128(age) * 1_000)
        upstreamRetention.bytes = bytes < 0 ? nil : Int64(clamping: Int128(bytes) * Int128(partitions))
        return upstreamRetention
    }
}

extension DatabaseConnector: RetentionReportingConnector {
    /// How long the server's log is watched to measure its growth.
    private static let watchTime: Duration = .seconds(2)

    func upstreamRetention(_ probe: Probe) async throws(ConnectorError) -> UpstreamRetention {
        guard probe.options.text("cursor") == nil else {
            return UpstreamRetention(
                "the database's table", "Its rows are read later. Only their newest values are seen.", isEndless: true)
        }
        let access: DatabaseAccess
        do throws(OptionError) { access = try DatabaseAccess(kind, probe.options, outbound) } catch {
            throw ConnectorError(error.description)
        }
        let session: any DatabaseSession = try await access.connect()
        func number(_ query: String) throws(ConnectorError) -> Double? {
            try session.query(query).first?.last.flatMap { $0 }.flatMap { Double($0) }
        }
        let loss: String = "The changes are lost then, and the tables must be copied again with ALTER SOURCE … RESET."
        guard session is PostgresSession else {
            let days: Double? = try number("SHOW VARIABLES LIKE 'expire_logs_days'")
            let seconds: Double? =
                try number("SHOW VARIABLES LIKE 'binlog_expire_logs_seconds'") ?? days.map { $0 * 86_400 }
            guard seconds != 0 else {
                return UpstreamRetention(
                    "the server's binary log", "The server keeps it until somebody purges it.", isEndless: true)
            }
            var upstreamRetention = UpstreamRetention(
                "the server's binary log", "The server may purge it. \(loss)")
            upstreamRetention.microseconds = seconds.map { Int64(min($0, 1e12) * 1e6) }
            return upstreamRetention
        }
        let end: String = "SELECT \(PostgresStream.endOfLog) - '0/0'"
        let (before, began): (Double?, ContinuousClock.Instant) = (try number(end), .now)
        try await ConnectorError.sleep(for: Self.watchTime)
        let grown: Double? = try number(end).flatMap { after in before.map { after - $0 } }
        let limit: Double = try number("SELECT setting FROM pg_settings WHERE name = 'max_slot_wal_keep_size'") ?? -1
        var upstreamRetention = UpstreamRetention(
            "the replication slot",
            limit < 0
                ? "The server has no max_slot_wal_keep_size. It keeps its write-ahead log until its disk is full, and then stops."
                : "At max_slot_wal_keep_size, the server gives the slot up with its next checkpoint. \(loss)")
        upstreamRetention.bytes = limit < 0 ? nil : Int64(limit) << 20
        upstreamRetention.bytesPerSecond = grown.map { $0 / ((.now - began) / .seconds(1)) }
        return upstreamRetention
    }
}

extension NATSConnector: RetentionReportingConnector {
    func upstreamRetention(_ probe: Probe) async throws(ConnectorError) -> UpstreamRetention {
        let (access, name): (BrokerAccess, String) = (try reached(probe), probe.options.text("stream") ?? "")
        let info: [UInt8] =
            try await access.connect { (access) throws(ConnectorError) in
                try NATSLink(access).ask("STREAM.INFO.\(name)", absent: [NATSLink.noStream])
            } ?? []
        func limit(_ key: String) -> Int64? {
            FieldPath.integer("config.\(key)", in: info).flatMap { $0 > 0 ? $0 : nil }
        }
        let subject: String = "the NATS stream \"\(name)\""
        guard !info.isEmpty else { return UpstreamRetention(subject, "The server does not have it.") }
        var upstreamRetention = UpstreamRetention(
            subject,
            FieldPath.text("config.discard", in: info) == "new"
                ? "Then the stream refuses new messages, or drops those that are too old."
                : "Then the stream drops messages that were not read. They are lost.")
        upstreamRetention.microseconds = limit("max_age").map { $0 / 1_000 }
        upstreamRetention.records = limit("max_msgs")
        upstreamRetention.bytes = limit("max_bytes")
        guard upstreamRetention.microseconds ?? upstreamRetention.records ?? upstreamRetention.bytes == nil else {
            return upstreamRetention
        }
        return UpstreamRetention(subject, "It has no limits, so it keeps messages until the server's storage is full.")
    }

    private func reached(_ probe: Probe) throws(ConnectorError) -> BrokerAccess {
        do throws(OptionError) { return try access(probe.options) } catch { throw ConnectorError("\(error)") }
    }
}

extension MQTTConnector: RetentionReportingConnector {
    func upstreamRetention(_ probe: Probe) -> UpstreamRetention {
        var upstreamRetention = UpstreamRetention(
            "the MQTT session",
            "The broker forgets the session and its messages. It drops messages earlier if its queue is full, and does not tell how long that is."
        )
        upstreamRetention.microseconds = probe.options.text("session_expiry").flatMap(OptionType.microseconds)
        return upstreamRetention
    }
}

extension AMQPConnector: RetentionReportingConnector {
    func upstreamRetention(_ probe: Probe) -> UpstreamRetention {
        UpstreamRetention(
            "the queue \"\(probe.options.text("queue") ?? "")\"",
            "AMQP does not tell a queue's limits. Look at its max-length and message-ttl on the broker.")
    }
}

extension RedisConnector: RetentionReportingConnector {
    func upstreamRetention(_ probe: Probe) -> UpstreamRetention {
        UpstreamRetention(
            "the Redis stream", "Its senders decide when it is trimmed. Entries that they trim first are lost.")
    }
}

extension FileConnector: RetentionReportingConnector {
    func upstreamRetention(_ probe: Probe) -> UpstreamRetention {
        UpstreamRetention("the files", "They are read later, unless somebody deletes them first.", isEndless: true)
    }
}

extension BucketConnector: RetentionReportingConnector {
    func upstreamRetention(_ probe: Probe) -> UpstreamRetention {
        UpstreamRetention(
            "the bucket", "Its objects are read later, unless somebody deletes them first.", isEndless: true)
    }
}

extension GeneratorConnector: RetentionReportingConnector {
    func upstreamRetention(_ probe: Probe) -> UpstreamRetention {
        UpstreamRetention("the generator", "It makes its records later.", isEndless: true)
    }
}

extension HTTPConnector: RetentionReportingConnector {
    func upstreamRetention(_ probe: Probe) -> UpstreamRetention {
        UpstreamRetention(
            "the senders", "They must keep their records and push them later. What they cannot keep is lost.")
    }
}
