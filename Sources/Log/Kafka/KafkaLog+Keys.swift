internal import Synchronization

// A client that gets no answer sends its records again, and they must not be stored twice. So the client attaches an
// idempotency key. This part of `KafkaLog` stores such keys, finds the answer that the first attempt got, and frees the
// keys of a deleted topic.
//
// Kafka has no unique constraint. Instead, an append writes two more records in its transaction, both to the topic
// `_dataprism.answers`: first a *claim* of the key, and at last the *answer* for the client. If two appends claim one
// key, the claim with the lower offset wins. `KafkaKeys` is the index of the claims. A key counts until the brokers
// delete its records, after a day by the brokers' clocks.

extension KafkaLog {
    static let keyBytesMax = 128
    static var answers: TopicPartition { TopicPartition(keyTopic, 0) }

    /// Returns the record that claims an append's key, and the step that follows once the claim is written. That step
    /// throws if there is an older claim, so that nothing is committed. Otherwise it returns the record with the
    /// answer.
    func claim(
        _ idempotency: Idempotency, count: Int
    ) -> (append: KafkaAppend, following: @Sendable ([KafkaAppendOffsets]) throws(LogError) -> [KafkaAppend]) {
        let (tail, topic, now) = (tail, kafka(Self.answers).topic, options.now())
        let text = KafkaKeys.text(idempotency.topic, idempotency.key)
        let key = KafkaKeys.Key(topic: idempotency.topic, key: idempotency.key)
        func append(_ value: [UInt8]) -> KafkaAppend {
            var records = RecordSet()
            records.append(key: text, value: value)
            return KafkaAppend(topic: topic, partition: 0, records: records)
        }
        return (
            append(KafkaKeys.claim(time: now)),
            { (places) throws(LogError) in
                let claim = places[count].first
                try tail.reachWaiting(topic, claim + 1)
                let older = tail.seen.withLock { $0.keys.claim(key, of: idempotency.topic, below: claim) }
                guard older == nil else {
                    throw LogError(.idempotencyConflict, "idempotency key \"\(idempotency.key)\" is in use")
                }
                let result = AppendResult(appends: Array(places.prefix(count)))
                let answer = IdempotentAnswer(bodyHash: idempotency.bodyHash, answer: idempotency.answer(result))
                var records = RecordSet()
                records.append(key: text, value: KafkaKeys.answer(answer, time: now))
                return [KafkaAppend(topic: topic, partition: 0, records: records)]
            }
        )
    }

    /// Frees all keys of a topic.
    func forgetKeys(of topic: String) async throws(LogError) {
        var records: RecordSet = RecordSet()
        records.append(key: Array(topic.utf8), value: KafkaKeys.deletion)
        let keys: String = kafka(Self.answers).topic
        let places: [KafkaAppendOffsets] = try await plain.append([
            KafkaAppend(topic: keys, partition: 0, records: records)
        ])
        try await tail.reach(keys, places[0].end)
    }

    /// Returns the answer of the committed append that had this key, or nil if there was none. It checks the key's
    /// claims from the oldest on, and forgets each claim that has no answer.
    package func storedAnswer(topic: String, key: String) async throws(LogError) -> IdempotentAnswer? {
        let hashed = KafkaKeys.Key(topic: topic, key: key)
        try await tail.reach(kafka(Self.answers).topic, tail.seen.withLock { $0.keysBegin })
        while let claim = tail.seen.withLock({ $0.keys.claim(hashed, of: topic, below: .max) }) {
            if let answer = try await claims.answer(to: claim, KafkaKeys.text(topic, key), in: self) {
                // Another node may have deleted the topic, and made it again.
                try await tail.reach(kafka(Self.answers).topic, knownEnds([Self.answers])[Self.answers] ?? 0)
                if tail.seen.withLock({ $0.keys.claim(hashed, of: topic, below: .max) }) == claim { return answer }
            }
            tail.seen.withLock { $0.keys.remove(hashed, claim: claim) }
        }
        return nil
    }
}
