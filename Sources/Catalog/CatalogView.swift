/// Gives access to the catalog, either the whole one or the catalog as one client sees it. Code that names relations in
/// messages takes this protocol, so that the conforming type decides what each relation is called.
package protocol CatalogView: Sendable {
    var state: CatalogState { get }
    /// What to call a relation in a message.
    func name(of id: RelationID) -> String
}

extension CatalogView {
    /// The names of relations, sorted.
    package func names(of ids: some Sequence<RelationID>) -> [String] { ids.map(name(of:)).sorted() }
}

extension CatalogState: CatalogView {
    package var state: CatalogState { self }
}
