internal import Dataflow
internal import Log

/// The changes of a transaction. They take effect together when it is committed.
///
/// The log can make only one kind of change at once: create relations, drop relations, or append records to one topic.
/// So a transaction has changes of one kind only.
struct Transaction {
    enum Change {
        case none
        case create([Deployment])
        case drop([String])
        case append(RecordSet, topic: String)
    }

    private(set) var change = Change.none
    /// The relations that its statements can name: those at its first change, and those that it creates.
    private(set) var catalog: Catalog?
    private(set) var version: Int64 = 0

    var isEmpty: Bool {
        if case .none = change { return true }
        return false
    }

    mutating func create(_ deployment: Deployment, _ catalog: Catalog, _ version: Int64) throws(SessionError) {
        switch change {
        case .none: (change, self.version) = (.create([deployment]), version)
        case .create(let others): change = .create(others + [deployment])
        case .drop, .append: throw Self.mixed
        }
        var catalog = catalog
        catalog.apply(deployment)
        self.catalog = catalog
    }

    mutating func drop(_ names: [String], _ catalog: Catalog, _ version: Int64) throws(SessionError) {
        switch change {
        case .none: (change, self.version) = (.drop(names), version)
        case .drop(let others): change = .drop(others + names)
        case .create, .append: throw Self.mixed
        }
        var catalog = catalog
        catalog.remove(Set(names))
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
        case .create, .drop, .append: throw Self.mixed
        }
    }

    /// The most bytes of records that may wait for the COMMIT.
    private static let bytesMax = 64 << 20

    private static let mixed = SessionError(
        .statement, .featureNotSupported, "a transaction with changes of several kinds is not supported",
        hint:
            "COMMIT between them. One transaction can create relations, drop relations, or insert rows into one topic.")
}
