internal import Dataflow

extension WorkerDataflow {
    /// Gives the tables their present rules for event times. See ``StepPlan/timeRules``.
    func follow(timeRules: [RelationID: [TimeRule]]) {
        for input in feeds.values.flatMap({ ($0 as? StoredFeed)?.inputs ?? [] }) {
            if let rules: [TimeRule] = timeRules[input.table.schema.id] { input.follow(timeRules: rules) }
        }
        // A worker that helps to read a partition makes its feed from these.
        for (topic, tables) in storedTables {
            for (place, table) in tables.enumerated() {
                if let rules: [TimeRule] = timeRules[table.schema.id] {
                    storedTables[topic]?[place].schema.timeRules = rules
                }
            }
        }
    }
}
