internal import Actors
internal import Binary
internal import Dataflow
package import Log
internal import Synchronization

// Read-your-writes tokens. A client gets a token with each answer and push, and passes it to a later query, which then
// waits until the views have caught up with that point of the log.

/// The tokens that clients get with answers and pushes. A token names one point of the log, so it has a fixed size:
///
/// | token | names | as a frontier |
/// | --- | --- | --- |
/// | `e` and 16 digits | an epoch | its number, for the epochs' topic |
/// | `a` and 36 digits | an append | the end of one of its records, for its topic's tag. No epoch cuts an append |
///
/// A token can also spell out the offset of each partition. A node gives that form if the request asks for it, or if no
/// epoch covers all writes of the request within the timeout.
extension Frontier {
    /// Creates a frontier that is covered once the given epoch is committed.
    package init(epoch: Epoch) {
        self.init()
        self[SystemTopic.epochs] = epoch.rawValue
    }

    /// Parses a client's token. Fails if the text is no token.
    package init?(clientToken text: String) {
        let digits = Array(text.utf8.dropFirst())
        func number(_ range: Range<Int>) -> Int64? {
            Int64(String(decoding: digits[range], as: UTF8.self), radix: 16).flatMap { $0 >= 0 ? $0 : nil }
        }
        if text.hasPrefix("e"), digits.count == 16, let epoch: Int64 = number(0..<16) {
            self.init(epoch: Epoch(epoch))
        } else if text.hasPrefix("a"), digits.count == 36, number(0..<16) != nil, let partition = number(16..<20),
            let end: Int64 = number(20..<36)
        {
            self.init([TopicPartition("#" + String(decoding: digits[..<16], as: UTF8.self), Int(partition)): end])
        } else {
            self.init(token: text)
        }
    }

    /// The fixed-size token of a frontier that names at most one point, or nil for other frontiers.
    fileprivate var shortToken: String? {
        guard count <= 1 else { return nil }
        guard let (partition, end) = offsets.first else { return Self.token(of: 0) }
        if partition == SystemTopic.epochs { return Self.token(of: Epoch(end)) }
        return partition.topic.hasPrefix("#") ? Self.token(of: partition, end: end) : nil
    }

    fileprivate static func token(of epoch: Epoch) -> String { "e" + Hex.padded(epoch.rawValue, digits: 16) }

    /// Returns the token of an append. The topic of `partition` must be a tag, not a name.
    static func token(of partition: TopicPartition, end: Int64) -> String {
        "a" + partition.topic.dropFirst() + Hex.padded(Int64(partition.partition), digits: 4)
            + Hex.padded(end, digits: 16)
    }
}

extension LogPosition {
    /// The frontier together with the epoch. It covers the tokens of this position and of all earlier positions.
    var reach: Frontier { frontier.merging(Frontier(epoch: epoch)) }
}

extension Serving {
    /// The same as `logPosition.reach.covers(wanted)`, without building the merged frontier.
    func covers(_ wanted: Frontier) -> Bool {
        if wanted.isEmpty { return true }
        var offsets: Frontier = wanted
        offsets[SystemTopic.epochs] = 0
        return wanted[SystemTopic.epochs] <= epoch.rawValue && frontier.covers(offsets)
    }
}

extension ControlState.Topic {
    /// The name of the topic in tokens. A later topic with the same name gets another tag.
    var tag: String {
        let hash: UInt64 = FNV1a.hash64(
            frontierName.utf8, from: FNV1a.offsetBasis ^ UInt64(truncatingIfNeeded: createdVersion) << 8)
        return "#" + Hex.padded(Int64(hash >> 1), digits: 16)
    }
}

extension Served {
    /// The part of a client's frontier that can be waited for: an epoch, and offsets of partitions that epochs read.
    func relevant(_ after: Frontier) -> Frontier {
        if after.isEmpty { return after }
        var known = Frontier()
        for (partition, end) in after.offsets {
            if partition == SystemTopic.epochs || partition == SystemTopic.clock {
                known[partition] = end
            } else if let topic: ControlState.Topic = topic(partition.topic),
                partition.partition < topic.partitionCount, control.state.isRead(topic)
            {
                let own = TopicPartition(topic.frontierName, partition.partition)
                known[own] = max(known[own], end)
            }
        }
        return known
    }

    /// Finds a topic by its tag, or by its name in frontiers.
    private func topic(_ name: String) -> ControlState.Topic? {
        let state: ControlState = control.state
        guard name.hasPrefix("#") else { return state.topic(inFrontiers: name) }
        if tagged.names[name] == nil, tagged.version != state.catalogVersion {
            tagged = (state.catalogVersion, Dictionary(state.orderedTopics.map { ($0.tag, $0.plan.name) }) { $1 })
        }
        return tagged.names[name].flatMap { state.topics[$0] }.flatMap { $0.tag == name ? $0 : nil }
    }

    /// Returns the newest epoch if it covers `frontier`, and otherwise the same offsets under the topics' tags.
    fileprivate func lasting(_ frontier: Frontier, isOneAppend: Bool) -> Frontier {
        let known: Frontier = relevant(frontier)
        if let serving, serving.frontier.covers(known) { return Frontier(epoch: serving.epoch) }
        var lasting = Frontier()
        for partition in known.partitions.prefix(isOneAppend ? 1 : .max) {
            guard let tag: String = topic(partition.topic)?.tag else { continue }
            lasting[TopicPartition(tag, partition.partition)] = known[partition]
        }
        return lasting
    }

    fileprivate func token(covering frontier: Frontier, timeout: Duration) async -> String {
        let known: Frontier = relevant(frontier)
        if known.isEmpty { return Frontier.token(of: serving?.epoch ?? 0) }
        guard await gate.wait(for: known, atMost: timeout), let serving else { return known.token }
        return Frontier.token(of: serving.epoch)
    }
}

extension NodeRuntime {
    /// Converts a frontier into the form in which a session remembers the records that its queries must see. The result
    /// waits for nothing once the records' topic is deleted, even if a new topic gets the same name.
    package func lasting(_ frontier: Frontier, isOneAppend: Bool) -> Frontier {
        served.lasting(frontier, isOneAppend: isOneAppend)
    }

    /// Returns the token of an answer. If `points` names more than one point, waits for an epoch that covers them all.
    package nonisolated func token(covering points: Frontier, timeout: Duration) async -> String {
        if let token: String = points.shortToken { return token }
        return await served.token(covering: points, timeout: timeout)
    }
}
