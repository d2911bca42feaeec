package import Dataflow

/// The description of one sink, which writes the changes of a table or view to an external system: its identity,
/// options and columns. It is made from the catalog, and is given to the code that writes (``SinkTask``, and the
/// connector's ``SinkTarget``), which may run on other nodes.
///
/// A deployed change of the SQL can give a sink another query to write. Each such query is an *input* of the sink. A
/// sink may write from several nodes in parallel, and each of these writers is a *task*.
package struct SinkDefinition: Sendable, Equatable, Codable {
    package var relation: RelationID
    /// The name that the sink was created with. The names of its files, topics and keys contain it, so a rename does
    /// not change it.
    package var name: String
    /// A number that no other sink of the log has, not even a later one with the same name.
    package var id: Int64
    package var connector: String
    package var options: [String: String]
    package var columns: [ColumnSchema]
    /// The columns that identify a row. Empty if rows have no known key.
    package var key: [Int]
    /// Whether rows are never removed.
    package var isAppendOnly: Bool
    /// See ``OperatorKind/Sink/isOrdered``.
    package var isOrdered: Bool?
    /// The number of the sink's present input (``SinkInput/sequence``). nil for its first input.
    package var input: Int64?
    /// The last input whose output no longer counts, because the sink has started over (``SinkHistory/forgetsUpTo``).
    package var forgetsUpTo: Int64?
    /// Nothing reads this field, but nodes that run Dataprism 0.6.0 cannot decode a definition without it. It is
    /// optional so that the next version can stop sending it.
    private var hasOlderNodes: Bool? = false
    /// The columns that it had with former inputs, the oldest first.
    package var shapes: [SinkShape] = []
    /// The most nodes that write for the sink.
    package var tasks: Int = 1

    /// Set in the definition that one of several tasks gets: that task's number, from 0. The task's target gets only
    /// its share of each batch, and must tell that share from those of other tasks. All changes of one key in a batch
    /// are in one share.
    package var task: Int?

    /// Whether the broker keeps the last message of each route. Such a sink writes whole batches, whatever its option
    /// `tasks` says, because one task could clear a route that another task has just filled.
    package var retainsMessages: Bool { connector == "mqtt" && options["retain"] == "true" }

    /// The columns of the rows in a batch. An ordered sink has additional ones that name each row's source record.
    var batchColumns: [ColumnSchema] { isOrdered == true ? columns + SinkShape.places : columns }

    /// The columns in the key of a message, and those in its value.
    package var messageKey: [Int] { columns.places(of: options["key_columns"]) ?? key }
    package var messageValue: [Int] { columns.places(of: options["value_columns"]) ?? Array(columns.indices) }

    /// How a message's key is written. nil if the key is a record in the format of the value.
    package var keyFormat: KeyFormat? {
        guard let name: String = options["key_format"] else {
            return options["key_columns"] != nil && messageKey.count == 1 ? .text : nil
        }
        return KeyFormat(rawValue: name)
    }

    /// Returns the last recorded batch, or nil if the sink has started over since.
    package func written(_ last: SinkRecord?) -> SinkRecord? {
        last?.to.input ?? id > forgetsUpTo ?? .min ? last : nil
    }

    /// The name as topics and HTTP headers allow it: any other byte is written as "-" and its hexadecimal digits. Use
    /// it together with the id, because two names may give the same.
    package var plainName: String {
        name.utf8.map { byte in
            let letter: Character = Character(Unicode.Scalar(byte))
            let isPlain: Bool = letter.isASCII && (letter.isLetter || letter.isNumber || "._-".contains(letter))
            return isPlain ? String(letter) : "-" + String(byte, radix: 16)
        }.joined()
    }

    /// Reads a sink from the catalog. Returns nil if the relation is not a sink with a target.
    package init?(_ relation: Relation, _ catalog: CatalogState) {
        guard case .sink = relation.kind, let node = catalog.node(relation.node),
            case .sink(let sink) = node.kind, sink.connector != BlackholeConnector.name
        else { return nil }
        self.init(
            relation: relation.id, name: relation.firstName, id: relation.history?.id ?? relation.sequence,
            connector: sink.connector, options: catalog.connected(sink.options),
            columns: relation.columns, key: relation.key, isAppendOnly: relation.isAppendOnly)
        isOrdered = sink.isOrdered
        (input, forgetsUpTo) = (relation.history == nil ? nil : relation.sequence, relation.history?.forgetsUpTo)
        (shapes, tasks) = (sink.shapes ?? [], sink.hasTasks ? Int(sink.options["tasks"] ?? "") ?? 1 : 1)
    }

    package init(
        relation: RelationID? = nil, name: String, id: Int64, connector: String, options: [String: String],
        columns: [ColumnSchema], key: [Int],
        isAppendOnly: Bool
    ) {
        self.relation = relation ?? RelationID(name)
        self.name = name
        self.id = id
        self.connector = connector
        self.options = options
        self.columns = columns
        self.key = key
        self.isAppendOnly = isAppendOnly
    }
}
