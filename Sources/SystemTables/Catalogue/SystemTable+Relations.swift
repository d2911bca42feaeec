internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// Tools such as `psql` and `pg_dump` learn a database's schema from PostgreSQL's `pg_catalog`. This file declares the
/// tables there that describe schemas, relations, columns, indexes, constraints, sequences and policies, such as
/// `pg_class` and `pg_attribute`, and makes their rows from `seen`, the catalog as the client may see it.
///
/// Each table lists its columns as `name type`. A column with `=value` has that value in all rows (NULL if nothing
/// follows the `=`), and the row functions supply only the other columns.
extension SystemTable {
    static let ofRelations: [SystemTable] = [
        catalogued("pg_namespace", oid: 2615, "oid oid, nspname, nspowner oid, nspacl text[]=", rows: namespaces),
        catalogued(
            "pg_class", oid: classOID,
            """
            oid oid, relname, relnamespace oid, reltype oid=0, reloftype oid=0, relowner oid, relam oid, relfilenode oid=0,
            reltablespace oid=0, relpages int4, reltuples float4, relallvisible int4=0, reltoastrelid oid=0,
            relhasindex bool, relisshared bool=f, relpersistence char, relkind char, relnatts int2, relchecks int2,
            relhasrules bool, relhastriggers bool, relhassubclass bool=f, relrowsecurity bool,
            relforcerowsecurity bool=f, relispopulated bool=t, relreplident char, relispartition bool=f, relrewrite oid=0,
            relfrozenxid int8=0, relminmxid int8=0, relacl text[], reloptions text[]=, relpartbound text=
            """, rows: classes),
        catalogued(
            "pg_attribute", oid: 1249, key: [0, 5],
            """
            attrelid oid, attname, atttypid oid, attstattarget int4=-1, attlen int2, attnum int2, attndims int4,
            attcacheoff int4=-1, atttypmod int4, attbyval bool, attalign char, attstorage char, attcompression char='',
            attnotnull bool, atthasdef bool, atthasmissing bool=f, attidentity char, attgenerated char,
            attisdropped bool=f, attislocal bool=t, attinhcount int4=0, attcollation oid, attacl text[]=,
            attoptions text[]=, attfdwoptions text[]=, attmissingval text[]=
            """, rows: attributes),
        catalogued("pg_attrdef", oid: 2604, "oid oid, adrelid oid, adnum int2, adbin text", rows: defaults),
        catalogued(
            "pg_index", oid: 2610, key: [0],
            """
            indexrelid oid, indrelid oid, indnatts int2, indnkeyatts int2, indisunique bool, indnullsnotdistinct bool,
            indisprimary bool, indisexclusion bool=f, indimmediate bool=t, indisclustered bool=f, indisvalid bool,
            indcheckxmin bool=f, indisready bool=t, indislive bool=t, indisreplident bool=f, indkey int2vector,
            indcollation oidvector, indclass oidvector, indoption int2vector, indexprs text, indpred text
            """, rows: indexes),
        catalogued(
            "pg_constraint", oid: constraintOID,
            """
            oid oid, conname, connamespace oid, contype char, condeferrable bool, condeferred bool, convalidated bool,
            conrelid oid, contypid oid=0, conindid oid, conparentid oid=0, confrelid oid, confupdtype char,
            confdeltype char, confmatchtype char, conislocal bool=t, coninhcount int4=0, connoinherit bool, conkey int2[],
            confkey int2[], conpfeqop oid[]=, conppeqop oid[]=, conffeqop oid[]=, confdelsetcols int2[]=,
            conexclop oid[]=, conbin text
            """, rows: constraints),
        catalogued(
            "pg_sequence", oid: 2224, key: [0],
            """
            seqrelid oid, seqtypid oid, seqstart int8, seqincrement int8, seqmax int8, seqmin int8=1, seqcache int8=1,
            seqcycle bool=f
            """
        ) { $0.sequences.map { [$0.own.oid, $0.type.oid, $0.identity.start, $0.identity.step, $0.most] } },
        catalogued(
            "pg_description", oid: 2609, key: [0, 1, 2], "objoid oid, classoid oid, objsubid int4, description text",
            rows: descriptions),
        catalogued(
            "pg_rewrite", oid: 2618,
            """
            oid oid, rulename=_RETURN, ev_class oid, ev_type char=1, ev_enabled char=O, is_instead bool=t,
            ev_qual text=<>, ev_action text=<>
            """
        ) { $0.classes.filter { $0.isView && $0.relation != nil }.map { [$0.partner, $0.oid] } },
        catalogued(
            "pg_depend", oid: 2608,
            "classid oid, objid oid, objsubid int4=0, refclassid oid, refobjid oid, refobjsubid int4, deptype char",
            rows: dependencies),
        catalogued(
            "pg_tables",
            """
            schemaname, tablename, tableowner, tablespace=, hasindexes bool, hasrules bool=f, hastriggers bool=f,
            rowsecurity bool
            """
        ) { seen in seen.listed(.table) { [$0.hasIndex, seen.security(of: $0)?.isEnabled == true] } },
        catalogued(
            "pg_policies",
            "schemaname, tablename, policyname, permissive text, roles name[], cmd text, qual text, with_check text",
            rows: policies),
        catalogued("pg_views", "schemaname, viewname, viewowner, definition text") { seen in
            seen.listed(.view) { [seen.query(of: $0)] }
        },
        catalogued(
            "pg_matviews",
            "schemaname, matviewname, matviewowner, tablespace=, hasindexes bool, ispopulated bool=t, definition text"
        ) { seen in seen.listed(.materializedView) { [$0.hasIndex, seen.query(of: $0)] } },
        catalogued("pg_indexes", "schemaname, tablename, indexname, tablespace=, indexdef text") { seen in
            seen.classes.filter { $0.kind == .index }.map {
                [$0.schema.name, $0.relation?.localName, $0.name, seen.definition(of: $0, isQualified: true)]
            }
        },
        catalogued(
            "pg_sequences",
            """
            schemaname, sequencename, sequenceowner, data_type regtype, start_value int8, min_value int8=1, max_value int8,
            increment_by int8, cycle bool=f, cache_size int8=1, last_value int8=
            """
        ) { seen in
            seen.sequences.map {
                let owner: String = seen.title(ofRole: $0.own.relation?.owner)
                return [
                    $0.own.schema.name, $0.own.name, owner, $0.type.oid, $0.identity.start, $0.most, $0.identity.step,
                ]
            }
        },
        catalogued("pg_stat_user_tables", counters, rows: statistics),
        catalogued("pg_stat_all_tables", counters, rows: statistics),
        catalogued(
            "pg_stat_user_indexes",
            """
            relid oid, indexrelid oid, schemaname, relname, indexrelname, idx_scan int8=, idx_tup_read int8=,
            idx_tup_fetch int8=
            """
        ) {
            $0.classes.filter { $0.kind == .index }.map {
                [$0.partner, $0.oid, $0.schema.name, $0.relation?.localName, $0.name]
            }
        },
    ]

    static let (classOID, constraintOID): (Int, Int) = (1259, 2606)

    private static func namespaces(_ seen: Catalogue) -> [[any Cell]] {
        seen.objects.schemas.filter(seen.lists).map { [$0.oid, $0.name, Catalogue.oid(ofRole: $0.owner)] }
    }

    /// Returns the rows for policies. Like a view's query, a policy is shown only to the owner and to operators.
    private static func policies(_ seen: Catalogue) -> [[any Cell]] {
        var rows: [[any Cell]] = []
        for own in seen.classes {
            guard let policies: [RowPolicy] = seen.security(of: own)?.policies, let id: RelationID = own.relation?.id,
                seen.context.allows(.steer(id))
            else { continue }
            for policy in policies {
                let (using, check): (String?, String?) = (policy.using?.presentText, policy.check?.presentText)
                rows.append([
                    own.schema.name, own.name, policy.name, policy.kindText, policy.roles, policy.commandText, using,
                    check,
                ])
            }
        }
        return rows
    }

    private static func classes(_ seen: Catalogue) -> [[any Cell]] {
        let grants: [String: [String: [Right]]] = seen.grants
        var (checks, linked): ([Int: Int], Set<Int>) = ([:], [])
        for rule in seen.rules {
            if rule.kind == .check { checks[rule.table.oid, default: 0] += 1 }
            // PostgreSQL has triggers for foreign keys, and psql asks for these keys only if there are triggers.
            if let target: Catalogue.Class = seen[id: rule.constraint.target] {
                linked.formUnion([rule.table.oid, target.oid])
            }
        }
        return seen.classes.map { own in
            let size: ViewShard.Size? = seen.size(of: own)
            let isStored: Bool = own.kind == .table || own.kind == .materializedView
            let method: Int = own.index.map { accessMethods[$0.method] ?? 403 } ?? (isStored ? 2 : 0)
            let granted: [String: [Right]]? = own.hasRows ? own.relation.flatMap { grants[$0.id.rawValue] } : nil
            let list: [String]? = granted.map { seen.accessList($0, owner: own.relation?.owner) }
            // Tools read a relation that has pages by ranges of `ctid`. Only tables have a `ctid`, so only they report
            // pages.
            let bytes: Int = own.kind == .table ? size?.bytes ?? 0 : 0
            let (pages, rows): (Int, Int) = ((bytes + 8191) / 8192, size?.rows ?? (own.hasRows ? -1 : 0))
            let persistence: String = own.relation?.isTemporary == true ? "t" : "p"
            let isSecured: Bool = seen.security(of: own)?.isEnabled == true
            let (checkCount, identity): (Int, String) = (checks[own.oid] ?? 0, isStored ? "d" : "n")
            return [
                own.oid, own.name, own.schema.oid, Catalogue.oid(ofRole: own.relation?.owner), method, pages, rows,
                own.hasIndex, persistence, own.kind.rawValue, own.columns.count, checkCount, own.isView,
                linked.contains(own.oid),
                isSecured, identity, list,
            ]
        }
    }

    private static func attributes(_ seen: Catalogue) -> [[any Cell]] {
        var rows: [[any Cell]] = []
        for own in seen.classes {
            for (place, attribute) in own.columns.enumerated() {
                let (type, kind): (CatalogueType, ColumnSchema.Identity.Kind?) = (
                    attribute.type, attribute.column.identity?.kind
                )
                let identity: String = kind == .always ? "a" : kind == .byDefault ? "d" : ""
                let generation: String = attribute.column.generated == nil ? "" : "s"
                let (number, dimensions, typmod): (Int, Int, Int) = (
                    place + 1, type.isArray ? 1 : 0, Int(attribute.column.typmod)
                )
                let (isFirm, hasDefault): (Bool, Bool) = (!attribute.column.isNullable, attribute.standard != nil)
                rows.append([
                    own.oid, attribute.column.name, type.oid, type.length, number, dimensions, typmod, type.isByValue,
                    type.alignment, type.storage, isFirm, hasDefault, identity, generation, type.collation,
                ])
            }
        }
        return rows
    }

    /// Returns the rows of `pg_attrdef`. Unlike in PostgreSQL, `adbin` holds the default's SQL text, which
    /// `pg_get_expr` returns unchanged.
    private static func defaults(_ seen: Catalogue) -> [[any Cell]] {
        var rows: [[any Cell]] = []
        for own in seen.classes where own.kind == .table {
            for (number, attribute) in zip(1..., own.columns) {
                if let (oid, text) = attribute.standard { rows.append([oid, own.oid, number, text]) }
            }
        }
        return rows
    }

    private static func indexes(_ seen: Catalogue) -> [[any Cell]] {
        seen.classes.compactMap { own -> [any Cell]? in
            guard let index: CatalogueObjects.Index = own.index else { return nil }
            let numbers: [Int] = index.keys.map { $0.column + 1 }
            let options: [Int] = index.keys.map { ($0.descending ? 1 : 0) + ($0.nullsFirst ? 2 : 0) }
            let (collations, classes): ([Int], [Int]) = (
                own.columns.map(\.type.collation), own.columns.map(\.type.operatorClass)
            )
            return [
                own.oid, own.partner, numbers.count, numbers.count, index.isUnique, index.hasNullKeys, index.isPrimary,
                !seen.isBypassed(own.name, of: own.relation), numbers, collations, classes, options, index.expressions,
                index.predicate,
            ]
        }
    }

    private static func constraints(_ seen: Catalogue) -> [[any Cell]] {
        let referenced: [Int: CatalogueObjects.Rule] = seen.referencedKeys
        let kinds: [Constraint.Kind: String] = [.primaryKey: "p", .unique: "u", .foreignKey: "f", .check: "c"]
        let actions: [String?: String] = ["CASCADE": "c", "RESTRICT": "r", "SET NULL": "n", "SET DEFAULT": "d"]
        return seen.rules.map { rule in
            let (constraint, isForeign): (Constraint, Bool) = (rule.constraint, rule.kind == .foreignKey)
            let (onUpdate, onDelete, match): (String, String, String) =
                isForeign
                ? (actions[constraint.onUpdate] ?? "a", actions[constraint.onDelete] ?? "a", "s") : (" ", " ", " ")
            let own: [Int]? = constraint.columns.isEmpty ? nil : constraint.columns.map { $0 + 1 }
            let others: [Int]? = isForeign ? constraint.targetColumns.map { $0 + 1 } : nil
            let (index, target): (Int, Int) = (
                referenced[rule.oid]?.index ?? rule.index, seen[id: constraint.target]?.oid ?? 0
            )
            let isOwn: Bool = rule.kind != .check
            let isValid: Bool = constraint.isNotValid != true && !seen.isBypassed(rule)
            return [
                rule.oid, constraint.name, rule.table.schema.oid, kinds[rule.kind], constraint.isDeferrable,
                constraint.isDeferred, isValid, rule.table.oid, index, target, onUpdate, onDelete, match, isOwn, own,
                others,
                constraint.check,
            ]
        }
    }

    private static func descriptions(_ seen: Catalogue) -> [[any Cell]] {
        var rows: [[any Cell]] = []
        for (oid, type) in seen.objects.enums {
            if let text: String = type.comment { rows.append([oid, Catalogue.typeOID, 0, text]) }
        }
        for schema in seen.objects.schemas {
            if let text: String = schema.comment { rows.append([schema.oid, 2615, 0, text]) }
        }
        for own in seen.classes where own.relation != nil {
            if let text: String = own.comment { rows.append([own.oid, classOID, 0, text]) }
            for (number, attribute) in zip(1..., own.columns) {
                if let text: String = attribute.comment { rows.append([own.oid, classOID, number, text]) }
            }
        }
        for rule in seen.rules {
            if let text: String = rule.constraint.comment { rows.append([rule.oid, constraintOID, 0, text]) }
        }
        return rows
    }

    /// Returns the rows of `pg_depend`. A view depends on whole relations, not on columns, and does so through its row
    /// of `pg_rewrite`.
    private static func dependencies(_ seen: Catalogue) -> [[any Cell]] {
        var rows: [[any Cell]] = []
        for own in seen.classes {
            guard let relation: Relation = own.relation else { continue }
            switch own.kind {
            case .sequence where relation.isSequence: rows.append([classOID, own.oid, 2615, own.schema.oid, 0, "n"])
            case .sequence:
                let kind: String = relation.columns[own.column].identity?.kind == .serial ? "a" : "i"
                let number: Int = own.column + 1
                rows.append([classOID, own.oid, classOID, own.partner, number, kind])
            case .index: rows.append([classOID, own.oid, classOID, own.partner, 0, "a"])
            case .table:
                rows.append([classOID, own.oid, 2615, own.schema.oid, 0, "n"])
                for (number, attribute) in zip(1..., own.columns) {
                    let serial: Catalogue.Class? =
                        attribute.column.identity == nil
                        ? nil
                        : seen.find(DerivedName.sequence(of: own.name, attribute.column.name), in: own.schema.name)
                    guard let sequence: Catalogue.Class = seen[id: attribute.column.sequence] ?? serial,
                        let oid: Int = attribute.standard?.oid
                    else { continue }
                    rows.append([2604, oid, classOID, sequence.oid, 0, "n"])
                    if sequence.relation?.isOwnedSequence == true {
                        rows.append([classOID, sequence.oid, classOID, own.oid, number, "a"])
                    }
                }
            case .view, .materializedView:
                rows.append([classOID, own.oid, 2615, own.schema.oid, 0, "n"])
                rows.append([2618, own.partner, classOID, own.oid, 0, "i"])
                for input in relation.dependencies.compactMap({ seen[id: $0] }) {
                    rows.append([2618, own.partner, classOID, input.oid, 0, "n"])
                }
            }
        }
        for rule in seen.rules { rows.append([constraintOID, rule.oid, classOID, rule.table.oid, 0, "a"]) }
        for (oid, key) in seen.referencedKeys { rows.append([constraintOID, oid, classOID, key.index, 0, "n"]) }
        return rows
    }

    /// The columns of `pg_stat_user_tables` and `pg_stat_all_tables`. Of their counters, only the number of rows is
    /// measured.
    private static let counters: String = """
        relid oid, schemaname, relname, seq_scan int8=, seq_tup_read int8=, idx_scan int8=, idx_tup_fetch int8=,
        n_tup_ins int8=, n_tup_upd int8=, n_tup_del int8=, n_tup_hot_upd int8=, n_live_tup int8, n_dead_tup int8=0,
        n_mod_since_analyze int8=, n_ins_since_vacuum int8=, last_vacuum timestamptz=, last_autovacuum timestamptz=,
        last_analyze timestamptz=, last_autoanalyze timestamptz=, vacuum_count int8=0, autovacuum_count int8=0,
        analyze_count int8=0, autoanalyze_count int8=0
        """

    private static func statistics(_ seen: Catalogue) -> [[any Cell]] {
        seen.classes.filter { $0.relation != nil && $0.hasRows && $0.kind != .view }.map {
            [$0.oid, $0.schema.name, $0.name, seen.size(of: $0)?.rows]
        }
    }
}

extension Catalogue {
    /// The sequences that stand for serial and identity columns.
    var sequences: [(own: Class, type: CatalogueType, identity: ColumnSchema.Identity, most: Int)] {
        classes.compactMap { own in
            guard own.kind == .sequence, let column: ColumnSchema = own.relation?.columns[own.column],
                let identity: ColumnSchema.Identity = column.identity
            else { return nil }
            return (own, CatalogueType.of(column), identity, column.type.wholeMax)
        }
    }

    /// Returns a row for each relation of a kind: its schema, name and owner, followed by the cells from `more`.
    fileprivate func listed(_ kind: Class.Kind, _ more: (Class) -> [any Cell]) -> [[any Cell]] {
        classes.filter { $0.kind == kind }.map { own in
            let first: [any Cell] = [own.schema.name, own.name, title(ofRole: own.relation?.owner)]
            return first + more(own)
        }
    }

    /// The letters of rights in an `aclitem`, in PostgreSQL's order.
    static let letters: [(letter: Character, word: String)] = [
        ("a", "INSERT"), ("r", "SELECT"), ("w", "UPDATE"), ("d", "DELETE"), ("D", "TRUNCATE"), ("x", "REFERENCES"),
        ("t", "TRIGGER"),
    ]

    /// Returns a relation's access list, with items such as `ada=ar/admin` and the owner first.
    fileprivate func accessList(_ granted: [String: [Right]], owner: String?) -> [String] {
        let grantor: String = SQLText.typed(title(ofRole: owner))
        var items: [String] = ["\(grantor)=\(String(Self.letters.map(\.letter)))/\(grantor)"]
        for (role, rights) in granted.sorted(by: { $0.key < $1.key }) where role != owner ?? Access.admin {
            let words: [String] = rights.map { $0.rawValue.uppercased() }
            let letters: String = String(Self.letters.filter { words.contains($0.word) }.map(\.letter))
            items.append("\(role == Access.everybody ? "" : SQLText.typed(role))=\(letters)/\(grantor)")
        }
        return items
    }
}

extension CatalogueObjects.Class {
    fileprivate var hasIndex: Bool {
        guard hasRows, let relation else { return false }
        return relation.indexes != nil || kind == .table && !relation.key.isEmpty
            || relation.constraints?.contains { $0.kind == .unique } == true
    }
}

extension Constraint {
    var isDeferrable: Bool { deferral != nil }
    var isDeferred: Bool { deferral?.hasSuffix("DEFERRED") == true }
}
