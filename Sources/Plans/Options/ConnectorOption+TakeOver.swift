// The option `take_over`, which several sink connectors share. It keeps a new sink from destroying data that is already
// in its target, unless the user allows that.

extension ConnectorOption {
    /// For sinks that would overwrite or delete what others have written. A new sink stores it even if it is false, so
    /// a sink without it is one of an earlier release, which has its target already.
    package static let takeOver = ConnectorOption(
        "take_over", .boolean,
        "Whether a new sink may [write to a target that has other rows](sinks.md#a-target-that-has-rows).",
        standard: "false")
}
