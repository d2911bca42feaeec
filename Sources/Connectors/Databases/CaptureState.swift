/// What change data capture must remember across a restart about one database table: how its columns map to those of
/// the source's table in Dataprism ("our" columns), and how far the *copy* of its existing rows has come. Offsets refer
/// to the database's change stream, unless they are said to be ours.
///
/// Dataprism's log stores the state under the name `table/TOPIC`, atomically with the records that it covers. This is a
/// stored format.
struct CaptureState: Sendable, Equatable, Codable {
    /// How far a copy has come.
    struct Copy: Sendable, Equatable, Codable {
        /// The literals of the last key that was copied, and the ids of their columns.
        var after: [String]?
        var order: [Int] = []
        var rows: Int64 = 0
        /// The end offsets of our table's partitions before the first chunk. Rows below them are older than the copy.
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
        /// Set if the table has missed no change, and is read again only for columns that queries do not see yet.
        var isForNewColumns: Bool?
        /// Set if the user has ordered the copy for a table that has missed no change. Look-ups then need not wait for
        /// the copy.
        var hasAllChanges: Bool?

        /// Whether the rows that queries see stay correct during the copy.
        var keepsRowsRight: Bool { only != nil || isForNewColumns == true }

        /// Whether the copy must keep the old rows that it cannot replace. A first copy, as after a reset, need not,
        /// and is recognised by ``isShared``.
        var protectsRows: Bool { isShared != true && (ends ?? []).contains { $0 > 0 } }
    }

    var server: String
    var binding: TableBinding
    /// Transactions before this offset are skipped, because the copy has their effects.
    var since: UInt64
    /// Where the database's log ended when the table was described.
    var described: UInt64
    /// The columns of the stream's last rows, if it names them.
    var sent: [RemoteColumn] = []
    /// The progress of the table's copy, or nil if the table has all its rows.
    var copy: Copy?
    /// Whether changes were left out, so that the table must be copied when it can be read again.
    var hasGap: Bool = false
    /// The names of our columns when the table was described, as ``TableSchema/columnMarks`` gives them.
    var columns: [String]?
    /// The names of the columns that the database's table has got since it was first described, and that we do not
    /// read.
    var added: [String]?
    /// What ``ChangeStream/include(_:)`` has last returned.
    var inclusion: String?
    /// The names of our columns that are narrower than the database's.
    var narrow: [String]?
    var numbering: RowNumbers.Start?
    /// The hashes of the keys whose newest rows became dead letters. See ``RowEncoder/refused``.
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
