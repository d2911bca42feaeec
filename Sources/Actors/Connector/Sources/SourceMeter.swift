internal import Log
internal import Synchronization

/// What the node gives a task.
struct SourceHost: Sendable {
    let log: any EventLog
    let meter: SourceMeter
    var pace = EpochPace()
}

/// What a task reports, over all its tries.
final class SourceMeter: Sendable {
    struct Count {
        var records: Int = 0
        var bytes: Int = 0

        static func + (first: Count, second: Count) -> Count {
            Count(records: first.records + second.records, bytes: first.bytes + second.bytes)
        }
    }

    struct Figures {
        /// By topic.
        var counts: [String: Count] = [:]
        var shown: [String: (text: String, isFailure: Bool)] = [:]
        /// By topic. Those under nil are about all tables.
        var notes: [String?: [String]] = [:]
        var lag: SourceLag?
        /// Whether the present try has come as far as the source's own code.
        var hasBegun: Bool = false
        /// When a try failed, if no later one has appended or reported anything.
        var failingSince: ContinuousClock.Instant?

        var records: Int { counts.values.reduce(0) { $0 + $1.records } }
    }

    private let state: Mutex<Figures> = Mutex(Figures())
    /// Rings when a try works after one that has failed.
    let recovered: Doorbell = Doorbell()
    let progress = SourceProgress()
    /// How many of a table's newest notes are kept.
    private static let notesMax: Int = 20

    var figures: Figures { state.withLock { $0 } }

    func begin() { state.withLock { $0.hasBegun = true } }

    func fail() { state.withLock { ($0.hasBegun, $0.failingSince) = (false, $0.failingSince ?? .now) } }

    func count(_ counts: [String: Count]) { advance { $0.counts.merge(counts, uniquingKeysWith: +) } }

    func report(_ lag: SourceLag) { advance { $0.lag = lag } }

    private func advance(_ change: (inout Figures) -> Void) {
        let hasRecovered: Bool = state.withLock { figures in
            change(&figures)
            return figures.hasBegun && figures.failingSince.take() != nil
        }
        if hasRecovered { recovered.ring() }
    }

    func show(_ shown: (text: String, isFailure: Bool)?, of topic: String) {
        state.withLock { $0.shown[topic] = shown }
    }

    func note(_ text: String, of topic: String? = nil) {
        state.withLock { figures in
            let known: [String] = figures.notes[topic] ?? []
            if !known.contains(text) { figures.notes[topic] = Array(known.suffix(Self.notesMax - 1)) + [text] }
        }
    }
}
