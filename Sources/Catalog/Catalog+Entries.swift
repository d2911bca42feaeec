/// An entry is what users know by one name. It stands here as its version that serves. Releases may keep others beside that.
extension CatalogState {
    /// The active relations, in order of creation.
    package var entries: [Relation] { ordered.filter { $0.inactive == nil } }

    package func entries(with trait: Relation.Trait) -> [Relation] {
        relations(with: trait).filter { $0.inactive == nil }
    }

    /// nil if this version is gone, or does not serve.
    package func entry(_ id: RelationID) -> Relation? { standsBy(id) ? nil : self[id] }

    /// Whether it is one of the other versions.
    package func standsBy(_ id: RelationID) -> Bool { self[id]?.inactive != nil }

    /// The version that serves in the place of this one. If there is none, this one.
    package func serving(for id: RelationID) -> RelationID {
        self[id]?.inactive?.serving.flatMap { self[$0]?.id } ?? id
    }
}
