// The option `take_over`, which several sink connectors share. It keeps a new sink from destroying data that is already
// in its target, unless the user allows that.

extension ConnectorOption {
    /// The option for sinks that would overwrite or delete what others have written. A new sink stores the option even
    /// if it is false. So a sink without it was created by an older version of Dataprism, and already writes to its
    /// target.
    package static let takeOver = ConnectorOption(
        "take_over", .boolean,
        "Whether a new sink may [write to a target that has other rows](sinks.md#a-target-that-has-rows).",
        standard: "false")
}
