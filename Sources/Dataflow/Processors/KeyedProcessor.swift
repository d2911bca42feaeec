/// The interface of a user's stateful stream function, which takes the rows of each key in order, keeps a state for the
/// key, and emits rows. Plug-ins and `MATCH_RECOGNIZE` implement it, and ``ProcessOperator`` runs it.
///
/// The processor keeps nothing itself: each call gets the states of its keys as bytes, and returns the new states. Its
/// timers are part of the state. The operator knows only when the next timer is due.
package protocol KeyedProcessor: Sendable {
    var signature: PluginSignature { get }

    /// Processes the rows of some keys, on any worker's thread. If it throws, all rows of the call have failed.
    func run(_ call: ProcessorCall) throws(RowFailure) -> ProcessorAnswer
}

/// Some keys, each with its state and its next rows. The keys are numbered from 0.
package struct ProcessorCall {
    /// A bytea for each key. It is empty if the key has no state.
    package var states: Column
    /// For each key, where its rows end. They begin where those of the key before it end.
    package var ends: [Int32]
    /// The time of each row. Within a key they ascend.
    package var times: Column
    package var arguments: [Column]
    /// After a key's last row, its timers up to this time fire.
    package var until: Int64
}

/// What a processor has made of a ``ProcessorCall``.
package struct ProcessorAnswer {
    /// A row or a timer that has failed, and has changed nothing.
    package struct Failure {
        package var key: Int
        package var time: Int64
        /// The index among all rows of the call, or nil for a timer.
        package var row: Int?
        package var reason: RowFailure
        /// The earliest time of a result that could be different without the failure. nil if it changes no other
        /// result.
        package var firstEffect: Int64?

        package init(key: Int, time: Int64, row: Int?, reason: RowFailure) {
            (self.key, self.time, self.row, self.reason) = (key, time, row, reason)
            firstEffect = time
        }
    }

    /// The new state of each key, as bytea. A key with an empty state is forgotten, with its timers.
    package var states: Column
    /// For each key, the time of its next timer. `Int64.max` for none.
    package var wakes: [Int64]
    /// For each key, how many of its rows were taken. A processor that stops early is called again for the rest.
    package var taken: [Int32]
    /// The key and the time of each output row. Within a key, the times ascend.
    package var keys: [Int32]
    package var times: [Int64]
    package var columns: [Column]
    package var failures: [Failure]

    package init(
        states: Column, wakes: [Int64], taken: [Int32], keys: [Int32], times: [Int64], columns: [Column],
        failures: [Failure]
    ) {
        (self.states, self.wakes, self.taken) = (states, wakes, taken)
        (self.keys, self.times, self.columns, self.failures) = (keys, times, columns, failures)
    }
}

extension PluginRegistry {
    package static func processor(key: String) -> (any KeyedProcessor)? { entry(key: key)?.body as? any KeyedProcessor }

    /// Finds the newest version of a processor, or for a name such as `name@2` that version.
    package static func processor(named name: String) -> (any KeyedProcessor)? {
        candidates(named: name, kind: .processor).max { $0.signature.version < $1.signature.version }?.body
            as? any KeyedProcessor
    }
}
