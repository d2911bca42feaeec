/// A sink writes rows to another system with the rights of the role that owns it. If row policies hide some rows from
/// that role, the sink must not write them, so the policies are compiled into the sink's operators.
///
/// This file handles two consequences. The operators are out of date once a policy changes, which a digest of the
/// policies reveals. And the sink also depends on the relations that the policies' sub-queries read, so
/// ``CatalogState/input(ofSink:)`` must pick out the relation that the sink really writes.
extension Restriction {
    /// The option in which such a sink keeps the ``digest(ofInputsOf:_:restriction:)`` that it was planned with. No
    /// statement can set it.
    package static let sinkOption: String = "row_policies"

    /// Returns a hash of the rows and columns that a role may read of the sink's inputs. The hash changes when those
    /// rights change. Returns nil if the role may read everything.
    ///
    /// - Parameter restriction: gives the role's part of a relation, or nil if the role may read nothing of it.
    package static func digest(
        ofInputsOf sink: Relation, _ catalog: CatalogState, restriction: (RelationID) -> Restriction?
    ) -> String? {
        let parts: [[String]] = catalog.inputs(of: sink).map { id in
            guard let part: Restriction = restriction(id) else { return ["nothing"] }
            return (part.rows == nil ? [] : part.meaning) + (part.columns.map { ["columns"] + $0.sorted() } ?? [])
        }
        guard parts.contains(where: { !$0.isEmpty }) else { return nil }
        let hash: UInt64 = FNV1a.hash64("\(parts)".utf8)
        return String(hash, radix: 36)
    }
}

extension CatalogState {
    /// The relation that a sink's statement names. Only a sink under policies has a binding, which tells that relation
    /// from those that the policies read.
    package func input(ofSink sink: Relation) -> Relation? {
        sink.bindings?.values.first.flatMap { self[$0] } ?? relations(among: Set(sink.dependencies)).last
    }
}
