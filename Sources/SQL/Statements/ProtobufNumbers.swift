internal import Dataflow

/// Protects the readers of a Protobuf sink when the sink's columns change. A sink without a schema numbers its fields
/// in the order of its columns, and its readers know only the numbers. So a column must never take the number of
/// another.
enum ProtobufNumbers {
    /// Refuses a new version of such a sink in which a number would stand for another column.
    static func check(_ new: Relation, connector: String, _ options: [String: String], _ catalog: Catalog)
        throws(Failure)
    {
        let state: CatalogState = catalog.beforeRelease ?? catalog.state
        guard let old: Relation = catalog.replaced.flatMap({ state[$0] }),
            case .sink(let former)? = state.node(old.node)?.kind,
            [former.options, options].allSatisfy({ $0["format"] == "protobuf" && $0["schema"] == nil })
        else { return }
        let before: [String] = fields(of: old, connector: former.connector, former.options)
        let after: [String] = fields(of: new, connector: connector, options)
        guard let place: Int = zip(before, after).map({ $0 == $1 }).firstIndex(of: false) else { return }
        throw Failure(
            .datatypeMismatch,
            "field \(place + 1) of the Protobuf messages of sink \"\(old.name)\" is \"\(before[place])\", and would become \"\(after[place])\"",
            hint:
                "Give the sink a schema that keeps the numbers; dataprism.tasks or the registry has its present one. Or create a sink with another name."
        )
    }

    /// Returns the names of the message's fields in order. The field `_deleted`, which flags a removed row, follows the
    /// columns, unless Kafka's tombstones signal the removal.
    private static func fields(of sink: Relation, connector: String, _ options: [String: String]) -> [String] {
        let written: [Int] = sink.columns.places(of: options["value_columns"]) ?? Array(sink.columns.indices)
        let hasMark: Bool = !sink.isAppendOnly && (connector != "kafka" || sink.key.isEmpty)
        return written.map { sink.columns[$0].name } + (hasMark ? ["_deleted"] : [])
    }
}
