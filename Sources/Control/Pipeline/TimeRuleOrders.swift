internal import Actors
internal import Dataflow

/// Tells the workers of the rules for event times that their tables have got since a lane was set up.
struct TimeRuleOrders: Sendable {
    /// Of the catalog, when it was last read.
    private var version: Int64?
    private var rules: [RelationID: [TimeRule]] = [:]
    /// The lanes that know these rules.
    private var told: Set<LaneID> = []

    /// A rule starts behind all records that earlier steps have read, so it is enough that the next step has it.
    mutating func prepare(_ plan: inout StepPlan, _ fold: ControlState) {
        if exchange(&version, with: fold.catalogVersion) != fold.catalogVersion {
            rules = [:]
            told = []
            for table in fold.orderedTopics.lazy.flatMap(\.tables) { rules[table.schema.id] = table.schema.timeRules }
        }
        if !rules.isEmpty, told.insert(plan.lane).inserted { plan.timeRules = rules }
    }

    /// The main lane has got tables, whose definitions may be older than the rules.
    mutating func mainLaneChanged() { told.remove(.main) }
}
