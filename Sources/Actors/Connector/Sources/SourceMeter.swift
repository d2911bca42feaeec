internal import Log
internal import Synchronization

// A source's *task* reads an external system into tables, and users want to see how that is going. The task reports its
// counts, its lag, notes and the *phase* of each table (how complete it is: loading, live, and so on) to a
// `SourceMeter`, where the node reads them. The task is restarted after a failure, and each run is called a *try*, so
// the figures are kept outside the task.

/// The services of the node that a source's task uses.
struct SourceHost: Sendable {
    let log: any EventLog
    let meter: SourceMeter
    var pace = EpochPace()
}

/// Collects what a source's task reports over all its tries: counts, lag, notes and phases. The task writes to it from
/// any thread, and its ``Connector`` reads it for the status.
final class SourceMeter: Sendable {
    struct Count {
        var records: Int = 0
        var bytes: Int = 0

        static func + (first: Count, second: Count) -> Count {
            Count(records: first.records + second.records, bytes: first.bytes + second.bytes)
        }
    }

    struct Figures {
        /// The appended records and bytes, by topic.
        var counts: [String: Count] = [:]
        var shown: [String: (text: String, isFailure: Bool)] = [:]
        /// The notes for the user, by topic. Those under nil are about all tables.
        var notes: [String?: [String]] = [:]
        var lag: SourceLag?
        /// Whether the present try has come as far as the source's own code.
        var hasBegun: Bool = false
        /// When a try failed, if no later one has appended or reported anything.
        var failingSince: ContinuousClock.Instant?
        /// Whether the log has all records that the external system had at some moment of the current try.
        var hasCaughtUp: Bool = false
        /// The phases that the present try has declared, by topic. nil for a source that reports only its lag.
        var declared: [String: SourcePhase]?
        /// How many declarations of phases there were, and how many of them have been written to the log.
        var declarations: Int = 0
        var confirmed: Int = 0

        var records: Int { counts.values.reduce(0) { $0 + $1.records } }
    }

    private let state: Mutex<Figures> = Mutex(Figures())
    /// Notified when a try works after one that has failed.
    let recovered = AsyncSignal()
    let progress = SourceProgress()
    /// How many of a table's newest notes are kept.
    private static let notesMax: Int = 20

    /// Notified when the phase of a table may have changed. nil if nobody writes the phases to the log.
    let phasesChanged: AsyncSignal?
    private let phasesConfirmed = AsyncSignal()

    init(phasesChanged: AsyncSignal? = nil) { self.phasesChanged = phasesChanged }

    var figures: Figures { state.withLock { $0 } }

    func begin() {
        state.withLock { $0.hasBegun = true }
        phasesChanged?.notify()
    }

    func fail() {
        state.withLock { figures in
            figures.hasBegun = false
            figures.failingSince = figures.failingSince ?? .now
            figures.hasCaughtUp = false
            figures.declared = figures.declared.map { _ in [:] }
        }
        phasesChanged?.notify()
    }

    func noteCaughtUp() {
        if !state.withLock({ exchange(&$0.hasCaughtUp, with: true) }) { phasesChanged?.notify() }
    }

    /// Declares the tables' phases, and returns once the log has them.
    func declare(_ phases: [String: SourcePhase]) async throws(ConnectorError) {
        let number: Int = state.withLock { figures in
            figures.declared = phases
            figures.declarations += 1
            return figures.declarations
        }
        guard let phasesChanged else { return }
        phasesChanged.notify()
        while state.withLock({ $0.confirmed < number }) {
            guard !Task.isCancelled else { throw .cancelled }
            await phasesConfirmed.wait()
        }
    }

    func endDeclarations() {
        state.withLock { $0.declared = nil }
        phasesChanged?.notify()
    }

    func confirm(declaration: Int) {
        if state.withLock({ exchange(&$0.confirmed, with: declaration) }) != declaration { phasesConfirmed.notify() }
    }

    func count(_ counts: [String: Count]) { advance { $0.counts.merge(counts, uniquingKeysWith: +) } }

    func report(_ lag: SourceLag) { advance { $0.lag = lag } }

    private func advance(_ change: (inout Figures) -> Void) {
        let hasRecovered: Bool = state.withLock { figures in
            change(&figures)
            return figures.hasBegun && figures.failingSince.take() != nil
        }
        guard hasRecovered else { return }
        recovered.notify()
        phasesChanged?.notify()
    }

    func show(_ shown: (text: String, isFailure: Bool)?, of topic: String) {
        let before: (text: String, isFailure: Bool)? = state.withLock { exchange(&$0.shown[topic], with: shown) }
        if before?.isFailure ?? false != shown?.isFailure ?? false { phasesChanged?.notify() }
    }

    func note(_ text: String, of topic: String? = nil) {
        state.withLock { figures in
            let known: [String] = figures.notes[topic] ?? []
            if !known.contains(text) { figures.notes[topic] = Array(known.suffix(Self.notesMax - 1)) + [text] }
        }
    }
}
