/// The state of a captured table that must survive a restart, such as its column mapping and the progress of its copy.
/// The log stores the state as the position `table/TOPIC`. This is a stored format.
struct CaptureState: Sendable, Equatable, Codable {
    /// How far a copy has come.
    struct Copy: Sendable, Equatable, Codable {
        /// The literals of the last key that was copied, and the ids of their columns.
        var after: [String]?
        var order: [Int] = []
        var rows: Int64 = 0
        /// Where our partitions ended before the first chunk.
        var ends: [Int64]?
        /// Whether another copy must follow.
        var repeats: Bool?
        /// Whether other nodes may read chunks, and how many rows they have read.
        var isShared: Bool?
        var lentRows: Int64?
        /// Whether a chunk of another node may bring back a row that the stream has deleted.
        var mayRevive: Bool?
        /// If set, the copy reads only the rows that have a value in one of the columns with these ids, and removes no
        /// rows.
        var only: [Int]?
        /// Set if the table has missed no change, and is read again only for columns that do not serve yet.
        var isForNewColumns: Bool?
        /// Set if the user has ordered the copy for a table that has missed no change. Look-ups then need not wait for
        /// the copy.
        var hasAllChanges: Bool?

        /// Whether the rows that queries see stay correct during the copy.
        var keepsRowsRight: Bool { only != nil || isForNewColumns == true }

        /// Whether the copy must keep the rows that it cannot replace. Only a first copy, as after a reset, is shared.
        var protectsRows: Bool { isShared != true && (ends ?? []).contains { $0 > 0 } }
    }

    var server: String
    var binding: TableBinding
    /// Transactions before this offset are left to the copy.
    var since: UInt64
    /// Where the database's log ended when the table was described.
    var described: UInt64
    /// The columns of the stream's last rows, if it names them.
    var sent: [RemoteColumn] = []
    /// The progress of the table's copy, or nil if the table has all its rows.
    var copy: Copy?
    /// Whether changes were left out, so that the table must be copied when it can be read again.
    var hasGap: Bool = false
    /// The marks of our columns when the table was described.
    var columns: [String]?
    /// The names of the columns that the database's table has got since it was first described, and that we do not
    /// read.
    var added: [String]?
    /// What ``ChangeStream/include(_:)`` has last returned.
    var inclusion: String?
    /// The names of our columns that are narrower than the database's.
    var narrow: [String]?
    var numbering: RowNumbers.Start?
    /// See ``RowEncoder/refused``.
    var refused: Set<UInt64>?
    /// The reason why the newest copy must not remove rows, if there is one.
    var misfit: SchemaMismatch?
    /// Whether the stream has had a column that the catalogue did not show.
    var hasMissedColumn: Bool?
    /// Whether the table gets no changes, for example until the change of a column is accepted.
    var isStopped: Bool?
    /// Why a table without a key may lack rows, until the user accepts that.
    var lack: String?
}
