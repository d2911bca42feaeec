internal import Actors

// Lets a source that polls a table by a cursor column, such as `updated_at`, find the rows of slow transactions. A row
// stamped 10:00 may commit at 10:05, when the source has already passed that value. So `PollingSource` tracks the
// database's open transactions, and reads back far enough when one ends.

/// A transaction of the database that may yet commit rows. This is a stored format.
struct OpenTransaction: Equatable, Codable {
    var id: String
    /// A transaction gets another id when it begins to write, or is prepared. It then goes from stage 0 to stage 1.
    var stage: Int = 0
}

/// A database that can say which transactions are open.
protocol TransactionLister {
    /// Returns why the list would lack transactions that write this table, or nil if the list is complete.
    func whyTransactionsAreHidden(_ table: RemoteTable) throws(ConnectorError) -> String?
    func openTransactions() throws(ConnectorError) -> [OpenTransaction]
}

/// The transactions that a polling source has seen open, and how far back their rows may lie. This is a stored format.
///
/// A *look* is one reading of the list of open transactions. A transaction takes its cursor values after it has begun.
/// So they are higher than its *floor*: the highest value that the table had before the last look which did not show
/// the transaction. When the transaction ends, the source reads again from that floor.
struct OpenTransactions: Equatable, Codable {
    /// A cursor value, as the database's literal. nil stands for the table's beginning.
    struct Floor: Equatable, Codable {
        var value: String?
        /// The number of the look that has made it. An earlier floor is lower.
        var look: Int
    }

    private struct Entry: Equatable, Codable {
        let transaction: OpenTransaction
        var floor: Floor
    }

    private var entries: [Entry] = []
    private var lookCount = 0
    /// The lowest floor of the transactions that have ended since the last complete pass began.
    var rereadFrom: Floor?

    var isEmpty: Bool { entries.isEmpty }
    /// Whether the rows of an open transaction may lie anywhere in the table.
    var reachesBeginning: Bool { entries.contains { $0.floor.value == nil } }

    /// Takes a new list of the open transactions.
    ///
    /// - Parameter passed: the highest cursor value from before the last list was read.
    mutating func update(to open: [OpenTransaction], passed: String?) {
        lookCount += 1
        let openIDs = Set(open.map(\.id))
        let ended: [Entry] = entries.filter { !openIDs.contains($0.transaction.id) }
        entries.removeAll { !openIDs.contains($0.transaction.id) }
        rereadFrom = Self.lowest(ended.map(\.floor) + [rereadFrom])
        let knownIDs = Set(entries.map(\.transaction.id))
        for transaction in open where !knownIDs.contains(transaction.id) {
            // The new id may belong to a transaction that only seems to have ended, and has entered its next stage.
            let former: Floor? = Self.lowest(ended.filter { $0.transaction.stage < transaction.stage }.map(\.floor))
            entries.append(Entry(transaction: transaction, floor: former ?? Floor(value: passed, look: lookCount)))
        }
    }

    /// Forgets the cursor values from which the transactions' rows must be read. Call it when the table's cursor has
    /// started again from a lower value.
    mutating func forgetFloors() {
        for index in entries.indices { entries[index].floor.value = nil }
    }

    private static func lowest(_ floors: [Floor?]) -> Floor? {
        floors.compactMap(\.self).min { ($0.value == nil ? 0 : $0.look) < ($1.value == nil ? 0 : $1.look) }
    }
}
