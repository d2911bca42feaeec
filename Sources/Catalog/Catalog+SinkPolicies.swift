/// Supports sinks whose owner is restricted by row policies. The policies are compiled into such a sink's operators, so
/// the sink also depends on the relations that the policies' sub-queries read. A digest of the policies shows when they
/// have changed.
extension Restriction {
    /// The option in which such a sink keeps the ``digest(ofInputsOf:_:restriction:)`` that it was planned with. No
    /// statement can set it.
    package static let sinkOption: String = "row_policies"

    /// Tells whether a reader still gets the same parts of all that a sink reads. nil if the reader gets everything.
    ///
    /// - Parameter restriction: gives the reader's part of a relation, or nil if the reader may read nothing of it.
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
