/// PostgreSQL's tools query and join many tables of `pg_catalog` about things that Dataprism does not have or does not
/// list, such as triggers and extensions. A missing table would fail the whole query. So this file declares those
/// tables with their columns, but without rows.
extension SystemTable {
    static let empty: [SystemTable] = [
        catalogued(
            "pg_aggregate", oid: 2600,
            """
            aggfnoid regproc, aggkind char, aggnumdirectargs int2, aggtransfn regproc, aggfinalfn regproc,
            aggcombinefn regproc, aggserialfn regproc, aggdeserialfn regproc, aggmtransfn regproc,
            aggminvtransfn regproc, aggmfinalfn regproc, aggfinalextra bool, aggmfinalextra bool, aggfinalmodify char,
            aggmfinalmodify char, aggsortop oid, aggtranstype oid, aggtransspace int4, aggmtranstype oid,
            aggmtransspace int4, agginitval text, aggminitval text
            """),
        catalogued(
            "pg_amop", oid: 2602,
            """
            oid oid, amopfamily oid, amoplefttype oid, amoprighttype oid, amopstrategy int2, amoppurpose char,
            amopopr oid, amopmethod oid, amopsortfamily oid
            """),
        catalogued(
            "pg_amproc", oid: 2603,
            "oid oid, amprocfamily oid, amproclefttype oid, amprocrighttype oid, amprocnum int2, amproc regproc"),
        catalogued("pg_available_extensions", "name, default_version text, installed_version text, comment text"),
        catalogued(
            "pg_available_extension_versions",
            """
            name, version text, installed bool, superuser bool, trusted bool, relocatable bool, schema, requires name[],
            comment text
            """),
        catalogued(
            "pg_conversion", oid: 2607,
            """
            oid oid, conname, connamespace oid, conowner oid, conforencoding int4, contoencoding int4, conproc regproc,
            condefault bool
            """),
        catalogued(
            "pg_cursors",
            "name text, statement text, is_holdable bool, is_binary bool, is_scrollable bool, creation_time timestamptz"
        ),
        catalogued(
            "pg_event_trigger", oid: 3466,
            "oid oid, evtname, evtevent, evtowner oid, evtfoid oid, evtenabled char, evttags text[]"),
        catalogued(
            "pg_extension", oid: 3079,
            """
            oid oid, extname, extowner oid, extnamespace oid, extrelocatable bool, extversion text, extconfig oid[],
            extcondition text[]
            """),
        catalogued(
            "pg_foreign_data_wrapper", oid: 2328,
            "oid oid, fdwname, fdwowner oid, fdwhandler oid, fdwvalidator oid, fdwacl text[], fdwoptions text[]"),
        catalogued(
            "pg_foreign_server", oid: 1417,
            """
            oid oid, srvname, srvowner oid, srvfdw oid, srvtype text, srvversion text, srvacl text[], srvoptions text[]
            """),
        catalogued("pg_foreign_table", oid: 3118, "ftrelid oid, ftserver oid, ftoptions text[]"),
        catalogued("pg_inherits", oid: 2611, "inhrelid oid, inhparent oid, inhseqno int4, inhdetachpending bool"),
        catalogued(
            "pg_init_privs", oid: 3394, "objoid oid, classoid oid, objsubid int4, privtype char, initprivs text[]"),
        catalogued("pg_largeobject", oid: 2613, "loid oid, pageno int4, data bytea"),
        catalogued("pg_largeobject_metadata", oid: 2995, "oid oid, lomowner oid, lomacl text[]"),
        catalogued(
            "pg_locks",
            """
            locktype text, database oid, relation oid, page int4, tuple int2, virtualxid text, transactionid int8,
            classid oid, objid oid, objsubid int2, virtualtransaction text, pid int4, mode text, granted bool,
            fastpath bool, waitstart timestamptz
            """),
        catalogued(
            "pg_operator", oid: 2617,
            """
            oid oid, oprname, oprnamespace oid, oprowner oid, oprkind char, oprcanmerge bool, oprcanhash bool,
            oprleft oid, oprright oid, oprresult oid, oprcom oid, oprnegate oid, oprcode regproc, oprrest regproc,
            oprjoin regproc
            """),
        catalogued("pg_opfamily", oid: 2753, "oid oid, opfmethod oid, opfname, opfnamespace oid, opfowner oid"),
        catalogued("pg_parameter_acl", oid: 6243, "oid oid, parname text, paracl text[]"),
        catalogued(
            "pg_partitioned_table", oid: 3350,
            """
            partrelid oid, partstrat char, partnatts int2, partdefid oid, partattrs int2vector, partclass oidvector,
            partcollation oidvector, partexprs text
            """),
        catalogued(
            "pg_policy", oid: 3256,
            """
            oid oid, polname, polrelid oid, polcmd char, polpermissive bool, polroles oid[], polqual text,
            polwithcheck text
            """),
        catalogued("pg_prepared_xacts", "transaction int8, gid text, prepared timestamptz, owner, database"),
        catalogued(
            "pg_publication", oid: 6104,
            """
            oid oid, pubname, pubowner oid, puballtables bool, pubinsert bool, pubupdate bool, pubdelete bool,
            pubtruncate bool, pubviaroot bool
            """),
        catalogued("pg_publication_namespace", oid: 6237, "oid oid, pnpubid oid, pnnspid oid"),
        catalogued(
            "pg_publication_rel", oid: 6106, "oid oid, prpubid oid, prrelid oid, prqual text, prattrs int2vector"),
        catalogued("pg_publication_tables", "pubname, schemaname, tablename, attnames name[], rowfilter text"),
        catalogued(
            "pg_replication_slots",
            """
            slot_name, plugin, slot_type text, datoid oid, database, temporary bool, active bool, active_pid int4,
            xmin int8, catalog_xmin int8, restart_lsn text, confirmed_flush_lsn text, wal_status text,
            safe_wal_size int8, two_phase bool
            """),
        catalogued("pg_rules", "schemaname, tablename, rulename, definition text"),
        catalogued(
            "pg_seclabels",
            "objoid oid, classoid oid, objsubid int4, objtype text, objnamespace oid, objname text, provider text, label text"
        ),
        catalogued(
            "pg_transform", oid: 3576, "oid oid, trftype oid, trflang oid, trffromsql regproc, trftosql regproc"),
        catalogued("pg_seclabel", oid: 3596, "objoid oid, classoid oid, objsubid int4, provider text, label text"),
        catalogued(
            "pg_shdepend", oid: 1214,
            "dbid oid, classid oid, objid oid, objsubid int4, refclassid oid, refobjid oid, deptype char"),
        catalogued("pg_shdescription", oid: 2396, "objoid oid, classoid oid, description text"),
        catalogued(
            "pg_stat_replication",
            """
            pid int4, usesysid oid, usename, application_name text, client_addr text, client_hostname text,
            client_port int4, backend_start timestamptz, backend_xmin int8, state text, sent_lsn text, write_lsn text,
            flush_lsn text, replay_lsn text, write_lag interval, flush_lag interval, replay_lag interval,
            sync_priority int4, sync_state text, reply_time timestamptz
            """),
        catalogued(
            "pg_statistic_ext", oid: 3381,
            """
            oid oid, stxrelid oid, stxname, stxnamespace oid, stxowner oid, stxstattarget int4, stxkeys int2vector,
            stxkind char[], stxexprs text
            """),
        catalogued(
            "pg_stats",
            """
            schemaname, tablename, attname, inherited bool, null_frac float4, avg_width int4, n_distinct float4,
            most_common_vals text, most_common_freqs float4[], histogram_bounds text, correlation float4,
            most_common_elems text, most_common_elem_freqs float4[], elem_count_histogram float4[]
            """),
        catalogued(
            "pg_subscription", oid: 6100,
            """
            oid oid, subdbid oid, subskiplsn text, subname, subowner oid, subenabled bool, subbinary bool,
            substream bool, subtwophasestate char, subdisableonerr bool, subconninfo text, subslotname,
            subsynccommit text, subpublications text[]
            """),
        catalogued(
            "pg_trigger", oid: 2620,
            """
            oid oid, tgrelid oid, tgparentid oid, tgname, tgfoid oid, tgtype int2, tgenabled char, tgisinternal bool,
            tgconstrrelid oid, tgconstrindid oid, tgconstraint oid, tgdeferrable bool, tginitdeferred bool,
            tgnargs int2, tgattr int2vector, tgargs bytea, tgqual text, tgoldtable, tgnewtable
            """),
        catalogued("pg_ts_config", oid: 3602, "oid oid, cfgname, cfgnamespace oid, cfgowner oid, cfgparser oid"),
        catalogued("pg_ts_config_map", oid: 3603, "mapcfg oid, maptokentype int4, mapseqno int4, mapdict oid"),
        catalogued(
            "pg_ts_dict", oid: 3600,
            "oid oid, dictname, dictnamespace oid, dictowner oid, dicttemplate oid, dictinitoption text"),
        catalogued(
            "pg_ts_parser", oid: 3601,
            """
            oid oid, prsname, prsnamespace oid, prsstart regproc, prstoken regproc, prsend regproc, prsheadline regproc,
            prslextype regproc
            """),
        catalogued(
            "pg_ts_template", oid: 3764, "oid oid, tmplname, tmplnamespace oid, tmplinit regproc, tmpllexize regproc"),
        catalogued("pg_user_mapping", oid: 1418, "oid oid, umuser oid, umserver oid, umoptions text[]"),
        catalogued("pg_user_mappings", "umid oid, srvid oid, srvname, umuser oid, usename, umoptions text[]"),
    ]
}
