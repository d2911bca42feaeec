/// The plans of prepared queries, which all sessions of a node share.
package final class SharedPlans: Sendable {}

/// The shared plan that a prepared statement has used last.
final class PlanSlot: Sendable {}
