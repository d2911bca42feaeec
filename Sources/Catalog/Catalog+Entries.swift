/// Lists the catalog as users see it. While a change of the pipeline's SQL is being deployed, or can still be rolled
/// back, the catalog has both the old and the new version of a table or view. Only one version *serves*, which means
/// that it has the relation's name. That version is called an *entry*, and the other versions are inactive.
extension CatalogState {
    /// The active relations, in order of creation.
    package var entries: [Relation] { ordered.filter { $0.inactive == nil } }

    package func entries(with trait: Relation.Trait) -> [Relation] {
        relations(with: trait).filter { $0.inactive == nil }
    }

    /// Returns the relation with this id, or nil if that version is gone or inactive.
    package func entry(_ id: RelationID) -> Relation? { standsBy(id) ? nil : self[id] }

    /// Whether the relation with this id is an inactive version.
    package func standsBy(_ id: RelationID) -> Bool { self[id]?.inactive != nil }

    /// Returns the id of the version that serves in the place of `id`, or `id` itself if there is no such version.
    package func serving(for id: RelationID) -> RelationID {
        self[id]?.inactive?.serving.flatMap { self[$0]?.id } ?? id
    }
}
