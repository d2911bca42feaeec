internal import Dataflow
internal import Log
internal import Synchronization

/// Commits a Kafka source's offsets to the consumer group that the option `group_id` names, so that outside tools can
/// monitor its lag. The source keeps its real position in the log, so reading never waits for a commit or depends on
/// it.
final class KafkaGroup: Sendable {
    private struct State {
        var reported: [Int: Int64]?
        var began: ContinuousClock.Instant?
        var isRunning: Bool = false
        var problem: String?
    }

    private let name: String
    private let topic: String
    private let state = Mutex(State())

    private static let interval: Duration = .seconds(1)
    /// Brokers forget the offsets of a group without members after some days.
    private static let renewal: Duration = .seconds(3600)

    init?(of table: TableSchema) {
        guard let name: String = table.options["group_id"] else { return nil }
        self.name = name
        topic = table.kafkaTopic
    }

    /// The reason why the last report failed, or nil if it succeeded.
    var problem: String? { state.withLock { $0.problem } }

    func report(_ offsets: [Int: Int64], _ metadataClient: KafkaConsumer) {
        let isDue: Bool = state.withLock { state in
            let pause: Duration = offsets == state.reported ? Self.renewal : Self.interval
            guard !offsets.isEmpty, !state.isRunning, state.began.map({ .now - $0 >= pause }) != false else {
                return false
            }
            state.began = .now
            state.isRunning = true
            return true
        }
        guard isDue else { return }
        Task {
            var problem: String?
            do throws(LogError) { try await metadataClient.commit(offsets, of: topic, toGroup: name) } catch {
                problem = error.message
            }
            state.withLock { $0 = State(reported: problem == nil ? offsets : nil, began: $0.began, problem: problem) }
        }
    }
}
