package import Log
package import Logging
internal import Synchronization

/// Adds three fields to every line that a node logs, so that the logs of several nodes can be lined up: the node's
/// identity, the number of the current assignment of work (the generation), and the newest committed step of the
/// pipeline (the epoch). The node sets the values as they change.
package final class LogFields: Sendable {
    private struct Values {
        var node = ""
        var generation: Generation = 0
        var epoch: Epoch = 0
    }

    private let values = Mutex(Values())

    package init() {}

    /// Supplies the fields to a logger. The values are read only when a line is written.
    package var provider: Logger.MetadataProvider {
        Logger.MetadataProvider { [self] in
            let values = values.withLock { $0 }
            guard !values.node.isEmpty else { return [:] }
            return [
                "node": "\(values.node)", "generation": "\(values.generation)", "epoch": "\(values.epoch)",
            ]
        }
    }

    package func set(node: String, generation: Generation) {
        values.withLock {
            $0.node = node
            $0.generation = generation
        }
    }

    package func set(epoch: Epoch) { values.withLock { $0.epoch = epoch } }
}
