/// Some changes of a table or sink, such as another allowed lateness, do not require any rows to be computed again. An
/// alteration describes such a change, which the catalog applies in place: the relation keeps its id and its operators.
/// Each property that is nil leaves that part of the relation as it is.
///
/// The rest of this file lets a release (a deployed change of the pipeline's SQL) list its changes in place, and
/// detects the changes that nodes of an older software version cannot apply.
package struct Alteration: Hashable, Sendable, Codable {
    /// The relation's CREATE statement with its new options.
    package var statement: String?
    /// A table's event time with another lateness or skew.
    package var eventTime: TableSchema.EventTime?
    /// All options of a sink, under the names that it stores.
    package var sinkOptions: [String: String]?
    /// A rule that is added to the table's ``TableSchema/timeRules``. Only the driver, the node that leads the
    /// processing, adds such a rule.
    package var timeRule: TimeRule?
    /// The generation (the numbered assignment of work to nodes) whose driver has chosen where `timeRule` starts. The
    /// driver of a later generation may have read beyond that start.
    package var generation: Int64?

    package init() {}
}

/// An option of `WITH (…)` that a release changes in place.
package struct OptionChange: Hashable, Sendable, Codable {
    package var name: String
    /// The values as they are written. nil where the statement leaves the option out.
    package var old: String?
    package var new: String?

    package init(name: String, old: String?, new: String?) {
        self.name = name
        self.old = old
        self.new = new
    }
}

extension Relation {
    mutating func apply(_ alteration: Alteration) {
        if let text: String = alteration.statement { statement = text }
        guard var table: TableSchema = schema else { return }
        if let time: TableSchema.EventTime = alteration.eventTime { table.restate(eventTime: time) }
        if let rule: TimeRule = alteration.timeRule { table.timeRules = table.allTimeRules + [rule] }
        set(schema: table)
    }
}

extension Release.Member {
    /// The word by which plans and lists of releases say what happens to the relation.
    package var word: String { options != nil && old?.name == new?.name ? "in place" : change.rawValue }
}

extension [CatalogOperation] {
    /// Whether nodes of 0.6.0 could not apply these operations, because they change something in place or keep rules
    /// for event times.
    package var needAlterations: Bool {
        contains { operation in
            switch operation {
            case .alter: true
            case .create(let new): new.relation.schema?.timeRules != nil
            case .job(.release(let release)): release.members.contains { $0.options != nil }
            default: false
            }
        }
    }
}
