/// A change of a materialized view that holds only for later records. See `docs/decisions/0127-from-now-on.md`.
package struct ViewStart: Hashable, Sendable, Codable {
    /// Where the later records begin, for each topic that the view reads.
    package var offsets: [StartOffsets]
}
