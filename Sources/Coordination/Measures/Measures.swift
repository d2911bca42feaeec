package import Actors
package import Dataflow

/// The measurements of the pipeline at one moment, as the status and the metrics show them: each relation's rates, lag
/// and memory, and the load of operators, workers and nodes. The driver (the node that commits the pipeline's steps)
/// computes them with ``Gauges``, and other nodes fetch them from the driver. The file also has ``History``, a compact
/// series of past measurements, and ``Figure``, which formats numbers for messages.
///
/// Rates are per second, and times are in microseconds. A value is nil if it is unknown.
package struct Measures: Sendable, Hashable, Codable {
    /// The parts that are left out unless they are asked for, because they are large.
    package struct Wanted: Sendable, Hashable, Codable {
        package var operators: Bool
        package var history: [RelationID]

        package init(operators: Bool = false, history: [RelationID] = []) {
            (self.operators, self.history) = (operators, history)
        }
    }

    /// The measurements of one table, materialized view or sink.
    package struct Flow: Sendable, Hashable, Codable {
        package var rowsIn: Double?
        package var rowsOut: Double?
        /// The bytes per second of a table's records, or of a sink's rows.
        package var bytesIn: Double?
        package var refused: Double?
        /// How many records wait in the log. For a sink, this counts its unwritten changes.
        package var lag: Int64?
        /// How many CPUs the relation's operators keep busy. A shared operator counts fully for each reader here,
        /// whereas `memory` divides it among them.
        package var busy: Double?
        package var memory: Int?
        /// The relation's memory on the node that has the most of it.
        package var nodeMemory: Int?
        /// The bytes of the relation's files, or nil unless some of its state has gone to disk.
        package var disk: Int?
        package var growth: Double?
        package var rows: Int?
        /// By how many rows the relation grows each second.
        package var rowGrowth: Double?

        /// The age of the oldest record that the relation lacks, even if that record still waits in the source's
        /// system.
        package var freshness: Int64?
        /// The age of the oldest record in the log that no committed epoch covers.
        package var uncovered: Int64?
        /// The time from the append of the newest records until they were visible. `slowest` is the longest such time
        /// of the last seconds.
        package var latency: Int64?
        package var slowest: Int64?
        /// Why the relation is not kept up to date, or no longer read.
        package var failure: String?
        /// True if the relation is catching up in the background, and otherwise nil.
        package var isAside: Bool?
        /// The violated expectation that holds the relation at an earlier epoch, or the relation whose dead letters
        /// hold it.
        package var heldBy: RelationID?
        /// The number of a view's dead letters. nil for none.
        package var failedRows: Int?

        /// When a table's last record was noticed, in microseconds since 1970.
        package var lastRecord: Int64?
        /// A table's average rate over the whole history, if its records come regularly.
        package var usualRate: Double?
        /// After this long without a record, a table counts as silent.
        package var patience: Int64?
        /// For how long a table's source has not been read, or how far the source is behind.
        package var outside: Int64?
        package var watermark: Int64?
        package var partitions: Int?
        /// How many workers can read the table, or nil if all can, as for a topic of the log.
        package var readersMax: Int?
        /// The rows per second that a sink's target takes while the sink writes.
        package var speed: Double?

        package init() {}
    }

    /// The measurements of one operator.
    package struct Load: Sendable, Hashable, Codable {
        package enum Location: String, Sendable, Hashable, Codable {
            case main, aside
            /// The operator is not installed now, and the figures are its last ones.
            case gone
        }

        package var place: Location
        /// How many CPUs the operator keeps busy.
        package var busy: Double
        package var rowsIn: Double
        package var rowsOut: Double
        package var entries: Int
        package var bytes: Int
        /// The column of a projection that takes longest to compute.
        package var slowest: Int?
        package var hot: HotKey?
    }

    package struct Worker: Sendable, Hashable, Codable {
        /// The index of the worker's node in ``Measures/nodes``. `number` is the worker's number on that node.
        package var node: Int
        package var number: Int
        package var busy: Double
    }

    package struct Node: Sendable, Hashable, Codable {
        /// The node's name, or nil without a cluster.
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
        /// The usual and the observed share, from 0 to 1. For a silence, they are the longest usual pause and the
        /// present pause, in seconds.
        package var usual: Double
        package var observed: Double
        package var message: String
    }

    /// An estimate of how many nodes the pipeline needs, with the reason.
    package struct Capacity: Sendable, Hashable, Codable {
        /// The CPUs that the operators would take if they kept up.
        package var demand: Double
        /// The share of the memory for views that is in use.
        package var memoryShare: Double
        package var nodesNeeded: Int
        package var reason: String
    }

    package var flows: [RelationID: Flow] = [:]
    package var connectors: [RelationID: ConnectorStatus] = [:]
    /// The operators that do work or keep state.
    package var operators: [OperatorID: Load] = [:]
    /// The workers, indexed by their numbers in the cluster.
    package var workers: [Worker] = []
    package var nodes: [Node] = []
    package var anomalies: [Anomaly] = []
    /// The input that holds back each table's watermark. This is nil unless operators were asked for.
    package var laggards: [RelationID: Straggler]?
    package var history: [RelationID: History] = [:]
    /// The calls of recorded functions. This is nil from an earlier build.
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

    /// Whether a relation is further behind than its freshness target allows. nil if it has no target.
    package func isBroken(_ relation: Relation) -> Bool? {
        guard let promise: Int64 = relation.freshness else { return nil }
        return flows[relation.id].flatMap { $0.freshness.map { $0 > promise } ?? ($0.failure == nil ? nil : true) }
    }
}

extension MemberFacts {
    /// What a node may keep, in bytes.
    package struct Budget: Sendable, Hashable, Codable {
        /// The limit for the memory of views.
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

    /// The point with this index. The oldest point has the index 0.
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

/// Formats numbers, times and sizes for messages.
package enum Figure {
    /// Rounds a number for reading: to a whole number from 100, to one decimal from 1, and to two decimals below that.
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
