package import Dataflow

/// When a user replaces a view, the catalog gives the name to the new view at once, but that view may need minutes to
/// compute its rows. Meanwhile, queries must still find the former view under the name.
///
/// This value remembers the former names for one change that creates relations, and also drops or renames others.
/// ``ControlState`` keeps the last few such values, and `catalogForQueries` uses them to show the former relations
/// until all new relations have their rows.
package struct NameSwitch: Sendable {
    /// The catalog version of the change.
    package let version: Int64
    /// The relations that lose their names, as they were before the change and in order of creation, each with the
    /// relation that gets its name.
    let former: [(relation: Relation, successor: RelationID?)]
    /// For the switch or the rollback of a release, the version that replaces each relation.
    let versions: [RelationID: RelationID]

    /// How many switches the control state remembers. Builds take long, but few such changes wait at once.
    static let keptMax: Int = 16

    /// Fails if the change gives queries nothing to wait for.
    init?(_ operations: [CatalogOperation], version: Int64, before: CatalogState, after: CatalogState) {
        // Nobody waits for a relation that the same change creates and drops again.
        let creates: Bool = operations.deployments.contains { after[$0.relation.id] != nil }
        guard !operations.onlyCreate, creates || operations.versions != nil else { return nil }
        versions = operations.versions ?? [:]
        self.version = version
        former = operations.named(in: before).filter { after[$0.id]?.name != $0.name }.map {
            ($0, after[named: $0.name]?.id)
        }
    }
}

extension [CatalogOperation] {
    /// Returns the relations of a catalog that these operations create, drop or rename, in order of creation.
    func named(in catalog: CatalogState) -> [Relation] {
        let ids: [RelationID] = flatMap { operation -> [RelationID] in
            switch operation {
            case .create(let deployment): [deployment.relation.id]
            case .drop(let ids): ids
            case .bind(let id, _, _), .move(let id, _, _, _): [id]
            default: []
            }
        }
        return catalog.relations(among: Set(ids))
    }

    /// See ``NameSwitch/versions``. It is nil unless the operations switch or roll back a release.
    var versions: [RelationID: RelationID]? {
        guard contains(where: { if case .setInactive = $0 { true } else { false } }) else { return nil }
        return Dictionary(handovers.map { ($0.from, $0.to) }) { $1 }
    }
}

extension ControlState {
    /// The catalog as queries see it.
    ///
    /// - Parameters:
    ///   - isPending: whether the change of a version has not taken effect yet.
    ///   - hasRows: whether the workers still keep a view's rows.
    package func catalogForQueries(isPending: (Int64) -> Bool, hasRows: (RelationID) -> Bool) -> CatalogState {
        var shown: CatalogState = catalog
        // If two changes wait, the names from before the first of them count.
        for (relation, successor) in switches.reversed().filter({ isPending($0.version) }).flatMap(\.former) {
            // A later change that has taken effect counts.
            guard shown[named: relation.name]?.id == successor else { continue }
            let isReadable: Bool =
                relation.isInlined
                ? relation.dependencies.allSatisfy { shown[$0] != nil }
                : catalog[relation.id] != nil || relation.isQueryable && hasRows(relation.id)
            if isReadable { shown.show(former: relation) }
        }
        return shown
    }
}
