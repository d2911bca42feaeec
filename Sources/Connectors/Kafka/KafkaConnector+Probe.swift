internal import Actors
internal import Dataflow
internal import Log

// A user should learn of wrong Kafka options before a pipeline runs with them. So a *probe* tries the options of a
// connection, source or sink against the brokers. It reports a missing topic or an unusable `start` option, and samples
// some records, from which a source's columns can be inferred or checked.

extension KafkaConnector {
    /// How long a probe waits for records.
    private static let timeout: Duration = .seconds(5)

    func probe(_ probe: Probe) async throws(ConnectorError) -> Findings {
        let metadataClient: KafkaConsumer
        do {
            metadataClient = try await KafkaConsumer(KafkaAccess(probe.options, outbound, of: probe.table).settings())
        } catch {
            throw ConnectorError("\(error)")
        }
        let result: Result<Findings, LogError>
        do throws(LogError) { result = .success(try await look(probe, metadataClient)) } catch {
            result = .failure(error)
        }
        await metadataClient.close()
        return try result.mapError(ConnectorError.init(kafka:)).get()
    }

    private func look(_ probe: Probe, _ consumer: KafkaConsumer) async throws(LogError) -> Findings {
        var findings: Findings = Findings()
        guard let topic: String = probe.table?.kafkaTopic ?? probe.options.text("topic") else {
            findings.notes = ["the brokers have \(try await consumer.partitionCounts().count) topics"]
            return findings
        }
        guard let count: Int = try await consumer.partitionCount(of: topic) else {
            findings.missing = ["there is no topic \"\(topic)\": create it, or allow this user to describe it"]
            return findings
        }
        findings.notes = ["topic \"\(topic)\" has \(count) partitions"]
        guard var table: TableSchema = probe.table else { return findings }
        do throws(LogError) {
            _ = try await KafkaStart(of: table).find(in: topic, partitions: count, consumer)
        } catch {
            // This is only a note, because a source that is already running no longer needs its `start`.
            findings.notes.append("a source could not start reading now: \(error.message)")
            findings.startProblem = error.message
        }
        findings.given = KafkaPart.allCases.compactMap { part in
            table.options[part.name].map { ColumnSchema(name: $0, type: part.standardType) }
        }
        let partitions: [TopicPartition] = (0..<count).map { TopicPartition(topic, $0) }
        let starts: [TopicPartition: Int64] = try await consumer.offsets(partitions, at: .earliest)
        let ends: [TopicPartition: Int64] = try await consumer.offsets(partitions, at: .end)
        let end: ContinuousClock.Instant = .now + Self.timeout
        var records: [RecordSet] = []
        for partition in partitions where starts[partition] != ends[partition] && .now < end {
            let cursor: KafkaCursor = try await consumer.cursor(
                topic, partition.partition, from: starts[partition] ?? 0)
            var found: KafkaRecords = KafkaRecords()
            do throws(LogError) {
                while found.records.count == 0, !cursor.isCaughtUp, .now < end {
                    found = try await cursor.next(bytesMax: 256 << 10, atMost: .milliseconds(200), withHeaders: true)
                }
            } catch {
                findings.missing.append("partition \(partition.partition) cannot be read: \(error.message)")
            }
            await consumer.end(cursor)
            if table.options["key_format"] == nil, case let survey = KafkaKeySurvey(table, probe.format),
                !survey.candidates.isEmpty
            {
                do throws(ConnectorError) {
                    table.options["key_format"] = try await survey.choose(from: found.records)
                } catch {
                    findings.missing.append(error.message)
                    break
                }
                findings.notes += [table.options["key_format"]].compactMap(\.self).map {
                    "its first keys look like key_format = '\($0)'"
                }
            }
            findings.samples += found.records.records.compactMap(\.value)
            if !table.columns.isEmpty {
                let messages: KafkaMessages = KafkaMessages(table, probe.format)
                do throws(ConnectorError) {
                    try await messages.prepare(for: found)
                } catch {
                    findings.missing.append(error.message)
                    break
                }
                records.append(messages.records(found, partition: partition.partition))
            }
            if findings.samples.count >= probe.samplesMax { break }
        }
        if !records.isEmpty { findings.records = RecordSet(joining: records) }
        return findings
    }
}

extension KafkaPart {
    /// The type of its column, if no statement declares one.
    fileprivate var standardType: DataType {
        switch self {
        case .key: .text
        case .headers: .jsonb
        case .partition: .integer
        case .offset: .bigint
        case .time: .timestamptz
        }
    }
}
