internal import Binary

/// A node can answer pings and still be unable to work, for example because its disk hangs or it cannot reach the log.
/// Such a node is *sick*. So each node reports what it cannot do, in each of its membership messages. The coordinator
/// (the node that assigns the work) uses the reports to find sick nodes and give them no work. This file has the report
/// and its encoding. See docs/decisions/0139-sick-nodes.md.
package struct SelfReport: Hashable, Sendable {
    /// What every node must be able to do. The raw values are sent to other nodes.
    package struct Duties: OptionSet, Hashable, Sendable {
        package let rawValue: UInt8

        package init(rawValue: UInt8) { self.rawValue = rawValue }

        package static let controlLog = Duties(rawValue: 1)
        /// Append to the log, and reach the partitions of all tables.
        package static let records = Duties(rawValue: 2)
        package static let snapshots = Duties(rawValue: 4)
        package static let disk = Duties(rawValue: 8)
        /// Restore a snapshot in a recovery.
        package static let restore = Duties(rawValue: 16)
        /// Keep the threads of its workers running, so that they finish their steps.
        package static let steps = Duties(rawValue: 32)
        package static let log: Duties = [.controlLog, .records]

        /// Describes what is wrong with a node that fails at these duties. A hung disk comes first, because it also
        /// keeps a node from its other duties.
        package var trouble: String? {
            if contains(.disk) { return "its disk does not answer" }
            if !isDisjoint(with: .log) { return "it cannot reach the log" }
            if contains(.snapshots) { return "it cannot reach the snapshots" }
            if contains(.steps) { return "a worker hangs, and cannot finish its step" }
            return contains(.restore) ? "it cannot restore a snapshot" : nil
        }
    }

    /// A node that the coordinator gives no work.
    package struct BlockedNode: Hashable, Sendable {
        package let name: NodeName
        /// False if the node is well again, and only waits for the end of its probation.
        package let isSick: Bool
        package let reason: String

        package init(name: NodeName, isSick: Bool, reason: String) {
            self.name = name
            self.isSick = isSick
            self.reason = reason
        }
    }

    package var failing: Duties = []
    /// The duties that this node has just shown to be possible. Unless some node passes a duty, a failure at it may be
    /// one that all nodes share.
    package var passing: Duties = []
    /// The members that answer others, but not this node.
    package var unreachable: [NodeName] = []
    /// The members that answer this node far later than the others do.
    package var distant: [NodeName] = []
    /// The nodes that get no work. Only the coordinator fills this in.
    package var blockedNodes: [BlockedNode] = []

    /// The most entries of each list that one message carries.
    package static let entriesMax: Int = 32

    package init() {}

    /// Whether the coordinator may have to act on this report.
    package var hasTrouble: Bool { !failing.isEmpty || !unreachable.isEmpty || !distant.isEmpty }
}

extension SelfReport {
    /// The tag of the report's field in a membership message.
    static let tag: UInt8 = 2

    /// The encoded report: two bytes of duties, and then the three lists, each after its count.
    var bytes: [UInt8] {
        var writer = ByteWriter()
        writer.put(failing.rawValue)
        writer.put(passing.rawValue)
        for names in [unreachable, distant].map({ $0.prefix(Self.entriesMax) }) {
            writer.put(UInt8(names.count))
            for name in names { writer.put(name: name.text) }
        }
        writer.put(UInt8(min(blockedNodes.count, Self.entriesMax)))
        for entry in blockedNodes.prefix(Self.entriesMax) {
            writer.put(name: entry.name.text)
            writer.put(entry.isSick ? 1 : 0 as UInt8)
            writer.put(name: String(decoding: entry.reason.utf8.prefix(250), as: UTF8.self))
        }
        return writer.bytes
    }

    /// Decodes a report, and ignores what a later version has added at the end.
    init(_ bytes: [UInt8]) throws(MembershipCodecError) {
        var reader = ByteReader(bytes)
        failing = Duties(rawValue: try reader.byte())
        passing = Duties(rawValue: try reader.byte())
        for _ in 0..<(try reader.byte()) { unreachable.append(try MembershipCodec.name(&reader)) }
        for _ in 0..<(try reader.byte()) { distant.append(try MembershipCodec.name(&reader)) }
        for _ in 0..<(try reader.byte()) {
            let name: NodeName = try MembershipCodec.name(&reader)
            let isSick: Bool = try reader.byte() != 0
            blockedNodes.append(
                BlockedNode(name: name, isSick: isSick, reason: try reader.text(Int(try reader.byte()))))
        }
    }
}
