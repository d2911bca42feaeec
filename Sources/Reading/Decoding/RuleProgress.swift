/// How far a partition has come through the ``TableSchema/timeRules`` of its table, and what the former rules have left.
struct RuleProgress: Hashable, Sendable, Codable {
    /// The place of the rule that the partition has reached.
    var rule: Int = 0
}

/// The ``TableSchema/timeRules`` of a table, for one partition.
final class RuleHistory {}
