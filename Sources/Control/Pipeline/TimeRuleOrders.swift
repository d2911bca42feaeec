internal import Actors
internal import Dataflow

/// Two settings of a table can change while its operators run. A *time rule* says which records are refused as late or
/// too far ahead, from some offsets on. A *border* is the set of offsets at which another version of the table takes
/// over accepting and refusing records.
///
/// Workers get a table's definition only when a dataflow (a running graph of operators) is set up. So the ``Pipeline``
/// calls this type before each step, to add the current rules and borders to the step's plan if the dataflow may not
/// know them yet.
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
