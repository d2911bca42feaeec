internal import Actors
package import Dataflow

// A user may delete a topic (a table's part of the log) to get rid of its records. That must not happen while a table
// reads the topic, and no table may be created on a topic that is being deleted. `ControlState` checks both rules here
// before it accepts a change of the catalog.

/// A topic is deleted in two changes. The first marks it, while no table reads it. Then any node deletes it, and the
/// second change frees its name. So a crash leaves nothing half deleted, and no new table gets the old records.
extension ControlState {
    /// Whether a table reads this topic of the log.
    package func reads(stored topic: String) -> Bool { topics[topic]?.plan.origin.isStored == true }

    /// Returns why these operations conflict with the deletion of a topic, or nil if they do not.
    package func obstacle(inTopicsOf operations: [CatalogOperation]) -> String? {
        for operation in operations {
            switch operation {
            case .deleteTopics(let names):
                guard operations.count == 1 else { return "topics are deleted by a change of their own" }
                if let name: String = names.first(where: reads(stored:)) { return "a table reads topic \"\(name)\"" }
            case .create(let deployment):
                if let name: String = deployment.relation.schema?.topic, catalog.deletedTopics.contains(name) {
                    return "topic \"\(name)\" is being deleted; try again when it is gone"
                }
            default: break
            }
        }
        return nil
    }
}
