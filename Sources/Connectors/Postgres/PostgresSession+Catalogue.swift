internal import Actors
internal import CPQ
internal import Dataflow

// The queries of PostgreSQL's catalogue. They describe tables, with their keys and partitions, and find the settings,
// rights and publications that a source or a sink lacks. None of these queries waits for a table's lock.

extension PostgresSession {
    /// An expression for the id of the table with this name. NULL if there is none.
    func id(ofTable name: String) -> String {
        let parts: [String] = RemoteTable.parts(of: name)
        guard parts.count <= 2 else { return "NULL::oid" }
        let (exact, folded): (String, String) = (
            literal(parts.map(quoted).joined(separator: ".")),
            literal(parts.map { quoted($0.lowercased()) }.joined(separator: "."))
        )
        return "coalesce(to_regclass(\(exact)), to_regclass(\(folded)))::oid"
    }

    func tables() throws(ConnectorError) -> [RemoteTable] {
        try texts(
            of: """
                SELECT nspname, relname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
                WHERE relkind IN ('r', 'p') AND NOT relispartition AND nspname !~ '^(pg_|information_schema$)' ORDER BY 1, 2
                """, count: 2
        ).map { RemoteTable(schema: $0[0] ?? "", name: $0[1] ?? "") }
    }

    /// Describes a table as of a single moment. Otherwise one description could have a rewrite's new file and the next
    /// its new column, and the rewrite would look harmless in both.
    func describe(_ name: String) throws(ConnectorError) -> RemoteTable? {
        guard PQtransactionStatus(handle) != PQTRANS_IDLE else {
            try query("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")
            let table: RemoteTable?
            do { table = try describe(name) } catch {
                guard code == .untranslatableCharacter else { throw error }
                try query("ROLLBACK")
                throw ConnectorError(
                    "a name, a default or a label of \(name) cannot be read, so change it in the database: \(error.message)",
                    isMissing: true)
            }
            try query("COMMIT")
            return table
        }
        let found: [[String?]] = try query(
            """
            SELECT c.oid, nspname, relname, relkind, relpersistence, relreplident,
                (SELECT min(inhrelid)::regclass FROM pg_inherits WHERE inhparent = c.oid), relnatts,
                \(virtualColumnInIdentity)
            FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE c.oid = \(self.id(ofTable: name))
            """)
        guard let head: [String] = found.first?.map({ $0 ?? "" }), let id: UInt32 = UInt32(head[0]) else { return nil }
        var table: RemoteTable = RemoteTable(schema: head[1], name: head[2], id: id)
        table.excludesChildren = head[3] == "r"
        table.columns = try columns(of: id)
        let key: Key = try key(of: id)
        table.key = key.names
        (table.uniques, table.versions) = (try uniqueIndexes(of: id), try labelVersions(of: id))
        // While a key was away, rows may have shared it. With REPLICA IDENTITY FULL, the log does not tell.
        table.versions?["key"] = key.id
        try addPartitions(to: &table, isPartitioned: head[3] == "p")
        table.fillings = try fillings(of: table)
        table.lastID = Int(head[7])
        // A later partition would have no identity, and the server would refuse to update it.
        if head[3] == "p", !key.isPrimary { table.identity = [] }
        if !head[8].isEmpty {
            table.identity = []
            table.identityProblem =
                "\(table.fullName) has REPLICA IDENTITY FULL and the virtual generated column \"\(head[8])\", so PostgreSQL would "
                + "refuse every UPDATE and DELETE of it if these were published. Give the table a primary key and REPLICA "
                + "IDENTITY DEFAULT, or replace the column by a STORED one, or poll the table with the option cursor"
        }
        if !["r", "p"].contains(head[3]) || head[4] != "p" {
            table.obstacle =
                "\(table.fullName) is not a table whose changes are in the write-ahead log: poll it, with the option cursor"
        } else if key.isDeferred {
            table.obstacle =
                "the key of \(table.fullName) is deferrable, so the log does not tell its rows apart: poll it"
        } else if table.excludesChildren, !head[6].isEmpty {
            table.caveat =
                "the rows of tables that inherit from \(table.fullName), such as \(head[6]), are left out: "
                + "give each child a source, and combine them in a view with UNION ALL"
        } else if table.identity.isEmpty, table.identityProblem == nil {
            table.caveat =
                "\(table.fullName) has no key, so only inserted rows come. Updates and deletions are not seen"
                + (table.excludesChildren
                    ? ": run ALTER TABLE \(self.name(of: table)) REPLICA IDENTITY FULL, and create the source anew"
                    : "")
        }
        return table
    }

    /// Whether the server refuses to update a published table unless the publication has all generated columns of the
    /// table's replica identity.
    var checksGeneratedColumns: Bool { PQserverVersion(handle) >= 180_000 }

    static let generatedColumnsOption: String = "publish_generated_columns = stored"

    /// What each publication of captured tables needs after its `WITH`.
    var publicationOptions: String {
        "publish_via_partition_root" + (checksGeneratedColumns ? ", " + Self.generatedColumnsOption : "")
    }

    /// An expression for the name of a virtual generated column in the replica identity of the table `c`, or of one of
    /// its partitions. No publication can have such a column. NULL if there is none.
    var virtualColumnInIdentity: String {
        guard checksGeneratedColumns else { return "NULL::text" }
        return """
            (SELECT min(attname) FROM pg_attribute WHERE attrelid = c.oid AND attgenerated = 'v' AND EXISTS (
                WITH RECURSIVE tree AS (SELECT c.oid AS id UNION ALL
                    SELECT inhrelid FROM tree JOIN pg_inherits ON inhparent = id WHERE c.relkind = 'p')
                SELECT FROM tree JOIN pg_class part ON part.oid = id WHERE part.relkind = 'r' AND part.relreplident = 'f'))
            """
    }

    private func columns(of id: UInt32) throws(ConnectorError) -> [RemoteColumn] {
        var isLogged: String = "attgenerated = ''"
        if let publication: String = access.publication, PQserverVersion(handle) >= 150_000 {
            isLogged +=
                " AND NOT EXISTS (SELECT FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid "
                + "WHERE prrelid = attrelid AND pubname = \(literal(publication)) AND attnum <> ALL (prattrs::int2[]))"
        }
        // Follows domains and one array down to a plain type.
        return try query(
            """
            WITH RECURSIVE steps AS (
                SELECT attnum, atttypid AS type, atttypmod AS modifier, false AS is_array, 0 AS depth
                FROM pg_attribute WHERE attrelid = \(id) AND attnum > 0 AND NOT attisdropped
                UNION ALL
                SELECT attnum, CASE WHEN typtype = 'd' THEN typbasetype ELSE typelem END,
                    CASE WHEN typtype = 'd' THEN typtypmod ELSE modifier END, is_array OR typtype <> 'd', depth + 1
                FROM steps JOIN pg_type t ON t.oid = type
                WHERE typtype = 'd' OR typinput = 'array_in'::regproc AND typdelim = ',' AND NOT is_array)
            SELECT DISTINCT ON (attnum) attnum, attname, format_type(atttypid, atttypmod), \(isLogged), a.xmin,
                \(PostgresColumnType.expressions)
            FROM steps JOIN pg_attribute a USING (attnum) WHERE attrelid = \(id) ORDER BY attnum, depth DESC
            """
        ).map { (row: [String?]) throws(ConnectorError) -> RemoteColumn in
            let row: [String] = row.map { $0 ?? "" }
            let type = try PostgresColumnType(Array(row[5...]))
            return RemoteColumn(
                name: row[1], id: Int(row[0]) ?? 0, declared: row[2], type: type.type, modifier: type.modifier,
                isLogged: row[3] == "t", stamp: row[4], postgresOwnType: type.ownType)
        }
    }

    private func fillings(of table: RemoteTable) throws(ConnectorError) -> [Int: String?]? {
        let rows: [[String?]] = try query(
            """
            SELECT attname, CASE WHEN count(DISTINCT text) = 1 AND bool_and(atthasmissing) THEN min(text) END
            FROM pg_attribute, array_to_string(attmissingval, '') text
            WHERE attrelid = ANY ('{\(table.files.keys.joined(separator: ","))}') AND NOT attisdropped
            GROUP BY attname HAVING bool_or(atthasmissing)
            """)
        var found: [Int: String?] = [:]
        for row in rows {
            if let column: RemoteColumn = table[row[0] ?? ""] { found[column.id] = .some(row[1]) }
        }
        return found.isEmpty ? nil : found
    }

    private typealias Key = (names: [String], isPrimary: Bool, isDeferred: Bool, id: String?)

    /// The replica identity's index, or the primary key, or a unique index without NULLs.
    private func key(of id: UInt32) throws(ConnectorError) -> Key {
        // Since version 18, a column may be NOT NULL only for new rows.
        let rows: [[String?]] = try query(
            """
            SELECT attname, indisprimary, indimmediate, coalesce((SELECT min(oid) FROM pg_constraint
                WHERE conrelid = indrelid AND conindid = indexrelid AND contype <> 'f'), indexrelid) FROM (
                SELECT * FROM pg_index i WHERE indrelid = \(id) AND indisunique AND indisvalid AND indpred IS NULL
                AND indexprs IS NULL AND NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = indrelid
                    AND attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1]) AND (NOT attnotnull OR EXISTS (
                        SELECT FROM pg_constraint WHERE conrelid = attrelid AND contype = 'n' AND NOT convalidated
                        AND conkey[1] = attnum)))
                ORDER BY indisreplident DESC, indisprimary DESC, indexrelid LIMIT 1) i,
                unnest(indkey::int2[]) WITH ORDINALITY k (number, place), pg_attribute
            WHERE attrelid = indrelid AND attnum = number AND place <= indnkeyatts ORDER BY place
            """)
        return (rows.compactMap { $0[0] }, rows.first?[1] == "t", rows.first?[2] == "f", rows.first?[3])
    }

    private func uniqueIndexes(of id: UInt32) throws(ConnectorError) -> [[String]] {
        try query(
            """
            SELECT string_agg(attname, E'\\x01' ORDER BY attnum) FROM pg_index JOIN pg_attribute ON attrelid = indrelid
                AND attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1])
            WHERE indrelid = \(id) AND indisunique AND indisvalid AND indpred IS NULL AND indexprs IS NULL
            GROUP BY indexrelid ORDER BY 1
            """
        ).map { $0[0]?.split(separator: "\u{1}").map { String($0) } ?? [] }
    }

    /// Returns the labels of the table's enums, by their ids. They are tracked because renaming a label changes all
    /// rows that have it.
    private func labelVersions(of id: UInt32) throws(ConnectorError) -> [String: String] {
        let rows: [[String?]] = try query(
            """
            SELECT 'label ' || e.oid, enumlabel FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
            JOIN pg_enum e ON enumtypid IN (t.oid, typelem, typbasetype) WHERE attrelid = \(id)
            """)
        return Dictionary(rows.map { ($0[0] ?? "", $0[1] ?? "") }) { first, _ in first }
    }

    /// Adds the table's partitions, and limits its replica identity to the columns that all partitions name.
    ///
    /// Attaching a table rewrites the catalogue entries of all its columns, but not those of its system columns. So if
    /// one command has written entries of both kinds, the partition was created as a partition, and was empty then.
    private func addPartitions(to table: inout RemoteTable, isPartitioned: Bool) throws(ConnectorError) {
        let rows: [[String?]] = try query(
            """
            WITH RECURSIVE tree AS (SELECT \(table.id)::oid AS id, false AS attached, '' AS links UNION ALL
                SELECT inhrelid, attached OR NOT EXISTS (
                    SELECT FROM pg_attribute a JOIN pg_attribute s USING (attrelid) WHERE attrelid = inhrelid
                    AND a.attnum > 0 AND s.attnum = -1 AND a.xmin = s.xmin AND a.cmin = s.cmin), links || i.xmin || ' '
                FROM tree JOIN pg_inherits i ON inhparent = id WHERE \(isPartitioned))
            SELECT id, relfilenode, attached, (
                SELECT string_agg(attname, E'\\x01') FROM pg_attribute WHERE attrelid = id AND attnum > 0
                AND NOT attisdropped AND (relreplident = 'f' OR EXISTS (
                    SELECT FROM pg_index WHERE indrelid = id AND indimmediate AND indisvalid
                    AND attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1])
                    AND (relreplident = 'd' AND indisprimary OR relreplident = 'i' AND indisreplident)))),
                links, CASE WHEN relkind <> 'r' OR relpersistence <> 'p' THEN relname END
            FROM tree JOIN pg_class c ON c.oid = id WHERE relkind <> 'p' ORDER BY id
            """)
        table.identity = rows.isEmpty ? table.key : table.columns.map(\.name)
        for row in rows {
            table.files[row[0] ?? ""] = row[1] ?? ""
            table.versions?[RemoteTable.versionName(ofPartition: row[0] ?? "")] = row[4]
            if let name: String = row[5] {
                table.obstacle =
                    "the partition \(name) of \(table.fullName) has no log: poll it, with the option cursor"
            }
            if row[2] == "t" { table.attached.append(row[0] ?? "") }
            let named: [Substring] = row[3]?.split(separator: "\u{1}") ?? []
            table.identity.removeAll { !named.contains($0[...]) }
        }
    }

    func missing(toCapture table: RemoteTable?, _ options: OptionValues) throws(ConnectorError) -> [String] {
        guard PQserverVersion(handle) >= 130_000 else { return ["capturing changes needs PostgreSQL 13 or later"] }
        let user: String = quoted(access.user)
        let facts: [String] = try row(
            """
            SELECT current_setting('wal_level'), current_setting('max_replication_slots'),
                current_setting('max_wal_senders'), rolsuper OR rolreplication OR EXISTS (
                    SELECT FROM pg_roles r WHERE rolname = 'rds_replication' AND pg_has_role(r.oid, 'member')),
                has_database_privilege(current_database(), 'CREATE'), pg_is_in_recovery()
            FROM pg_roles WHERE rolname = current_user
            """, count: 6)
        var missing: [String] = options.text("slot").flatMap(SlotClaim.problem).map { [$0] } ?? []
        if facts[0] != "logical" {
            missing.append("wal_level is \(facts[0]): run ALTER SYSTEM SET wal_level = logical, and restart the server")
        }
        for (name, value) in [("max_replication_slots", facts[1]), ("max_wal_senders", facts[2])] where value == "0" {
            missing.append("\(name) is 0: run ALTER SYSTEM SET \(name) = 10, and restart the server")
        }
        if facts[3] != "t" { missing.append("the user may not replicate: run ALTER ROLE \(user) REPLICATION") }
        let publication: String? = options.text("publication")
        if facts[5] == "t", publication == nil || PQserverVersion(handle) < 160_000 {
            missing.append(
                "the server is a standby: connect to its primary. From PostgreSQL 16 on, you can also create a publication "
                    + "there, and name it in the option publication")
        }
        if publication == nil, facts[4] != "t" {
            missing.append(
                "the user may not create publications: run GRANT CREATE ON DATABASE \(quoted(access.database)) TO \(user), "
                    + "or name one in the option publication")
        }
        // Publishing a table with such a problem would harm the database's users, so no advice says how.
        guard let table, table.identityProblem == nil else { return missing }
        if let publication { return missing + (try lacks(table, in: publication).map { [$0] } ?? []) }
        let owner: [String] = try row(
            "SELECT pg_has_role(relowner, 'USAGE'), relowner::regrole, rolsuper "
                + "FROM pg_class c JOIN pg_roles r ON r.oid = relowner WHERE c.oid = \(table.id)", count: 3)
        guard owner[0] != "t" else { return missing }
        // A member of a superuser's role can do everything.
        let mending: String =
            owner[2] == "t"
            ? "\(before(publishing: table))run CREATE PUBLICATION dataprism FOR TABLE \(name(of: table)) WITH (\(publicationOptions)), and name it"
            : "run GRANT \(owner[1]) TO \(user), or name a publication"
        return missing + ["only the owner may publish \(table.fullName): \(mending) in the option publication"]
    }

    /// Returns the advice that must precede publishing a table without a replica identity, because the server refuses
    /// to update such a table once it is published.
    private func before(publishing table: RemoteTable) -> String {
        table.identity.isEmpty ? "run ALTER TABLE \(name(of: table)) REPLICA IDENTITY FULL, then " : ""
    }

    /// Returns what is wrong with a publication that the user has named, or nil if it has all changes of the table.
    func lacks(_ table: RemoteTable, in publication: String) throws(ConnectorError) -> String? {
        let found: [String?]? = try query(
            """
            SELECT pubinsert AND (pubupdate AND pubdelete AND pubtruncate OR \(table.identity.isEmpty)), (
                SELECT to_jsonb(t) ->> 'rowfilter' IS NULL FROM pg_publication_tables t WHERE t.pubname = p.pubname
                AND schemaname = \(literal(table.schema)) AND tablename = \(literal(table.name)) LIMIT 1)
            FROM pg_publication p WHERE pubname = \(literal(publication))
            """
        ).first
        let (own, full): (String, String) = (quoted(publication), name(of: table))
        guard let found else {
            return
                "there is no publication \(own): \(before(publishing: table))run CREATE PUBLICATION \(own) FOR TABLE \(full) WITH (\(publicationOptions))"
        }
        guard found[0] == "t" else {
            return
                "\(own) leaves out changes: run ALTER PUBLICATION \(own) SET (publish = 'insert, update, delete, truncate')"
        }
        guard found[1] != "t" else { return nil }
        guard found[1] == nil else {
            return "\(own) leaves out some rows of \(table.fullName): publish it without WHERE, and filter in a view"
        }
        let forGenerated: String =
            checksGeneratedColumns && !table.columns.allSatisfy(\.isLogged)
            ? "run ALTER PUBLICATION \(own) SET (\(Self.generatedColumnsOption)), then " : ""
        return
            "\(own) lacks \(table.fullName): \(before(publishing: table))\(forGenerated)run ALTER PUBLICATION \(own) ADD TABLE \(full)"
            + (table.excludesChildren ? "" : ", and ALTER PUBLICATION \(own) SET (publish_via_partition_root)")
    }

    func missing(toWrite table: RemoteTable, exists: Bool) throws(ConnectorError) -> [String] {
        let (user, schema): (String, String) = (quoted(access.user), quoted(table.schema))
        guard exists else {
            let allowed: String?? = try query(
                "SELECT has_schema_privilege(oid, 'CREATE') FROM pg_namespace WHERE nspname = \(literal(table.schema))"
            ).first?[0]
            guard let allowed else {
                return ["there is no schema \(schema): run CREATE SCHEMA \(schema) AUTHORIZATION \(user)"]
            }
            return allowed == "t"
                ? [] : ["the user may not create \(table.fullName): run GRANT CREATE ON SCHEMA \(schema) TO \(user)"]
        }
        let rights: [String] = try query(
            "SELECT r FROM unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) r WHERE NOT has_table_privilege(\(table.id)::oid, r)"
        ).compactMap { $0[0] }
        guard !rights.isEmpty else { return [] }
        return ["the user may not write: run GRANT \(rights.joined(separator: ", ")) ON \(name(of: table)) TO \(user)"]
    }
}
