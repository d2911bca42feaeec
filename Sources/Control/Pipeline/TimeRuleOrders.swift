internal import Actors
internal import Dataflow

/// Tells the workers of the rules for event times, and of the borders, that their tables have got since a lane was set up.
struct TimeRuleOrders: Sendable {
    /// Of the catalog, when it was last read.
    private var version: Int64?
    private var rules: [RelationID: [TimeRule]] = [:]
    private var borders: [RelationID: [[Int: Int64]]] = [:]
    /// The lanes that know these rules.
    private var told: Set<LaneID> = []

    /// A rule starts behind all records that earlier steps have read, so it is enough that the next step has it.
    mutating func prepare(_ plan: inout StepPlan, _ fold: ControlState) {
        if exchange(&version, with: fold.catalogVersion) != fold.catalogVersion {
            rules = [:]
            told = []
            borders = [:]
            for table in fold.orderedTopics.lazy.flatMap(\.tables) {
                rules[table.schema.id] = table.schema.timeRules
                if !table.schema.borders.isEmpty { borders[table.schema.id] = table.schema.borders }
            }
        }
        guard !rules.isEmpty || !borders.isEmpty, told.insert(plan.lane).inserted else { return }
        if !rules.isEmpty { plan.timeRules = rules }
        if !borders.isEmpty { plan.borders = borders }
    }

    /// The main lane has got tables, whose definitions may be older than the rules.
    mutating func mainLaneChanged() { told.remove(.main) }
}
