internal import Dataflow
internal import Log

/// The changes of a transaction. They take effect together when it is committed.
///
/// The log can make only one kind of change at once: a change of the catalog, or an append to one topic. So a transaction
/// has changes of one kind only.
struct TransactionWork {
    enum Change {
        case none
        case catalog([CatalogOperation])
        case append(RecordSet, topic: String)
    }

    private(set) var change = Change.none
    /// The relations that its statements can name: those at its first change, as it has changed them.
    private(set) var catalog: Catalog?
    private(set) var version: Int64 = 0

    var isEmpty: Bool {
        if case .none = change { return true }
        return false
    }

    mutating func add(_ operations: [CatalogOperation], _ catalog: Catalog, _ version: Int64) throws(SessionError) {
        switch change {
        case .none: (change, self.version) = (.catalog(operations), version)
        case .catalog(let others): change = .catalog(others + operations)
        case .append: throw Self.mixed
        }
        var catalog = catalog
        for operation in operations { catalog.apply(operation) }
        self.catalog = catalog
    }

    mutating func append(_ records: RecordSet, to topic: String) throws(SessionError) {
        switch change {
        case .none: change = .append(records, topic: topic)
        case .append(var others, topic):
            // This drops the other reference, so that the collected rows are not copied for each statement.
            change = .none
            others.append(contentsOf: records)
            guard others.bytes.count <= Self.bytesMax else {
                throw SessionError(
                    .statement, .programLimitExceeded,
                    "the transaction's rows take more than \(Self.bytesMax >> 20) MiB")
            }
            change = .append(others, topic: topic)
        case .catalog, .append: throw Self.mixed
        }
    }

    /// The most bytes of records that may wait for the COMMIT.
    private static let bytesMax = 64 << 20

    private static let mixed = SessionError(
        .statement, .featureNotSupported, "a transaction with changes of several kinds is not supported",
        hint:
            "COMMIT between them. One transaction can create, drop and rename relations, or insert rows into one topic."
    )
}
