import Actors
import Cluster
import Connectors
import Coordination
import Dataflow
import Log
import Testing

extension EpochDriverTests {
    /// A driver with the log that it follows. Members do at once what they are told to, but for what a test holds back.
    struct Bench {
        var driver: EpochDriver
        var controlState = ControlState(.shared)
        var end: Int64 = 0
        var now: Int64 = 0
        /// What was asked for, in order.
        var log: [EpochDriver.Effect] = []
        /// Asked for and not answered.
        var held: [EpochDriver.Effect] = []
        var holds: (EpochDriver.Effect) -> Bool = { _ in false }
        /// What the ticks say.
        var clock: Int64?

        init(recordsMax: Int64 = 100, snapshotInterval: Int64? = nil) {
            let limits = EpochClock.Limits(recordsMax: recordsMax, bytesMax: 1 << 40, tick: 1_000)
            var settings = EpochDriver.Settings(limits: limits)
            settings.snapshotInterval = snapshotInterval
            driver = EpochDriver(generation: 3, settings: settings)
        }

        mutating func deploy(_ deployments: [Deployment], topic: String = "t") {
            let record = ControlRecord.change(
                .init(
                    after: controlState.catalogVersion, deployments: deployments, start: Frontier(),
                    partitions: [topic: 1]))
            change(record)
        }

        mutating func change(_ record: ControlRecord) {
            let before = controlState
            let offset = controlState.nextOffset
            #expect(controlState.apply(.record(record), offset: offset, appendTime: 0) == .accepted)
            if let change = Activation(version: offset, record: record, before: before, after: controlState) {
                handle(.accepted(change))
            }
        }

        mutating func open(
            _ last: EpochRecord? = nil, sinks: [RelationID: SinkRecord] = [:], snapshot: SnapshotStart? = nil
        ) {
            handle(.begin(with: []))
            handle(.opened(.init(term: 7, last: last, clock: clock, sinks: sinks, snapshot: snapshot)))
        }

        /// New records, which the driver finds when it looks.
        mutating func append(_ count: Int64) {
            end += count
            look()
        }

        /// Ends the wait of a look.
        private mutating func look() {
            let count = held.count
            held.removeAll { if case .look = $0 { true } else { false } }
            if held.count < count { handle(.looked(.init(ends: [TopicPartition("t", 0): end]))) }
        }

        mutating func release(_ isReleased: (EpochDriver.Effect) -> Bool) {
            let released = held.filter(isReleased)
            held.removeAll(where: isReleased)
            for effect in released { answer(effect) }
        }

        mutating func handle(_ event: EpochDriver.Event) {
            now += 1
            for effect in driver.handle(event, controlState: controlState, now: Instant(microseconds: now)) {
                log.append(effect)
                if holds(effect) { held.append(effect) } else { answer(effect) }
            }
        }

        private mutating func answer(_ effect: EpochDriver.Effect) {
            switch effect {
            case .look(.none): handle(.looked(.init(ends: [TopicPartition("t", 0): end])))
            case .look: held.append(effect)
            case .hurry: look()
            case .fix(let frontier, _): handle(.fixed(frontier, clock: clock))
            case .record: handle(.recorded)
            case .suspend(let suspend, let dataflow):
                change(.suspend(suspend))
                handle(.suspended(dataflow))
            case .command(_, let dataflow): handle(.done(dataflow, []))
            default: break
            }
        }

        var plans: [StepPlan] {
            log.compactMap { if case .command(.run(let plan), _) = $0 { plan } else { nil } }
        }

        /// What was to be written, in order.
        var saves: [(manifest: SnapshotManifest, content: SnapshotContent)] {
            log.compactMap { if case .save(let manifest, let content) = $0 { (manifest, content) } else { nil } }
        }

        var notices: [CommitNotice] { log.compactMap { if case .publish(let notice) = $0 { notice } else { nil } } }

        func isFinished(_ version: Int64) -> Bool { log.contains(.finish(version: version, nil)) }
    }
}
