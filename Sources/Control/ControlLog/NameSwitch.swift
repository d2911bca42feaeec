package import Dataflow

/// A change that creates relations, and also drops or renames others. The fold has it at once, but queries get the
/// former relations under their former names until all new ones have their rows.
package struct NameSwitch: Sendable {
    /// Of the change.
    package let version: Int64
    /// As they were before the change, in order of creation, and what the change has given their names to.
    let former: [(relation: Relation, successor: RelationID?)]
    /// For the switch or the rollback of a release: the version that takes the place of each.
    let versions: [RelationID: RelationID]

    /// Builds take long, but few such changes wait at once.
    static let keptMax: Int = 16

    /// nil if nobody has to wait for anything.
    init?(_ operations: [CatalogOperation], version: Int64, before: CatalogState, after: CatalogState) {
        // Nobody waits for what it creates and drops again.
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
    /// The relations of a catalog that they create, drop or rename, in order of creation.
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

    /// See ``NameSwitch/versions``. nil unless it is a switch or a rollback.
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
        // If two changes wait, the names of before the first one count.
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
