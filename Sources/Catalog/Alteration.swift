/// A change of a relation that keeps its id and its operators. Each part that is nil stays as it is.
package struct Alteration: Hashable, Sendable, Codable {
    /// The relation's CREATE statement with its new options.
    package var statement: String?
    /// A table's event time with another lateness or skew.
    package var eventTime: TableSchema.EventTime?
    /// A rule that is added to the table's ``TableSchema/timeRules``. Only the driver adds one.
    package var timeRule: TimeRule?
    /// The generation whose driver has chosen where `timeRule` starts. A later driver may have read further.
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
    }
}
