/// Altering a table must not change which of its past records count. For example, a record that was refused because its
/// number was too large must stay refused after the column is widened.
///
/// So the new version of the table parses a record by the old version's rules if the old version was in use (*served*)
/// when the record arrived. A `Succession` stores those rules, and the log offsets (*borders*) at which the two
/// versions took turns: at the switch to the new version, and at each rollback. Each stretch between two borders
/// becomes a ``Lineage/SchemaVersion``. The last stretch has no end while the old version serves.
package struct Succession: Hashable, Sendable, Codable {
    /// How the new version reads a record while the former version serves.
    package var schemaVersion: Lineage.SchemaVersion
    /// The offsets, by partition, at which the new version began to serve and stopped serving, in alternation.
    package var borders: [[Int: Int64]] = []

    private enum CodingKeys: String, CodingKey {
        case schemaVersion = "era"
        case borders
    }

    package init(schemaVersion: Lineage.SchemaVersion) { self.schemaVersion = schemaVersion }
}

extension Lineage {
    /// nil if this version judges old records by its own rules.
    package var succession: Succession? {
        get { successions?.first }
        set { successions = newValue.map { [$0] } }
    }
}

extension Lineage.SchemaVersion {
    /// The first character of the name of a column that no field of a record may match.
    package static var unusedMark: Character { "\u{1}" }

    /// Whether it covers all records that are still to come.
    package var isOpen: Bool { ends?.values.contains(.max) == true }
}

extension TableSchema {
    /// The offsets at which this version of the table began and ceased to serve. Empty without a ``Succession``.
    package var borders: [[Int: Int64]] { lineage?.succession?.borders ?? [] }

    /// This version begins to serve at these offsets, or ceases to.
    package mutating func add(border: [Int: Int64]) {
        guard var next: Lineage = lineage, let succession: Succession = next.succession else { return }
        var ended: Lineage.SchemaVersion =
            next.schemaVersions.last?.isOpen == true ? next.schemaVersions.removeLast() : presentSchemaVersion
        ended.ends = border
        let start: [Int: Int64] = next.schemaVersions.last?.ends ?? [:]
        if border.contains(where: { $0.value > start[$0.key] ?? 0 }) { next.schemaVersions.append(ended) }
        if !succession.borders.count.isMultiple(of: 2) {
            var open: Lineage.SchemaVersion = succession.schemaVersion
            open.ends = border.mapValues { _ in .max }
            next.schemaVersions.append(open)
        }
        next.succession?.borders.append(border)
        lineage = next
    }

    /// Adds the borders of `all` that this version does not have yet.
    package mutating func catchUp(withBorders all: [[Int: Int64]]) {
        for border in all.dropFirst(borders.count) { add(border: border) }
    }
}

extension TableSchema {
    /// Takes the counted fields that a previous version did not know, and returns those that match no column of this
    /// version either.
    package func unknown(among fields: [String: Int64]) -> [String: Int64] {
        fields.filter { field in !columns.contains { $0.name.lowercased() == field.key.lowercased() } }
    }
}
