/// Lets a new version of a table keep the verdicts of the version before it, on all records that the former one has judged.
///
/// The new version reads those records in an era that accepts and refuses exactly as the former version does. That era has no
/// end while the new version is staged. The switch ends it, and a rollback begins another one.
package struct Succession: Hashable, Sendable, Codable {
    /// How the new version reads a record while the former version serves.
    package var era: Lineage.Era
    /// By partition, the offsets at which the new version has begun and ceased to serve, in turn.
    package var borders: [[Int: Int64]] = []

    package init(era: Lineage.Era) { self.era = era }
}

extension Lineage {
    /// nil if this version judges old records by its own rules.
    package var succession: Succession? {
        get { successions?.first }
        set { successions = newValue.map { [$0] } }
    }
}
