internal import Actors
internal import Dataflow

/// Tells the workers of the rules for event times, and of the borders, that their tables have got since a dataflow was
/// set up.
struct TimeRuleOrders: Sendable {
    /// The catalog version that was last read.
    private var version: Int64?
    private var rules: [RelationID: [TimeRule]] = [:]
    private var borders: [RelationID: [[Int: Int64]]] = [:]
    /// The dataflows that know these rules.
    private var told: Set<DataflowID> = []

    /// Adds the rules and borders to a plan, unless its dataflow knows them. A rule starts after all records that
    /// earlier steps have read, so the next step is early enough.
    mutating func prepare(_ plan: inout StepPlan, _ controlState: ControlState) {
        if exchange(&version, with: controlState.catalogVersion) != controlState.catalogVersion {
            rules = [:]
            told = []
            borders = [:]
            for table in controlState.orderedTopics.lazy.flatMap(\.tables) {
                rules[table.schema.id] = table.schema.timeRules
                if !table.schema.borders.isEmpty { borders[table.schema.id] = table.schema.borders }
            }
        }
        guard !rules.isEmpty || !borders.isEmpty, told.insert(plan.dataflow).inserted else { return }
        if !rules.isEmpty { plan.timeRules = rules }
        if !borders.isEmpty { plan.borders = borders }
    }

    /// The main dataflow has got tables, whose definitions may be older than the rules.
    mutating func mainDataflowChanged() { told.remove(.main) }
}
