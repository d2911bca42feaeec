internal import Coordination
internal import Dataflow
internal import SQL

// The list of all settings that SET, RESET and SHOW know. Some change how Dataprism behaves, some only report facts,
// and some are accepted without effect because PostgreSQL's clients send them.

extension Setting {
    package static let all: [Setting] = (effective + waits + styles + transactions + facts + accepted).sorted {
        $0.name.lowercased() < $1.name.lowercased()
    }

    /// The settings whose values are reported to the client whenever they change.
    static let reported: [Setting] = [
        "application_name", "client_encoding", "DateStyle", "default_transaction_read_only", "in_hot_standby",
        "integer_datetimes", "IntervalStyle", "is_superuser", "server_encoding", "server_version",
        "session_authorization", "standard_conforming_strings", "TimeZone",
    ].compactMap(named)

    private static let effective: [Setting] = [
        limit("statement_timeout", \.statementLimit, "How long a statement may run."),
        limit("lock_timeout", \.lockLimit, "How long a statement waits for the lock of a table."),
        limit(
            "idle_in_transaction_session_timeout", \.idleInTransactionLimit,
            "How long a client may be silent in a transaction."),
        limit(
            "stalled_client_timeout", \.stalledClientLimit,
            "How long a client may send and read nothing while another transaction waits for its lock of a table."),
        limit("idle_session_timeout", \.idleLimit, "How long a client may be silent outside of a transaction."),
        choice(
            "result_format", ["rows", "arrow"],
            "With arrow, a result on PostgreSQL's port has one bytea column, whose values together are a stream in Arrow's IPC format.",
            effect: { $0.sendsArrow = $1 == "arrow" }),
        Setting(name: "as_of", summary: "The earlier point at which queries read. " + AsOf.forms) {
            $0.asOf?.text ?? ""
        } change: { settings, text in
            settings.asOf = text.isEmpty ? nil : settings.style.apply { AsOf(text) }
            return text.isEmpty || settings.asOf != nil
        },
        Setting(name: "application_name", summary: "The name that the client gives itself.") {
            $0.applicationName
        } change: { settings, text in
            settings.applicationName = String(text.unicodeScalars.prefix(63))
            return true
        },
        Setting(name: "search_path", summary: "The schemas in which names are looked up.") {
            $0.texts["search_path"] ?? "\"$user\", public"
        } change: { settings, text in
            guard let names: [String] = SQLText.names(listed: text) else { return false }
            (settings.searchPath, settings.texts["search_path"]) = (names, text)
            return true
        },
        Setting(
            name: "accept", summary: "The harmful effects that statements may have, such as 'rows:orders'."
        ) {
            $0.texts["accept"] ?? ""
        } change: { settings, text in
            settings.texts["accept"] = text
            return SessionSettings.effects(in: text) != nil
        },
        Setting(
            name: "accept_loss",
            summary: "Whether an amendment or a sink's new input may lose the results of deleted records.",
            kind: .enum,
            choices: ["off", "on"]
        ) {
            $0.acceptsLoss ? "on" : "off"
        } change: { settings, text in
            settings.acceptsLoss = ["on", "true"].contains(text.lowercased())
            return settings.acceptsLoss || ["off", "false"].contains(text.lowercased())
        },
        choice(
            "client_min_messages",
            ["notice", "debug5", "debug4", "debug3", "debug2", "debug1", "log", "info", "warning", "error"],
            "The least level of the notices that are sent.", also: ["debug": "debug2"]),
        Setting(name: "session_authorization", summary: "The user who has logged in.") {
            $0.user
        } change: { settings, text in
            text == settings.user
        },
        Setting(name: "role", summary: "The role whose rights the session has in the place of its user's.") {
            $0.facts.role ?? "none"
        } change: { settings, text in
            settings.facts.role = text == "none" || text == settings.user ? nil : text
            return true
        },
    ]

    private static let styles: [Setting] = [
        Setting(name: "TimeZone", summary: "The zone in which times are read and printed.") {
            $0.texts["timezone"] ?? "UTC"
        } change: { settings, text in
            guard let zone: TimeZone = TimeZones.setting(text) else { return false }
            settings.style = settings.style.with(zone: .some(zone.isUTC ? nil : zone))
            settings.texts["timezone"] = zone.name
            return true
        },
        Setting(
            name: "DateStyle", summary: "Dates print as ISO. The order says how 01/02/2024 is read.",
            choices: ["ISO, MDY", "ISO, DMY", "ISO, YMD"]
        ) {
            $0.texts["datestyle"] ?? "ISO, MDY"
        } change: { settings, text in
            let orders: [String: String] = [
                "mdy": "MDY", "us": "MDY", "noneuropean": "MDY", "dmy": "DMY", "euro": "DMY", "european": "DMY",
                "ymd": "YMD",
            ]
            for word in text.lowercased().split(whereSeparator: { $0 == "," || $0 == " " }) where word != "iso" {
                guard let order: String = orders[String(word)] else { return false }
                settings.style = settings.style.with(readsDayFirst: order == "DMY")
                settings.texts["datestyle"] = "ISO, \(order)"
            }
            return true
        },
        choice("IntervalStyle", ["postgres", "iso_8601"], "How intervals print.") {
            $0.style = $0.style.with(hasISOIntervals: $1 == "iso_8601")
        },
        choice("bytea_output", ["hex", "escape"], "How bytes print.") {
            $0.style = $0.style.with(escapesBytes: $1 == "escape")
        },
        Setting(name: "extra_float_digits", summary: "Below 1, floating-point numbers print rounded.", kind: .integer) {
            $0.texts["extra_float_digits"] ?? "1"
        } change: { settings, text in
            guard let digits: Int = Int(text), (-15...3).contains(digits) else { return false }
            settings.style = settings.style.with(extraFloatDigits: digits)
            settings.texts["extra_float_digits"] = String(digits)
            return true
        },
        // With SQL_ASCII, a client asks for the bytes as they are.
        choice(
            "client_encoding", ["UTF8", "SQL_ASCII"], "Texts are always sent as UTF-8.",
            also: ["utf-8": "UTF8", "unicode": "UTF8", "'utf-8'": "UTF8", "'utf8'": "UTF8", "utf_8": "UTF8"]),
        choice("standard_conforming_strings", ["on"], "A backslash in quotes is an ordinary character."),
    ]

    private static let levels: [String] = ["read committed", "read uncommitted", "repeatable read", "serializable"]

    private static let transactions: [Setting] = [
        Setting(
            name: "default_transaction_isolation", summary: "The level with which transactions begin.", kind: .enum,
            choices: levels
        ) {
            ($0.transactionModes.isolation ?? .readCommitted).rawValue
        } change: { settings, text in
            TransactionModes.Isolation(rawValue: text.lowercased()).map { settings.transactionModes.isolation = $0 }
                != nil
        },
        flag("default_transaction_read_only", "Whether transactions begin as READ ONLY.") {
            $0.transactionModes.isReadOnly == true
        } set: {
            $0.transactionModes.isReadOnly = $1
        },
        Setting(name: "transaction_isolation", summary: "The level of this transaction.", kind: .enum, choices: levels)
        {
            (($0.runningModes ?? $0.transactionModes).isolation ?? .readCommitted).rawValue
        } change: { settings, text in
            TransactionModes.Isolation(rawValue: text.lowercased()).map {
                settings.runningModes = TransactionModes(isolation: $0)
            } != nil
        },
        flag("transaction_read_only", "Whether this transaction is READ ONLY.") {
            ($0.runningModes ?? $0.transactionModes).isReadOnly == true
        } set: {
            $0.runningModes = TransactionModes(isReadOnly: $1)
        },
    ]

    private static let facts: [Setting] = [
        constant(
            "server_version", "15.0 (Dataprism \(SessionSettings.release))",
            "The release of PostgreSQL that Dataprism follows, and its own."),
        constant("server_version_num", "150000", "The release of PostgreSQL that Dataprism follows."),
        constant("server_encoding", "UTF8", "The encoding of all texts."),
        constant("lc_collate", "C", "Texts compare by their bytes."),
        constant("lc_ctype", "C.UTF-8", "Letters and their cases are Unicode's."),
        constant("integer_datetimes", "on", "Times are whole microseconds."),
        constant("in_hot_standby", "off", "Every node takes writes."),
        constant("max_identifier_length", "63", "The most bytes of a name."),
        constant("max_index_keys", "32", "The most columns that tools expect in an index."),
        constant("max_function_args", "100", "The most arguments of a function."),
        constant("max_prepared_transactions", "0", "There is no PREPARE TRANSACTION."),
        constant("max_connections", "1000", "A number that pools can size themselves by."),
        constant("block_size", "8192", "The size of the pages in which tools count."),
        Setting(
            name: "is_superuser", summary: "Whether the user is an administrator.", kind: .bool,
            text: { $0.isSuperuser ? "on" : "off" }, change: nil),
    ]

    /// The settings that are accepted because clients and connection pools send them.
    private static let accepted: [Setting] =
        [
            "row_security", "check_function_bodies", "synchronize_seqscans", "escape_string_warning", "enable_seqscan",
            "enable_indexscan", "enable_indexonlyscan", "enable_bitmapscan", "enable_hashjoin", "enable_mergejoin",
            "enable_nestloop", "enable_hashagg", "enable_sort", "enable_material", "geqo",
        ].map { choice($0, ["on", "off"], "Has no effect.") }
        + ["jit", "default_transaction_deferrable", "transaction_deferrable"].map {
            choice($0, ["off", "on"], "Has no effect.")
        }
        + [
            choice(
                "synchronous_commit", ["on", "off", "local", "remote_write", "remote_apply"],
                "Has no effect: a commit is always durable."),
            choice("duplicate_keys", ["error"], "An INSERT of an existing key fails. ON CONFLICT replaces the row."),
            choice("recreated_tables", ["empty"], "A table that is dropped and created again is empty."),
            choice("default_with_oids", ["off"], "Rows have no OIDs."),
            choice("transaction_timeout", ["0"], "There is no such limit. pg_dump 17 turns it off."),
            choice("transform_null_equals", ["off"], "A comparison with NULL is never true."),
            choice("array_nulls", ["on"], "NULL in the text of an array is no value."),
            choice("password_encryption", ["scram-sha-256"], "How passwords are kept."),
        ]
        + [
            ("work_mem", "4MB"), ("maintenance_work_mem", "64MB"), ("temp_buffers", "8MB"),
            ("effective_cache_size", "4GB"),
            ("random_page_cost", "4"), ("cursor_tuple_fraction", "0.1"), ("max_parallel_workers_per_gather", "2"),
            ("plan_cache_mode", "auto"), ("default_tablespace", ""), ("default_table_access_method", "heap"),
            ("xmloption", "content"), ("lc_messages", "C"), ("lc_monetary", "C"), ("lc_numeric", "C"), ("lc_time", "C"),
            ("backslash_quote", "safe_encoding"), ("tcp_keepalives_idle", "0"), ("tcp_keepalives_interval", "0"),
            ("tcp_keepalives_count", "0"), ("tcp_user_timeout", "0"), ("log_statement", "none"),
            ("log_min_duration_statement", "-1"), ("ssl_renegotiation_limit", "0"), ("deadlock_timeout", "1s"),
            ("default_text_search_config", "pg_catalog.english"),
        ].map { inert($0.0, $0.1) }
}
