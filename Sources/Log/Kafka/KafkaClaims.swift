/// A client that repeats a request sends the same idempotency key, so that its records are stored only once. In a log
/// in Kafka, an append reserves its key by writing a *claim* record, and later an *answer* record with the response,
/// both in its transaction (see ``KafkaKeys``). A repeated append that finds an earlier claim asks this actor whether
/// that claim's transaction was committed or aborted, and so learns whether it is a duplicate.
///
/// After an outage, all clients repeat their appends at once. So one reader serves all who ask: each round asks the
/// brokers for the topic's bounds once, and reads each part of the topic once, however many claims it has.
actor KafkaClaims {
    private typealias Outcome = Result<IdempotentAnswer?, LogError>

    private struct Question {
        let claim: Int64
        /// The key of the claim's record, and of its answer's.
        let text: [UInt8]
        let deadline: ContinuousClock.Instant
        let continuation: CheckedContinuation<Outcome, Never>
        /// The records from the claim up to this offset were read.
        var offset: Int64
    }

    /// The questions for the next round.
    private var waiting: [Question] = []
    private var isReading: Bool = false

    private static let readBytes: Int = 256 << 10

    /// Returns the answer that was committed with the claim at this offset, or nil if the claim was given up. Waits
    /// while the claim's transaction is open.
    ///
    /// The outcome is judged by whether the claim itself can be read. A missing answer proves nothing, because another
    /// open transaction may lie between the claim and its answer.
    func answer(to claim: Int64, _ text: [UInt8], in log: KafkaLog) async throws(LogError) -> IdempotentAnswer? {
        let outcome: Outcome = await withCheckedContinuation { continuation in
            waiting.append(
                Question(
                    claim: claim, text: text, deadline: .now + .milliseconds(KafkaConsumer.answerMilliseconds),
                    continuation: continuation, offset: claim))
            if !exchange(&isReading, with: true) { Task { await self.answerAll(log) } }
        }
        return try outcome.get()
    }

    private func answerAll(_ log: KafkaLog) async {
        while !waiting.isEmpty {
            var open: [Question] = exchange(&waiting, with: [])
            do throws(LogError) {
                try await round(&open, log)
                let late = LogError(.busy, "another append with the same idempotency key is still running")
                settle(&open) { .now >= $0.deadline ? .failure(late) : nil }
                if !open.isEmpty { try await KafkaConsumer.pause(.milliseconds(5)) }
                waiting += open
            } catch {
                settle(&open) { _ in .failure(error) }
            }
        }
        isReading = false
    }

    /// Reads the topic once, and answers the questions that it can. Questions whose transactions are still open stay in
    /// `open`.
    private func round(_ open: inout [Question], _ log: KafkaLog) async throws(LogError) {
        let bounds: PartitionBounds? = try await log.bounds([KafkaLog.answers])[KafkaLog.answers]
        settle(&open) { bounds?.earliest ?? .max > $0.claim ? .success(nil) : nil }
        while let start: Int64 = open.map(\.offset).min(), start < bounds?.end ?? 0 {
            let batches: [RecordBatch] = try await log.read(KafkaLog.answers, from: start, bytesMax: Self.readBytes)
            guard let end: Int64 = batches.last?.end, end > start else { return }
            var records: [[UInt8]: [(offset: Int64, answer: IdempotentAnswer?)]] = [:]
            for batch in batches {
                for (number, record) in batch.records.records.enumerated() {
                    records[record.key ?? [], default: []].append(
                        (batch.firstOffset + Int64(number), KafkaKeys.decode(record.value ?? [])?.answer))
                }
            }
            settle(&open) { question in
                guard question.offset < end else { return nil }
                let own = (records[question.text] ?? []).filter { $0.offset >= question.offset }
                if question.offset == question.claim, own.first?.offset != question.claim { return .success(nil) }
                return own.lazy.compactMap(\.answer).first.map { .success($0) }
            }
            for place in open.indices { open[place].offset = max(open[place].offset, end) }
        }
    }

    /// Answers and removes the questions that have an outcome.
    private func settle(_ open: inout [Question], _ outcome: (Question) -> Outcome?) {
        open.removeAll { question in
            guard let found: Outcome = outcome(question) else { return false }
            question.continuation.resume(returning: found)
            return true
        }
    }
}
