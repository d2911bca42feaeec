internal import Dataflow

// Updates a running table's rules for event times, which decide which records are late. The rules can change without
// rebuilding the table, so the workers get them with a step.

extension WorkerDataflow {
    /// Gives the tables their present rules for event times. See ``StepPlan/timeRules``.
    func follow(timeRules: [RelationID: [TimeRule]]) {
        for input in feeds.values.flatMap({ ($0 as? StoredFeed)?.inputs ?? [] }) {
            if let rules: [TimeRule] = timeRules[input.table.schema.id] { input.follow(timeRules: rules) }
        }
        // A worker that helps to read a partition makes its feed from `storedTables`, so these need the rules too.
        for (topic, tables) in storedTables {
            for (place, table) in tables.enumerated() {
                if let rules: [TimeRule] = timeRules[table.schema.id] {
                    storedTables[topic]?[place].schema.timeRules = rules
                }
            }
        }
    }
}
