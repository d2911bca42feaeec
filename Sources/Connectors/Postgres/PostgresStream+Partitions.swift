internal import Actors

/// Avoids copying a whole PostgreSQL table again when somebody attaches or removes an empty partition.
///
/// A source follows a table through the write-ahead log, which does not show the rows that come or go with a partition.
/// So such a change needs a new copy, unless the partition is proved to have been empty. These methods inspect the
/// partitions' files for that proof, and remember which partitions are empty. A proof that the stream must still
/// confirm is stored as a *claim* (``PartitionFacts/Claim``).
extension PostgresStream {
    /// What a partition's file shows.
    private struct Inspection {
        let name: String
        /// Whether the file that was described has no pages, so not even rows that were deleted or are not committed.
        let isEmpty: Bool
        /// Whether the partition has had this file ever since it was attached.
        let hasSameFile: Bool
        /// An offset after all transactions that had committed when the file was inspected.
        let offset: UInt64
    }

    func excusePartitions(of table: RemoteTable, in binding: inout TableBinding) throws(ConnectorError) -> Bool {
        let old: RemoteTable = binding.table
        guard !table.excludesChildren, table.id == old.id else { return true }
        var facts: PartitionFacts = binding.partitions ?? PartitionFacts()
        var excused: [String] = old.files.keys.filter { table.files[$0] == nil && facts.empty.contains($0) }
        // A partition that was created as one, and has kept its first file, needs no proof.
        let doubtful: [String] = table.files.keys.filter { id in
            old.files[id] == nil
                ? table.attached.contains(id) || table.files[id] != id
                : facts.empty.contains(id) && table.placement(ofPartition: id) != old.placement(ofPartition: id)
        }
        let inspections: [String: Inspection] = try inspect(doubtful, of: table) ?? [:]
        for id in doubtful {
            let isNew: Bool = old.files[id] == nil
            guard let found: Inspection = inspections[id] else { return false }
            if found.isEmpty, found.hasSameFile || !isNew {
                facts.claims.append(PartitionFacts.Claim(partition: id, writer: nil, deadline: found.offset))
            } else if isNew, let writer: UInt32 = try firstWriter(of: id, named: found.name, in: table) {
                facts.claims.append(
                    PartitionFacts.Claim(partition: id, writer: writer, deadline: try session.wakeStreams()))
            } else {
                return false
            }
            excused.append(id)
        }
        if !doubtful.isEmpty { binding.partitions = facts }
        binding.adopt(partitions: excused, of: table)
        return true
    }

    func noteEmptyPartitions(in binding: inout TableBinding, after old: RemoteTable) throws(ConnectorError) {
        let table: RemoteTable = binding.table
        guard !table.excludesChildren else { return binding.partitions = nil }
        var facts: PartitionFacts = binding.partitions ?? PartitionFacts()
        // The stream names a partition once in a session, and once more after each statement that has altered it.
        let watched: [String] = table.files.keys.filter { id in
            facts.empty.contains(id) || !decoder.hasNamed(id)
                || table.id == old.id && table.placement(ofPartition: id) != old.placement(ofPartition: id)
        }
        let inspections: [String: Inspection]? = try inspect(watched, of: table)
        // A partition that was dropped a moment ago keeps its former state.
        facts.empty = Set(
            watched.filter { inspections != nil && inspections?[$0]?.isEmpty ?? facts.empty.contains($0) })
        binding.partitions = facts
    }

    /// Inspects partitions, and leaves out those that are gone. Returns nil if the server refuses, as it does when a
    /// partition is locked.
    private func inspect(_ ids: [String], of table: RemoteTable) throws(ConnectorError) -> [String: Inspection]? {
        guard !ids.isEmpty else { return [:] }
        // The access method 2 is the heap. Other methods may keep their rows elsewhere.
        let rows: [[String?]]? = try attempt(
            """
            SELECT c.oid, c.oid::regclass,
                CASE WHEN relpages > 0 OR relam <> 2 THEN 1 ELSE pg_relation_size(c.oid) END, pg_relation_filenode(c.oid),
                relfilenode = c.oid OR c.xmin = (SELECT i.xmin FROM pg_inherits i WHERE inhrelid = c.oid LIMIT 1),
                CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_insert_lsn() END - '0/0'
            FROM pg_class c WHERE c.oid = ANY ('{\(ids.joined(separator: ","))}')
            """)
        guard let rows else { return nil }
        var found: [String: Inspection] = [:]
        for row in rows {
            guard let id = row[0], let name = row[1], let size = row[2], let file = row[3] else { continue }
            found[id] = Inspection(
                name: name, isEmpty: size == "0" && file == table.files[id], hasSameFile: row[4] == "t",
                offset: row[5].flatMap { UInt64($0) } ?? .max)
        }
        return found
    }

    /// Returns the transaction that wrote the first row that a partition has ever had, if it began after the
    /// transaction that attached the partition.
    ///
    /// That row has the first place of the first page, until `VACUUM` frees the place, which also sets `relpages`.
    private func firstWriter(of id: String, named name: String, in table: RemoteTable) throws(ConnectorError) -> UInt32?
    {
        let rows: [[String?]]? = try attempt(
            """
            SELECT first.xmin FROM ONLY \(name) first, pg_class c WHERE first.ctid = '(0,1)' AND first.tableoid = c.oid
            AND c.oid = \(id) AND relpages = 0 AND relam = 2 AND pg_relation_filenode(c.oid) = c.oid
            """)
        guard let writer: UInt32 = rows?.first?[0].flatMap({ UInt32($0) }),
            let links: String = table.versions?[RemoteTable.versionName(ofPartition: id)]
        else { return nil }
        let isLater: Bool = links.split(separator: " ").allSatisfy {
            Int32(bitPattern: writer &- (UInt32($0) ?? writer)) > 0
        }
        return isLater ? writer : nil
    }

    /// Runs a statement and returns its rows, or nil if the server refuses the statement.
    private func attempt(_ statement: String) throws(ConnectorError) -> [[String?]]? {
        do { return try session.query(statement) } catch {
            guard session.code != nil, error != .cancelled else { throw error }
            return nil
        }
    }
}
