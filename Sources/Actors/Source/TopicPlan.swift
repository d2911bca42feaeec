internal import Dataflow

/// Says where the records of a *topic*, the partitioned sequence of records behind a table, come from. Usually the
/// event log stores them. A *virtual* topic (`storage = 'virtual'`) is instead computed by a generator, or read in
/// place from another system. ``ConnectorRegistry/plan(of:found:)`` derives the plan from a table's options, and
/// workers use it to choose how they read.
package struct TopicPlan: Hashable, Sendable, Codable {
    package var name: String
    package var origin = Origin()
    /// The number of partitions that the options ask for. nil if the log or the connector decides.
    package var partitions: Int?

    package init(name: String, partitions: Int? = nil) { (self.name, self.partitions) = (name, partitions) }

    /// The event log, or a virtual topic.
    package struct Origin: Hashable, Sendable {
        package var isStored = true
        /// The partitions of a virtual topic (``VirtualTopic/findPartitions()``).
        package var found: [String] = []
        /// The virtual topic, or nil for a stored one. It is not sent between nodes: ``WorkerPool`` makes it again.
        package var topic: (any VirtualTopic)?
        // The topic is cast once and stored, because casts are slow and every epoch needs the result.
        package var computed: (any ComputedTopic)?
        package var outside: (any ExternalTopic)?

        init() {}

        init(_ topic: any VirtualTopic, found: [String]) {
            (isStored, self.found, self.topic) = (false, found, topic)
            computed = topic as? any ComputedTopic
            outside = topic as? any ExternalTopic
        }

        package static func == (a: Origin, b: Origin) -> Bool {
            a.isStored == b.isStored && a.found == b.found && a.topic?.settings == b.topic?.settings
        }

        package func hash(into hasher: inout Hasher) { hasher.combine(found) }
    }
}
