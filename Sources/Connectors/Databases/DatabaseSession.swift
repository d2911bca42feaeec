internal import Actors
internal import Dataflow

// The two protocols that hide the differences between PostgreSQL and MySQL from the database connector.
// `DatabaseSession` runs statements and spells SQL, and `ChangeStream` delivers committed changes for change data
// capture.

/// A connection to a relational database. The protocol hides what differs between PostgreSQL and MySQL, so that
/// capture, polling, sinks and comparisons are written once.
///
/// The calls block, so a session is used on a ``DedicatedThread``. A call ends soon after its task is cancelled. After
/// an error, a transaction may still be open.
protocol DatabaseSession: AnyObject, TransactionLister {
    /// The name of the connector, the name of the product, and its usual port.
    static var product: (connector: String, name: String, port: Int) { get }
    /// The options of a source that only this database has.
    static var ownOptions: [ConnectorOption] { get }

    /// - Parameter hosts: the addresses of the server, which are tried in turn.
    init(_ access: DatabaseAccess, hosts: [String]) throws(ConnectorError)

    var version: String { get }
    /// Returns a text that distinguishes this server from every other server.
    func identity() throws(ConnectorError) -> String

    // MARK: Statements

    @discardableResult func query(_ statement: String) throws(ConnectorError) -> [[String?]]
    /// Adds the rows of a query to `rows`. Returns false if the encoder grows beyond `bytesMax` and cannot make room.
    /// The session is then of no more use.
    func read(_ select: String, into rows: RowEncoder, bytesMax: Int) throws(ConnectorError) -> Bool
    /// Reads a table's description from the catalogue. Returns nil if there is no such table.
    func describe(_ name: String) throws(ConnectorError) -> RemoteTable?
    /// The users' tables, with only their names. Partitions and views are left out.
    func tables() throws(ConnectorError) -> [RemoteTable]

    func quoted(_ name: String) -> String
    /// Returns an SQL expression that gives the column's value as the text that ``RowEncoder`` expects.
    func value(of column: RemoteColumn) -> String
    /// An expression whose value is a literal for the column's value.
    func literal(of column: RemoteColumn) -> String
    /// Returns a condition that an index can serve: `(columns) > (literals)` with `isAfter`, and otherwise `<=`.
    func condition(_ columns: [RemoteColumn], isAfter: Bool, _ literals: [String]) -> String
    /// Returns an SQL expression for `time` minus `microseconds`.
    func earlier(_ time: String, microseconds: Int64) -> String
    /// An expression for the present, as a column of times would have it.
    func now(for column: RemoteColumn) -> String
    /// An expression for the first 48 bits of the MD5 of these values, or in MySQL of their SHA-256. They should be
    /// spelled as our columns spell them. The byte 1 stands between them, and the byte 2 for NULL.
    func hash(of fields: [TableBinding.Field]) -> String

    // MARK: Capture

    /// Lists the settings and rights that are missing for capturing changes, each with its remedy.
    func missing(toCapture table: RemoteTable?, _ options: OptionValues) throws(ConnectorError) -> [String]
    /// Waits until new snapshots see every transaction on the table that the change stream may already have delivered,
    /// or will never deliver.
    func awaitWriters(of table: RemoteTable) async throws(ConnectorError)
    /// Begins a transaction that reads the table at one moment.
    ///
    /// - Parameter isExact: whether the result must report every transaction that the read sees. Otherwise it may
    /// report fewer.
    func beginSnapshot(of table: RemoteTable, isExact: Bool) async throws(ConnectorError) -> DatabaseSnapshot
    /// Ends the snapshot's transaction. Returns an offset that the stream will reach, and that comes after every
    /// transaction that the snapshot has seen.
    func endSnapshot() throws(ConnectorError) -> UInt64
    /// Where the server's log ends, for a reader who must see all that is committed.
    func sourceEnd() throws(ConnectorError) -> SourceEnd
    /// Makes a change stream. It queries the catalogue through this session, and reads the database's log through a
    /// connection of its own.
    func stream(named name: String, slot: String, _ options: OptionValues) -> any ChangeStream

    // MARK: Sinks

    static var spelling: SQLSpelling { get }
    /// Whether the last error blames the values of a row.
    var hasRefusedRow: Bool { get }
    /// Whether the last error was the violation of a unique constraint.
    var hasMetDuplicate: Bool { get }
    /// How many rows the last statement has changed.
    var changedCount: Int { get }
    /// Returns the schema in which a table is looked up if its name has no schema.
    func standardSchema() throws(ConnectorError) -> String
    /// Returns the SQL type for a column of a new table.
    ///
    /// - Parameter keyCount: the number of key columns if `column` is one of them, and otherwise 0.
    func typeName(for column: ColumnSchema, keyCount: Int) -> String
    /// The part of an `ALTER TABLE` that changes only a column's type.
    func widening(_ column: RemoteColumn, of table: RemoteTable, to type: String) throws(ConnectorError) -> String
    /// Finds out what a sink must know about `table`. `key` names the sink's key columns, and `others` its other
    /// columns.
    func traits(of table: RemoteTable, key: [String], others: [String]) throws(ConnectorError) -> TargetTraits
    /// Returns the clause that makes an `INSERT` replace the rows with the same key, and no other rows.
    func upsertClause(key: [String], others: [String], in table: RemoteTable) -> String
    /// Returns a statement that deletes only one of the rows for which a condition holds.
    func deletion(ofOne condition: String, from table: String) -> String
    /// What the user lacks for writing to a table, or for creating it if it is not there.
    func missing(toWrite table: RemoteTable, exists: Bool) throws(ConnectorError) -> [String]
}

extension DatabaseSession {
    /// The first row of an answer, with empty texts for NULL.
    func row(_ statement: String, count: Int) throws(ConnectorError) -> [String] {
        guard let row: [String?] = try query(statement).first, row.count >= count else {
            throw ConnectorError("\(Self.product.name) has no answer to \(statement.prefix(200))")
        }
        return row.map { $0 ?? "" }
    }

    func name(of table: RemoteTable) -> String { quoted(table.schema) + "." + quoted(table.name) }

    func source(_ table: RemoteTable) -> String { (table.excludesChildren ? "ONLY " : "") + name(of: table) }

    func select(_ fields: [TableBinding.Field], from table: RemoteTable, where conditions: [String]) -> String {
        "SELECT \(fields.map { value(of: $0.remote) }.joined(separator: ", ")) FROM \(source(table))"
            + Self.filter(conditions)
    }

    /// The literals of the last row among the first `count` in this order. nil if there are fewer.
    func bound(
        of table: RemoteTable, by order: [RemoteColumn], where conditions: [String], count: Int
    ) throws(ConnectorError) -> [String]? {
        let names: String = order.map { quoted($0.name) }.joined(separator: ", ")
        let last: String =
            "SELECT \(names) FROM \(source(table))\(Self.filter(conditions)) ORDER BY \(names) LIMIT 1 OFFSET \(count - 1)"
        let literals: String = order.map { literal(of: $0) }.joined(separator: ", ")
        return try query("SELECT \(literals) FROM (\(last)) AS bound").first?.map { $0 ?? "NULL" }
    }

    /// The conditions for the rows after one bound, up to another.
    func range(_ order: [RemoteColumn], after: [String]?, upTo end: [String]? = nil) -> [String] {
        [after.map { condition(order, isAfter: true, $0) }, end.map { condition(order, isAfter: false, $0) }]
            .compactMap { $0 }
    }

    private static func filter(_ conditions: [String]) -> String {
        conditions.isEmpty ? "" : " WHERE " + conditions.joined(separator: " AND ")
    }
}

/// What a sink must know of its table, besides the columns.
struct TargetTraits: Sendable {
    /// Whether a unique index covers exactly the sink's key, so that a row can be changed with an upsert.
    var upserts: Bool = false
    /// Whether many rows may go through a temporary table.
    var allowsTemporaryTables: Bool = false
    /// A foreign key that keeps a row from being deleted and inserted again.
    var referrer: String?
    /// For each column of a foreign key to the table itself: the key's name, the column, and the one that it refers to.
    var selfReferences: [[String?]] = []
    /// The columns whose values the database computes with each write.
    var computed: [String] = []
    /// For each column that treats different texts as equal, an expression that compares the texts exactly.
    var exact: [String: String] = [:]
    /// For each column that rounds values, its type as `CAST` names it.
    var casts: [String: String] = [:]
}

/// Tells which transactions were visible to a read of the database.
struct DatabaseSnapshot: Sendable {
    /// Returns whether the read has seen the transaction with this id, which ends at this offset.
    let sees: @Sendable (_ id: UInt32, _ end: UInt64) -> Bool
}

/// A place in a database's log, between two transactions. This is a stored format.
struct StreamPosition: Sendable, Equatable, Codable {
    var server: String
    var offset: UInt64
    /// Distinguishes the offset's log file from an earlier file of the same name. The value is 0 if it is not known.
    var file: UInt64 = 0
    /// The transactions before this position, or nil unless the database's log names them all.
    var gtids: GTIDs?
    /// The last commit before this position, which a server with another history does not have. It is nil if not known.
    var last: Commit?

    /// Identifies a commit. Both numbers are 0 if there is no commit.
    struct Commit: Sendable, Equatable, Codable {
        var offset: UInt64 = 0
        var time: Int64 = 0
    }
}

/// Delivers the committed changes of a database in the order of their commits: a replication slot in PostgreSQL, and
/// the binary log in MySQL.
///
/// A ``Capture`` reads transactions from the stream into its ``CapturedTables``, appends them to the log together with
/// ``position``, and confirms the offset once the log has synced it.
protocol ChangeStream: AnyObject {
    /// Whether another installation of Dataprism reads this stream. That happens if one installation was started from a
    /// copy of the other's log.
    ///
    /// - Parameter offset: the stream offset that Dataprism's log has reached. This installation's earlier tasks cannot
    /// have confirmed more.
    func hasOtherOwner(beyond offset: UInt64?) async throws(ConnectorError) -> Bool
    /// Starts the stream at `position`, and returns nil. If that is impossible, the stream starts at the end of the
    /// database's log, and the reason is returned.
    ///
    /// - Parameter willWait: is called with that reason before the stream discards the changes that the server has
    /// kept, and waits for a new starting point.
    func open(at position: StreamPosition?, server: String, willWait: (String) async throws(ConnectorError) -> Void)
        async throws(ConnectorError)
        -> String?
    /// Translates a position of another server into this server's log. Returns nil unless this server is a replica of
    /// the other.
    func find(_ other: StreamPosition, on server: String) throws(ConnectorError) -> StreamPosition?
    /// The position after the last transaction that was read.
    var position: StreamPosition { get }
    /// Adds whole transactions to their tables. Returns when it has added some and no more are waiting, when the tables
    /// are full, or after about `timeout`. If more are waiting, the result is the commit time of the last transaction
    /// read.
    func read(into tables: CapturedTables, timeout: Duration) async throws(ConnectorError) -> Int64?
    /// Tells the server that it may discard the changes before this offset.
    func confirm(_ offset: UInt64) throws(ConnectorError)
    /// Returns the offset at which the database's log ends now.
    func end() throws(ConnectorError) -> UInt64
    /// How much of its log the server keeps for this stream.
    func heldBytes() throws(ConnectorError) -> Int64?
    /// Whether the stream tells when a table is altered.
    var tellsAlterations: Bool { get }
    /// Returns a text for each table that changes with every alteration that the stream does not report. This is much
    /// cheaper than describing the tables.
    func fingerprints(of names: [String]) throws(ConnectorError) -> [String]
    /// When the stream first saw a sign that a table may have lost its key, so that ``tablesWithoutIdentity()`` should
    /// be called again. The value is nil without such a sign.
    var keysInDoubtSince: ContinuousClock.Instant? { get }
    /// When the stream first saw a sign that a table may have been altered, so that ``fingerprints(of:)`` should be
    /// called again. The value is nil without such a sign.
    var tablesInDoubtSince: ContinuousClock.Instant? { get }
    /// Whether an unreported alteration of a table may have committed before the last delivered transaction.
    var mayHideAlteration: Bool { get }
    /// Clears the signs of alterations. Call it before the fingerprints of all tables are read.
    func beginLookAtTables() throws(ConnectorError)
    /// Follows the server's settings. Call it now and then.
    func checkServer() throws(ConnectorError)
    /// Records in the binding which partitions were attached or removed while empty, so that they cause no new copy of
    /// the table. Call it before the binding follows this description. Returns false if a partition may have brought
    /// rows that the stream lacks.
    func excusePartitions(of table: RemoteTable, in binding: inout TableBinding) throws(ConnectorError) -> Bool
    /// Records which partitions are empty, because removing those needs no new copy of the table. Call it after
    /// ``include(_:)``.
    func noteEmptyPartitions(in binding: inout TableBinding, after old: RemoteTable) throws(ConnectorError)
    /// Makes the server log a table's changes, in a way that never makes a statement of the database's users fail.
    /// Returns a text that stays the same as long as the server logs these changes without a gap.
    func include(_ table: RemoteTable) throws(ConnectorError) -> String
    /// Describes the changes, of whichever table, that the database's log may lack.
    func caveat() throws(ConnectorError) -> String?
    /// The ids of the tables whose updates the server refuses until they are included anew.
    func tablesWithoutIdentity() throws(ConnectorError) -> [UInt32]
    /// Lets the server accept the updates of such a table again, if it cannot be included anew.
    func excludeUpdates(of id: UInt32) throws(ConnectorError)
    /// Undoes ``include(_:)`` for all other tables.
    func keepOnly(_ tables: [RemoteTable]) throws(ConnectorError)
    /// Removes everything that the stream has created on the server.
    func remove() async throws(ConnectorError)
}

/// Default implementations for a stream that reports alterations of tables itself.
extension ChangeStream {
    var keysInDoubtSince: ContinuousClock.Instant? { nil }
    var tablesInDoubtSince: ContinuousClock.Instant? { nil }
    var mayHideAlteration: Bool { false }
    func beginLookAtTables() {}
    func checkServer() {}
    func excusePartitions(of table: RemoteTable, in binding: inout TableBinding) -> Bool { true }
    func noteEmptyPartitions(in binding: inout TableBinding, after old: RemoteTable) {}
}
