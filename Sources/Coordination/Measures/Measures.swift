package import Actors
package import Dataflow

/// What is measured of the pipeline, at one moment. Rates are per second, and times in microseconds. nil is unknown.
package struct Measures: Sendable, Hashable, Codable {
    /// The parts that are left out unless they are asked for, because they are large.
    package struct Wanted: Sendable, Hashable, Codable {
        package var operators: Bool
        package var history: [RelationID]

        package init(operators: Bool = false, history: [RelationID] = []) {
            (self.operators, self.history) = (operators, history)
        }
    }

    /// Of a table, a materialized view or a sink.
    package struct Flow: Sendable, Hashable, Codable {
        package var rowsIn: Double?
        package var rowsOut: Double?
        /// Of a table's records, or of a sink's rows.
        package var bytesIn: Double?
        package var refused: Double?
        /// The records that wait in the log. For a sink, its changes.
        package var lag: Int64?
        /// The CPUs that its operators keep busy. Shared ones count for each reader. In `memory`, they are divided.
        package var busy: Double?
        package var memory: Int?
        /// The most of it that lies on one node.
        package var nodeMemory: Int?
        /// The size of its files. nil unless some of its state has gone to disk.
        package var disk: Int?
        package var growth: Double?
        package var rows: Int?
        /// How many more rows it has each second.
        package var rowGrowth: Double?

        /// The age of the oldest record that it lacks, also if that still waits outside.
        package var freshness: Int64?
        /// The same for records in the log that no committed epoch covers.
        package var uncovered: Int64?
        /// From the append to the answer: of the newest records, and the longest of the last seconds.
        package var latency: Int64?
        package var slowest: Int64?
        /// Why it is not kept up to date, or no longer read.
        package var failure: String?
        /// Whether it catches up beside the others. nil for no.
        package var isAside: Bool?
        /// The violated expectation that holds it at an earlier epoch, or the relation whose dead letters hold it.
        package var heldBy: RelationID?
        /// The number of a view's dead letters. nil for none.
        package var failedRows: Int?

        /// Of a table: when its last record was noticed, in microseconds since 1970.
        package var lastRecord: Int64?
        /// Of a table whose records come regularly: their rate over the whole history.
        package var usualRate: Double?
        /// Of a table: after so long without a record, it counts as silent.
        package var patience: Int64?
        /// Of a table: for how long its source has not been read, or how far it is behind.
        package var outside: Int64?
        package var watermark: Int64?
        package var partitions: Int?
        /// How many workers can read it. nil if all can, as for a topic of the log.
        package var readersMax: Int?
        /// Of a sink: the rows per second that its target takes while it writes.
        package var speed: Double?

        package init() {}
    }

    package struct Load: Sendable, Hashable, Codable {
        package enum Location: String, Sendable, Hashable, Codable {
            case main, aside
            /// It is not installed now. The figures are its last ones.
            case gone
        }

        package var place: Location
        /// In CPUs.
        package var busy: Double
        package var rowsIn: Double
        package var rowsOut: Double
        package var entries: Int
        package var bytes: Int
        /// Of a projection: the column that takes longest.
        package var slowest: Int?
        package var hot: HotKey?
    }

    package struct Worker: Sendable, Hashable, Codable {
        /// Its place in ``Measures/nodes``, and its number there.
        package var node: Int
        package var number: Int
        package var busy: Double
    }

    package struct Node: Sendable, Hashable, Codable {
        /// nil for a node that never joins a cluster.
        package var name: String?
        package var workers: Int
        package var answers: Bool
        /// The bytes of its views, and of its backlogs.
        package var memory: Int
        package var backlogs: Int
        package var room: MemberFacts.Budget?
        /// The bytes of its state on disk.
        package var disk: Int?
    }

    /// Something unusual about the records of a table.
    package struct Anomaly: Sendable, Hashable, Codable {
        package enum Kind: String, Sendable, Hashable, Codable, CaseIterable {
            case silent, refusals, nulls
        }

        package var table: RelationID
        package var kind: Kind
        package var column: String?
        package var since: Int64
        /// Shares from 0 to 1. For a silence, the longest usual pause and this one, in seconds.
        package var usual: Double
        package var observed: Double
        package var message: String
    }

    package struct Capacity: Sendable, Hashable, Codable {
        /// The CPUs that the operators would take if they kept up.
        package var demand: Double
        /// Of what views may use.
        package var memoryShare: Double
        package var nodesNeeded: Int
        package var reason: String
    }

    package var flows: [RelationID: Flow] = [:]
    package var connectors: [RelationID: ConnectorStatus] = [:]
    /// Those that work or keep something.
    package var operators: [OperatorID: Load] = [:]
    /// By their numbers in the cluster.
    package var workers: [Worker] = []
    package var nodes: [Node] = []
    package var anomalies: [Anomaly] = []
    /// By table. nil unless operators were asked for.
    package var laggards: [RelationID: Straggler]?
    package var history: [RelationID: History] = [:]
    /// nil from an earlier build.
    package var calls: [Calls]?
    package var skew: Skew?
    package var capacity: Capacity?
    package var logTrouble: LogTrouble?
    /// The free bytes on the disk of an embedded log.
    package var logRoom: Int?
    /// Whether the cluster starts or recovers.
    package var isRecovering: Bool = false
    /// Whether a worker is in a long batch. Its time is counted, and its rows are not yet.
    package var isInBatch: Bool = false

    package init() {}

    /// Whether a relation is further behind than it has promised. nil without a promise.
    package func isBroken(_ relation: Relation) -> Bool? {
        guard let promise: Int64 = relation.freshness else { return nil }
        return flows[relation.id].flatMap { $0.freshness.map { $0 > promise } ?? ($0.failure == nil ? nil : true) }
    }
}

extension MemberFacts {
    /// What a node may keep, in bytes.
    package struct Budget: Sendable, Hashable, Codable {
        /// In memory.
        package var views: Int
        package var backlogsInMemory: Int?
        package var backlogsOnDisk: Int?
        package var stateOnDisk: Int?
    }
}

/// Points in time with the rates of one relation, as they are sent to other nodes. ``HistoryRecorder`` makes them.
package struct History: Sendable, Hashable, Codable {
    package struct Point: Sendable {
        /// In microseconds since 1970.
        package var time: Int64
        package var rowsIn: Double?
        package var rowsOut: Double?
        package var lag: Int64?
        package var freshness: Int64?
        package var memory: Int64?
    }

    /// The fields of one point after another. What is unknown is -1.
    private var values: [Double] = []

    private static let width: Int = 6
    /// The microseconds between two recent points.
    static let spacing: Int64 = 10_000_000

    mutating func append(_ point: Point) {
        values += [
            Double(point.time), point.rowsIn ?? -1, point.rowsOut ?? -1, Double(point.lag ?? -1),
            Double(point.freshness ?? -1), Double(point.memory ?? -1),
        ]
    }

    mutating func removeOldest() { values.removeFirst(Self.width) }

    package var count: Int { values.count / Self.width }

    /// The oldest is the first.
    package subscript(place: Int) -> Point {
        func value(_ field: Int) -> Double? {
            let value: Double = values[place * Self.width + field]
            return value >= 0 && value < 1e18 ? value : nil
        }
        return Point(
            time: Int64(value(0) ?? 0), rowsIn: value(1), rowsOut: value(2), lag: value(3).map { Int64($0) },
            freshness: value(4).map { Int64($0) }, memory: value(5).map { Int64($0) })
    }
}

/// Figures for sentences.
package enum Figure {
    /// With three digits at most before it is whole.
    package static func number(_ value: Double) -> String {
        guard value.magnitude < 1e15 else { return "very many" }
        let scale: Double = value.magnitude >= 100 ? 1 : value.magnitude >= 1 ? 10 : 100
        let rounded: Double = (value * scale).rounded() / scale
        return rounded == rounded.rounded() ? "\(Int64(rounded))" : "\(rounded)"
    }

    package static func percent(_ share: Double) -> String { "\(Int((min(max(share, 0), 1) * 100).rounded())) %" }

    package static func time(_ microseconds: Int64) -> String { time(seconds: Double(microseconds) / 1e6) }

    package static func time(seconds: Double) -> String {
        switch seconds {
        case ..<1: "\(number(seconds * 1_000)) ms"
        case ..<120: "\(number(seconds)) s"
        case ..<7_200: "\(number(seconds / 60)) min"
        case ..<172_800: "\(number(seconds / 3_600)) h"
        default: "\(number(seconds / 86_400)) days"
        }
    }

    package static func bytes(_ count: Double) -> String {
        var (value, units): (Double, ArraySlice<String>) = (count, ["bytes", "kB", "MB", "GB", "TB"])
        while value.magnitude >= 1_024, units.count > 1 { (value, units) = (value / 1_024, units.dropFirst()) }
        return "\(number(value)) \(units.first ?? "")"
    }
}
