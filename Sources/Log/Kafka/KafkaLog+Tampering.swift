internal import Synchronization

// Dataprism computes views from the records in a table's Kafka topic, and relies on these never changing. But an
// administrator of Kafka can delete the topic and create it again, or turn compaction on. The offsets may still look
// valid then, and the views would silently be wrong.
//
// This part of `KafkaLog` turns both cases into errors. It compares Kafka's id of the topic with the id that was stored
// in the log's list of topics (`KafkaRegister`) when tables began to read. And it checks the topic's `cleanup.policy`
// when a read finds gaps.

extension KafkaLog {
    /// How long a reader relies on a topic's `cleanup.policy`. By default, Kafka's cleaner looks for work every 15 seconds.
    private static let policyLifetime: Duration = .seconds(10)

    package func beginReading(topic name: String) async throws(LogError) {
        guard try await registered()["read " + name] != nil else { return }
        try await register([("read " + name, nil)])
        _ = try await registered()
        forget(name)
    }

    /// Fails if somebody has deleted the topic and made it again since tables began to read it. The new records would
    /// have offsets that count as processed already.
    func checkIsSame(_ name: String) async throws(LogError) {
        guard !name.hasPrefix(Self.ownPrefix),
            let state: KafkaTopicState = try await metadataClient.state(of: prefix + name),
            state.id != nil, let registerID: String = try await registerID()
        else { return }
        func entry(_ id: String?) -> String { "\(registerID) \(id ?? "")" }
        guard register.withLock({ $0.values["read " + name] }) != entry(state.id) else { return }
        let known: [String: String] = try await registered()
        let read: String? = known["read " + name]
        guard read != entry(state.id) else { return }
        // One broker alone may still know the former topic.
        let id: String? = try await metadataClient.confirmedState(of: prefix + name, Array(state.partitions.keys)).id
        guard read != entry(id) else { return }
        // In a mirror of the whole log, all topics have other ids, and so has the register.
        if read?.hasPrefix(registerID + " ") == true, known["own " + name] != id {
            throw LogError(
                .offsetOutOfRange,
                "the Kafka topic \(prefix + name) was deleted and made again, so its records are lost")
        }
        try await register([("read " + name, entry(id))])
    }

    private func registerID() async throws(LogError) -> String? {
        if let id: String = register.withLock({ $0.id }) { return id }
        let id: String? = try await metadataClient.state(of: prefix + KafkaRegister.topic)?.id
        register.withLock { $0.id = id }
        return id
    }

    /// Fails if the brokers compact a table's topic. A reader calls this when offsets are missing, because the markers of
    /// transactions leave the same gaps as compaction does.
    func checkIsNotCompacted(_ name: String) async throws(LogError) {
        guard !name.hasPrefix(Self.ownPrefix) else { return }
        if let checked: ContinuousClock.Instant = uncompacted.withLock({ $0[name] }),
            .now - checked < Self.policyLifetime
        {
            return
        }
        let policy: String? = try await metadataClient.configurations(of: [prefix + name])[prefix + name]?[
            "cleanup.policy"]
        guard policy?.contains("compact") == true else { return uncompacted.withLock { $0[name] = .now } }
        throw LogError(
            .corrupt,
            "the Kafka topic \(prefix + name) has cleanup.policy=\(policy ?? ""), so records may be missing. "
                + "Set it to delete, and start the nodes again. VERIFY then shows whether Kafka has removed records")
    }
}
