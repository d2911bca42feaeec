internal import Coordination
internal import Dataflow
internal import Log
internal import SQL
internal import Session

/// PostgreSQL's clients and tools query `pg_catalog` to learn about the server. This file declares the tables there
/// that describe types, functions, roles, settings, sessions and time zones, such as `pg_type`, `pg_roles` and
/// `pg_stat_activity`, and makes their rows from `seen`, the catalog as the client may see it.
///
/// Each table lists its columns as `name type`. A column with `=value` has that value in all rows (NULL if nothing
/// follows the `=`), and the row functions supply only the other columns.
extension SystemTable {
    static let accessMethods: [String: Int] = [
        "heap": 2, "btree": 403, "hash": 405, "gist": 783, "gin": 2742, "brin": 3580, "spgist": 4000,
    ]

    static let ofTypes: [SystemTable] = [
        catalogued(
            "pg_type", oid: 1247,
            """
            oid oid, typname, typnamespace oid, typowner oid, typlen int2, typbyval bool, typtype char,
            typcategory char, typispreferred bool, typisdefined bool=t, typdelim char, typrelid oid=0,
            typsubscript regproc=0, typelem oid, typarray oid, typinput regproc, typoutput regproc, typreceive regproc,
            typsend regproc, typmodin regproc=0, typmodout regproc=0, typanalyze regproc=0, typalign char, typstorage char,
            typnotnull bool=f, typbasetype oid=0, typtypmod int4=-1, typndims int4=0, typcollation oid,
            typdefaultbin text=, typdefault text=, typacl text[]=
            """
        ) { seen in
            types
                + seen.ownTypes.map { type, own in
                    row(of: type, in: seen.objects.schemas.first { $0.name == own.schemaName }?.oid, owner: own.owner)
                }
        },
        catalogued("pg_enum", oid: 3501, "oid oid, enumtypid oid, enumsortorder float4, enumlabel") { $0.labels },
        catalogued(
            "pg_range", oid: 3541, key: [0],
            """
            rngtypid oid, rngsubtype oid, rngmultitypid oid=0, rngcollation oid=0, rngsubopc oid=0, rngcanonical regproc=0,
            rngsubdiff regproc=0
            """
        ) { _ in DataType.ranges.map { [Int($0.oid), Int(($0.bound ?? $0).oid)] } },
        catalogued(
            "pg_proc", oid: 1255,
            """
            oid oid, proname, pronamespace oid, proowner oid, prolang oid, procost float4=1, prorows float4=0,
            provariadic oid=0, prosupport regproc=0, prokind char, prosecdef bool=f, proleakproof bool=f, proisstrict bool,
            proretset bool, provolatile char, proparallel char=s, pronargs int2, pronargdefaults int2, prorettype oid,
            proargtypes oidvector, proallargtypes oid[]=, proargmodes char[]=, proargnames text[], proargdefaults text=,
            protrftypes oid[]=, prosrc text, probin text=, prosqlbody text=, proconfig text[]=, proacl text[]
            """, rows: routines),
        catalogued(
            "pg_cast", oid: 2605,
            "oid oid, castsource oid, casttarget oid, castfunc oid=0, castcontext char, castmethod char=f",
            rows: casts),
        catalogued("pg_am", oid: 2601, "oid oid, amname, amhandler regproc=0, amtype char") { _ in
            accessMethods.map { [$0.value, $0.key, $0.key == "heap" ? "t" : "i"] }
        },
        catalogued(
            "pg_opclass", oid: 2616,
            """
            oid oid, opcmethod oid=403, opcname, opcnamespace oid=11, opcowner oid=10, opcfamily oid=0, opcintype oid,
            opcdefault bool=t, opckeytype oid=0
            """
        ) { _ in CatalogueType.all.map { [$0.operatorClass, "\($0.name)_ops", $0.oid] } },
        catalogued(
            "pg_collation", oid: 3456,
            """
            oid oid, collname, collnamespace oid=11, collowner oid=10, collprovider char, collisdeterministic bool=t,
            collencoding int4=-1, collcollate text, collctype text, colliculocale text=, collversion text=
            """
        ) { _ in
            [
                [100, "default", "d", Datum.null, Datum.null], [950, "C", "c", "C", "C"],
                [951, "POSIX", "c", "POSIX", "POSIX"],
            ]
        },
        catalogued(
            "pg_language", oid: 2612,
            """
            oid oid, lanname, lanowner oid=10, lanispl bool=f, lanpltrusted bool=f, lanplcallfoid oid=0,
            laninline oid=0, lanvalidator oid=0, lanacl text[]=
            """
        ) { _ in Catalogue.languages.sorted { $0.value < $1.value }.map { [$0.value, $0.key] } },
        catalogued("pg_keywords", "word text, catcode char, barelabel bool, catdesc text, baredesc text") { _ in
            let categories: [(code: String, text: String)] = [
                ("U", "unreserved"), ("C", "unreserved (cannot be function or type name)"),
                ("T", "reserved (can be function or type name)"), ("R", "reserved"),
            ]
            return Keyword.all.map { keyword -> [any Cell] in
                let (code, text): (String, String) = categories[keyword.category]
                let label: String = keyword.isBareLabel ? "can be bare label" : "requires AS"
                return [keyword.word, code, keyword.isBareLabel, text, label]
            }
        },
    ]

    static let ofServer: [SystemTable] = [
        catalogued(
            "pg_database", oid: 1262,
            """
            oid oid, datname, datdba oid=10, encoding int4=6, datlocprovider char=c, datistemplate bool=f,
            datallowconn bool=t, datconnlimit int4=-1, datfrozenxid int8=0, datminmxid int8=0, dattablespace oid=1663,
            datcollate text=C, datctype text=C.UTF-8, daticulocale text=, datcollversion text=, datacl text[]=
            """
        ) { _ in [[Catalogue.databaseOID, Catalogue.database]] },
        catalogued(
            "pg_tablespace", oid: 1213,
            "oid oid=1663, spcname=pg_default, spcowner oid=10, spcacl text[]=, spcoptions text[]="
        ) { _ in [[]] },
        catalogued(
            "pg_roles", key: [12],
            """
            rolname, rolsuper bool, rolinherit bool=t, rolcreaterole bool, rolcreatedb bool=f, rolcanlogin bool,
            rolreplication bool=f, rolconnlimit int4, rolpassword text=********, rolvaliduntil timestamptz=,
            rolbypassrls bool=f, rolconfig text[], oid oid
            """
        ) {
            $0.described.map { [$0.title, $0.isAdmin, $0.isAdmin, $0.canLogIn, $0.connections, $0.settings, $0.oid] }
        },
        catalogued(
            "pg_authid", oid: 1260,
            """
            oid oid, rolname, rolsuper bool, rolinherit bool=t, rolcreaterole bool, rolcreatedb bool=f, rolcanlogin bool,
            rolreplication bool=f, rolbypassrls bool=f, rolconnlimit int4, rolpassword text=, rolvaliduntil timestamptz=
            """
        ) { $0.described.map { [$0.oid, $0.title, $0.isAdmin, $0.isAdmin, $0.canLogIn, $0.connections] } },
        catalogued(
            "pg_user",
            """
            usename, usesysid oid, usecreatedb bool=f, usesuper bool, userepl bool=f, usebypassrls bool=f,
            passwd text=********, valuntil timestamptz=, useconfig text[]
            """
        ) { $0.described.filter(\.canLogIn).map { [$0.title, $0.oid, $0.isAdmin, $0.settings] } },
        catalogued("pg_auth_members", oid: 1261, "roleid oid, member oid, grantor oid=10, admin_option bool=f") {
            seen in
            seen.described.flatMap { role in role.groups.map { group -> [any Cell] in [group, role.oid] } }
        },
        catalogued(
            "pg_settings",
            """
            name text, setting text, unit text, category text=Dataprism, short_desc text, extra_desc text=, context text,
            vartype text, source text, min_val text=, max_val text=, enumvals text[], boot_val text, reset_val text,
            sourcefile text=, sourceline int4=, pending_restart bool=f
            """, rows: settings),
        catalogued(
            "pg_stat_activity",
            """
            datid oid, datname, pid int4, leader_pid int4=, usesysid oid, usename, application_name text, client_addr text,
            client_hostname text=, client_port int4, backend_start timestamptz, xact_start timestamptz,
            query_start timestamptz, state_change timestamptz, wait_event_type text=, wait_event text=, state text,
            backend_xid int8=, backend_xmin int8=, query_id int8=, query text, backend_type text=client backend
            """, rows: activities),
        catalogued(
            "pg_stat_database",
            """
            datid oid, datname, numbackends int4, xact_commit int8=0, xact_rollback int8=0, blks_read int8=0,
            blks_hit int8=0, tup_returned int8=0, tup_fetched int8=0, tup_inserted int8=0, tup_updated int8=0,
            tup_deleted int8=0, conflicts int8=0, temp_files int8=0, temp_bytes int8=0, deadlocks int8=0,
            checksum_failures int8=, checksum_last_failure timestamptz=, blk_read_time float8=0, blk_write_time float8=0,
            session_time float8=0, active_time float8=0, idle_in_transaction_time float8=0, sessions int8=0,
            sessions_abandoned int8=0, sessions_fatal int8=0, sessions_killed int8=0, stats_reset timestamptz=
            """
        ) { [[Catalogue.databaseOID, Catalogue.database, $0.context.shownSessions.count]] },
        catalogued(
            "pg_stat_ssl",
            "pid int4, ssl bool, version text=, cipher text=, bits int4=, client_dn text=, client_serial numeric=, issuer_dn text="
        ) { $0.context.shownSessions.map { [Int($0.pid), $0.isEncrypted] } },
        catalogued(
            "pg_prepared_statements",
            """
            name text, statement text, prepare_time timestamptz=, parameter_types regtype[], from_sql bool=,
            generic_plans int8=, custom_plans int8=
            """
        ) { seen in
            seen.context.prepared.filter { !$0.key.isEmpty }.map {
                [$0.key, $0.value.text, $0.value.parameters.map { Int($0.oid) }]
            }
        },
        catalogued("pg_timezone_names", "name text, abbrev text, utc_offset interval, is_dst bool", rows: zones),
    ]

    private static let types: [[any Cell]] = CatalogueType.all.map {
        row(of: $0, in: 11, owner: nil)
    }

    private static func row(of type: CatalogueType, in schema: Int?, owner: String?) -> [any Cell] {
        let kind: String = type.isEnum ? "e" : type.isRange ? "r" : type.name == "void" ? "p" : "b"
        let isPreferred: Bool = ["bool", "text", "oid", "float8", "timestamptz", "interval"].contains(type.name)
        let array: Int = type.isArray ? 0 : Int(type.scalar.arrayOID)
        let functions: [Int?] = ["in", "out", "recv", "send"].map { CatalogueRoutine.byName[type.function($0)]?[0].oid }
        return [
            type.oid, type.name, schema, Catalogue.oid(ofRole: owner), type.length, type.isByValue, kind, type.category,
            isPreferred, ",", type.element, array,
            functions[0], functions[1], functions[2], functions[3], type.alignment, type.storage, type.collation,
        ]
    }

    private static func routines(_ seen: Catalogue) -> [[any Cell]] {
        let schemas: [String: Int] = Dictionary(seen.objects.schemas.map { ($0.name, $0.oid) }) { first, _ in first }
        return (CatalogueRoutine.all + seen.ownRoutines).map { routine in
            let parameters: [FunctionHead.Parameter] = routine.function?.function?.parameters ?? []
            let names: [String]? = parameters.allSatisfy { $0.name == nil } ? nil : parameters.map { $0.name ?? "" }
            let source: String =
                routine.function.map { seen.context.allows(.steer($0.id)) ? $0.function?.source ?? "" : "" }
                ?? routine.name
            let arguments: [Int] = routine.arguments.map { $0?.oid ?? CatalogueRoutine.anyOID }
            let result: Int =
                routine.result?.oid
                ?? (routine.schema == "pg_catalog" ? CatalogueRoutine.anyOID : CatalogueRoutine.recordOID)
            return [
                routine.oid, routine.name, schemas[routine.schema] ?? 11,
                Catalogue.oid(ofRole: routine.function?.owner),
                Catalogue.languages[routine.language], routine.kind, routine.isStrict, routine.returnsSet,
                routine.volatility,
                arguments.count, parameters.count { $0.standard != nil }, result, arguments, names, source,
                routine.function.flatMap(seen.accessList(ofFunction:)),
            ]
        }
    }

    private static func casts(_ seen: Catalogue) -> [[any Cell]] {
        var rows: [[any Cell]] = []
        for from in DataType.scalars {
            for to in DataType.scalars {
                guard let cast: Cast = FunctionRegistry.cast(from: from, to: to) else { continue }
                let context: String = cast.context == .implicit ? "i" : cast.context == .assignment ? "a" : "e"
                let oid: Int = 15_000 + rows.count
                rows.append([oid, Int(from.oid), Int(to.oid), context])
            }
        }
        return rows
    }

    private static func settings(_ seen: Catalogue) -> [[any Cell]] {
        let first: SessionSettings = SessionSettings()
        /// `pg_settings` has times in milliseconds, without their unit.
        func plain(_ text: String) -> String {
            let digits: Substring = text.prefix(while: \.isNumber)
            let units: [Substring: Int] = ["ms": 1, "s": 1000, "min": 60_000, "h": 3_600_000, "d": 86_400_000]
            guard let number: Int32 = Int32(digits), let unit: Int = units[text.dropFirst(digits.count)] else {
                return text
            }
            return String(Int(number) * unit)
        }
        return Setting.all.map { setting in
            let unit: String? = setting.name.hasSuffix("_timeout") ? "ms" : nil
            let texts: [String] = [seen.context.settings, first].map(setting.text).map { unit == nil ? $0 : plain($0) }
            let (context, source): (String, String) = (
                setting.change == nil ? "internal" : "user", texts[0] == texts[1] ? "default" : "session"
            )
            let choices: [String]? = setting.kind == .enum ? setting.choices : nil
            return [
                setting.name, texts[0], unit, setting.summary, context, setting.kind.rawValue, source, choices,
                texts[1], texts[1],
            ]
        }
    }

    private static func activities(_ seen: Catalogue) -> [[any Cell]] {
        seen.context.shownSessions.map { session in
            let activity: OpenSession.Activity = session.activity
            let role: Int = Catalogue.oid(ofRole: seen.policy.hasUsers ? session.user : nil)
            return [
                Catalogue.databaseOID, Catalogue.database, Int(session.pid), role, session.user, activity.application,
                session.address, session.port, session.start, activity.transactionStart, activity.queryStart,
                activity.stateChange, activity.state.rawValue, seen.context.shown(activity.query, of: session),
            ]
        }
    }

    private static func zones(_ seen: Catalogue) -> [[any Cell]] {
        let now: Int64 = WallClock.microseconds / 1_000_000
        return TimeZones.allNames.compactMap(TimeZones.named).map { zone in
            let offset: Int = zone.offset(at: now)
            // It is summer if the clocks are behind in another month of the coming year.
            let isSummer: Bool = (1..<12).contains { (month: Int64) in zone.offset(at: now + month * 2_630_000) < offset
            }
            return [
                zone.name, zone.abbreviation(ofOffset: offset),
                Datum.interval(Interval(microseconds: Int64(offset) * 1_000_000)), isSummer,
            ]
        }
    }
}

extension SystemContext {
    /// The sessions that the client may see: its user's own, or all sessions of the node if it has the right to
    /// monitor.
    var shownSessions: [OpenSession] {
        allows(.right(.monitor)) ? sessions.all : sessions.all.filter { $0.user == rights?.user }
    }

    /// The start of a session's statement. It has names and values, so only its user and administrators see it.
    fileprivate func shown(_ query: String, of session: OpenSession) -> LateCell {
        LateCell {
            guard allows(.be(session.user)) else { return QueryLine.hiddenStatement }
            let start: String = String(query.unicodeScalars.prefix(Self.shownQueryMax))
            return start.mayHoldSecret ? "<a statement that may hold a secret>" : start
        }
    }

    private static let shownQueryMax: Int = 1023
}

extension Catalogue {
    /// The roles that the client may know of. If the client knows a role only as an owner, it learns no more than the
    /// name.
    fileprivate var described:
        [(oid: Int, title: String, isAdmin: Bool, canLogIn: Bool, connections: Int, groups: [Int], settings: [String]?)]
    {
        roles.map { oid, name in
            let isKnown: Bool =
                name == Access.admin || context.rights.map { $0.mayDoAll || $0.roles.contains(name) } ?? true
            let role: Role? = isKnown ? policy.access[role: name] : nil
            let isAdmin: Bool = isKnown && policy.access.closure(of: [name]).contains(Access.admin)
            let groups: [Int] = role?.memberOf.map(Self.oid) ?? []
            return (
                oid, title(ofRole: name), isAdmin, role?.canLogIn ?? (name == context.rights?.user),
                role?.limits[.connections] ?? -1, groups, settings(of: name)
            )
        }
    }
}
