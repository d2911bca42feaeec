internal import Actors
internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// PostgreSQL's functions that find, describe and measure catalog objects, such as `to_regclass`, `pg_get_viewdef` and
/// `pg_table_size`. `psql` and other tools call them to show a schema. The file also implements the casts between an
/// object's name and its OID (its numeric id), as in `'orders'::regclass`.
///
/// In the closures, `seen` is the catalog as the client may see it, and `given` has the call's arguments. As in
/// PostgreSQL, the functions give NULL for an OID that names nothing. An object that the client may not see is treated
/// as missing.
extension SystemFunction {
    static let casts: [SystemFunction] = [
        SystemFunction(signature: signature("\(SystemSignature.catalogVersion)() int8")) {
            (context: SystemContext) async throws(SessionError) -> Body in
            let version: Int64 = await context.runtime.catalog().1
            return { (_: [Datum]) throws(RowFailure) -> any Cell in version + 4 }
        },
        reading("\(SystemSignature.toOID)(any, text) oid") { (seen, given) throws(RowFailure) in
            try each(given[0], .bigint) { (name) throws(RowFailure) in try seen.oid(of: name, as: given[1].string) }
        },
        reading("\(SystemSignature.toName)(any, text) text") { (seen, given) throws(RowFailure) in
            try each(given[0], .text) { (oid) throws(RowFailure) in
                oid.whole == 0 ? "-" : seen.name(of: oid.whole, as: given[1].string) ?? oid.string
            }
        },
    ]

    private static func each(_ value: Datum, _ type: DataType, _ body: (Datum) throws(RowFailure) -> any Cell)
        throws(RowFailure) -> Datum
    {
        guard case .array(let parts, _, let starts) = value else {
            return value.isNull ? .null : try body(value).datum(type)
        }
        var results: [Datum] = []
        for part in parts { results.append(try each(part, type, body)) }
        return .array(results, type, starts: starts)
    }

    static let ofObjects: [SystemFunction] = searching + describing + ofRoutines + ofAbsent

    private static let searching: [SystemFunction] =
        ["regclass", "regtype", "regproc", "regprocedure", "regnamespace", "regrole"].map { kind in
            reading("to_\(kind)(text) \(kind)") { seen, given in seen.find(given[0].string, as: kind) }
        } + [
            reading("pg_table_is_visible(oid) bool") { seen, given in seen[oid: given[0].whole].map(seen.isVisible) },
            reading("pg_type_is_visible(oid) bool") { seen, given in seen.type(given[0].whole).map(seen.isVisible) },
            plain("parse_ident(text, bool?) text[]") { (_, given) throws(RowFailure) in
                guard let parts: [String] = SQLText.parts(of: given[0].string) else {
                    throw RowFailure(.invalidParameterValue, "string is not a valid identifier: \"\(given[0].string)\"")
                }
                return parts
            },
        ]

    private static let describing: [SystemFunction] = [
        reading("format_type(oid, int4) text", isStrict: false) { seen, given in
            let oid: UInt32 = UInt32(clamping: given[0].whole)
            let known: String? = PostgresType.title(oid: oid, typmod: given[1].isNull ? nil : given[1].whole)
            return known ?? seen.type(given[0].whole).map(seen.name(ofType:))
                ?? (oid == 0 ? "-" : oid == CatalogueRoutine.anyOID ? "\"any\"" : "???")
        },
        reading("pg_my_temp_schema() oid") { seen, _ in seen.find(Temporary.schema, as: "regnamespace") ?? 0 },
        plain("pg_get_expr(text, oid, bool?) text") { _, given in given[0] },
        reading("pg_get_viewdef(any, any?) text") { (seen, given) throws(RowFailure) in
            try seen.relation(given[0]).map(seen.query)
        },
        reading("pg_get_indexdef(oid, int4?, bool?) text") { seen, given in
            seen[oid: given[0].whole].flatMap { own -> String? in
                let number: Int = given.count > 1 ? given[1].whole : 0
                if number == 0 { return seen.definition(of: own, isQualified: given.last?.isTrue != true) }
                guard let index: CatalogueObjects.Index = own.index else { return nil }
                guard own.columns.indices.contains(number - 1) else { return "" }
                return index.expressions ?? SQLText.typed(own.columns[number - 1].column.name)
            }
        },
        reading("pg_get_constraintdef(oid, bool?) text") { seen, given in
            seen.objects.rulesByOID[given[0].whole].flatMap {
                seen.definition(of: $0, isPretty: given.last?.isTrue == true)
            }
        },
        reading("pg_get_serial_sequence(text, text) text") { (seen, given) throws(RowFailure) in
            try seen.sequence(of: given[1].string, in: given[0])
        },
        reading("pg_get_userbyid(oid) name") { seen, given in
            seen.roles[given[0].whole].map(seen.title) ?? "unknown (OID=\(given[0].whole))"
        },
        reading("obj_description(oid, name?) text") { seen, given in
            seen.comment(on: given[0].whole, in: given.count > 1 ? given[1].string : nil)
        },
        reading("col_description(oid, int8) text") { seen, given in
            seen[oid: given[0].whole].flatMap { own -> String? in
                let number: Int = given[1].whole
                if number == 0 { return own.comment }
                return number > 0 && number <= own.columns.count ? own.columns[number - 1].comment : nil
            }
        },
        plain("pg_options_to_table(text[]) jsonb") { _, given in
            objects(
                given[0].elements.map { option in
                    let parts: [Substring] = option.string.split(
                        separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
                    return Array(zip(["option_name", "option_value"], parts.map { String($0) }))
                })
        },
        reading("pg_describe_object(oid, oid, int4) text") { seen, given in
            seen.describe(given[1].whole, in: given[0].whole, column: given[2].whole)
        },
        reading("acldefault(char, oid) text[]") { (seen, given) throws(RowFailure) in
            try seen.defaultRights(on: given[0].string, of: given[1].whole)
        },
        reading("aclexplode(text[]) jsonb") { seen, given in
            objects(given[0].elements.flatMap { seen.exploded($0.string) })
        },
    ]

    /// An array of objects whose members are texts, as JSON.
    private static func objects(_ rows: [[(String, String)]]) -> String {
        let quoted: (String) -> String = JSONFormat.quoted
        let texts: [String] = rows.map { row in row.map { "\(quoted($0.0)): \(quoted($0.1))" }.joined(separator: ", ") }
        return "[\(texts.map { "{\($0)}" }.joined(separator: ", "))]"
    }

    private static let ofRoutines: [SystemFunction] = [
        reading("pg_function_is_visible(oid) bool") { seen, given in
            seen.routine(given[0].whole).map { seen.path.contains($0.schema) }
        },
        reading("pg_get_function_result(oid) text") { seen, given in seen.routine(given[0].whole)?.resultText },
        reading("pg_get_function_arguments(oid) text") { seen, given in
            seen.routine(given[0].whole)?.parametersText(withDefaults: true)
        },
        reading("pg_get_function_identity_arguments(oid) text") { seen, given in
            seen.routine(given[0].whole)?.parametersText(withDefaults: false)
        },
        reading("pg_get_functiondef(oid) text") { seen, given in seen.routine(given[0].whole).flatMap(seen.definition)
        },
        reading("pg_get_function_sqlbody(oid) text") { seen, given in
            seen.routine(given[0].whole)?.function.flatMap { own -> String? in
                guard let source: String = own.function?.source, seen.context.allows(.steer(own.id)) else { return nil }
                return ["RETURN", "BEGIN"].contains(source.prefix(while: \.isLetter).uppercased()) ? source : nil
            }
        },
        plain("oidvectortypes(oidvector) text") { _, given in
            given[0].elements.map { CatalogueType.byOID[$0.whole]?.title ?? "\"any\"" }.joined(separator: ", ")
        },
    ]

    /// Tools call these on rows of objects that Dataprism does not have, or has only in `pg_catalog`.
    private static let ofAbsent: [SystemFunction] =
        [
            "collation", "conversion", "opclass", "operator", "opfamily", "statistics_obj", "ts_config", "ts_dict",
            "ts_parser", "ts_template",
        ].map { constant("pg_\($0)_is_visible(oid) bool", .boolean(true)) }
        + [
            "triggerdef", "ruledef", "partkeydef", "partition_constraintdef", "statisticsobjdef",
            "statisticsobjdef_columns",
        ].map { constant("pg_get_\($0)(oid, bool?) text", .null) }
        + [
            constant("shobj_description(oid, name) text", .null), constant("pg_stat_get_numscans(oid) int8", .null),
            constant("pg_tablespace_location(oid) text", .text("")),
            constant("pg_relation_is_publishable(any) bool", .boolean(false)),
            constant("pg_partition_ancestors(any) regclass[]", .array([], .bigint)),
            constant("pg_is_other_temp_schema(oid) bool", .boolean(false)),
        ]

    /// The size functions. They report the bytes that a relation's rows take in memory, and do not count the log.
    static let ofSizes: [SystemFunction] =
        ["pg_relation_size(any, text?) int8", "pg_table_size(any) int8", "pg_total_relation_size(any) int8"].map {
            form in
            reading(form, needsSizes: true) { (seen, given) throws(RowFailure) in
                try seen.relation(given[0]).map { seen.size(of: $0)?.bytes ?? 0 }
            }
        }
        + ["pg_database_size(any) int8", "pg_tablespace_size(any) int8"].map { form in
            reading(form, needsSizes: true) { seen, _ in seen.classes.compactMap(seen.size).map(\.bytes).reduce(0, +) }
        } + [
            reading("pg_indexes_size(any) int8") { (seen, given) throws(RowFailure) in
                try seen.relation(given[0]).map { _ in 0 }
            },
            plain("pg_size_pretty(float8) text") { (_, given) throws(RowFailure) in try pretty(given[0]) },
        ]

    private static func pretty(_ size: Datum) throws(RowFailure) -> String {
        guard case .double(let value) = size, abs(value) < 0x1p63 else { throw .outOfRange(.bigint) }
        var halves: Int = Int(value) / 512
        if abs(value) < 10_240 { return "\(Int(value)) bytes" }
        var units: ArraySlice<String> = ["kB", "MB", "GB", "TB", "PB"]
        while abs(halves) >= 20_479, units.count > 1 { (halves, units) = (halves / 1024, units.dropFirst()) }
        return "\((halves + halves.signum()) / 2) \(units.first ?? "")"
    }
}

extension Catalogue {
    /// No value has these types, but tools tell kinds of functions by them.
    private static let pseudoTypes: [String: Int] = [
        "record": 2249, "cstring": 2275, "trigger": 2279, "internal": 2281, "event_trigger": 3838,
    ]

    /// The OID for a name or for digits. `kind` is a type such as `regclass`.
    func oid(of given: Datum, as kind: String) throws(RowFailure) -> Int {
        let text: String = given.string
        if let oid: Int = given.givenOID ?? (text == "-" ? 0 : find(text, as: kind)) { return oid }
        guard
            let name: String = kind == "regtype" || kind == "regprocedure"
                ? text : SQLText.parts(of: text)?.joined(separator: ".")
        else { throw RowFailure(.invalidName, "invalid name syntax") }
        switch kind {
        case "regclass": throw RowFailure(.undefinedTable, "relation \"\(name)\" does not exist")
        case "regtype": throw RowFailure(.undefinedObject, "type \"\(name)\" does not exist")
        case "regnamespace": throw RowFailure(.invalidSchemaName, "schema \"\(name)\" does not exist")
        case "regrole": throw RowFailure(.undefinedObject, "role \"\(name)\" does not exist")
        default:
            guard CatalogueRoutine.byName[name] != nil || ownRoutines.count(where: { $0.name == name }) > 1 else {
                throw RowFailure(.undefinedFunction, "function \"\(name)\" does not exist")
            }
            throw RowFailure(.ambiguousFunction, "more than one function named \"\(name)\"")
        }
    }

    /// Returns the relation with a name or an OID. An unknown name is an error, but an unknown OID gives nil.
    func relation(_ given: Datum) throws(RowFailure) -> Class? { self[oid: try oid(of: given, as: "regclass")] }

    fileprivate func find(_ text: String, as kind: String) -> Int? {
        if kind == "regtype", let oid: UInt32 = PostgresType.oid(written: text) { return Int(oid) }
        if kind == "regtype", let oid: Int = oid(ofEnum: text) { return oid }
        let head: Substring = kind == "regprocedure" ? text.prefix { $0 != "(" } : text[...]
        guard var parts: [String] = SQLText.parts(of: String(head)) else { return nil }
        if parts.count == 3, parts[0] == Self.database { parts.removeFirst() }
        guard parts.count <= 2, let name: String = parts.popLast() else { return nil }
        switch kind {
        case "regtype": return parts.allSatisfy { $0 == "pg_catalog" } ? Self.pseudoTypes[name] : nil
        case "regclass": return find(name, in: parts.first)?.oid
        case "regnamespace": return parts.isEmpty ? objects.schemas.first { $0.name == name }?.oid : nil
        case "regrole": return parts.isEmpty ? role(titled: name).map(Self.oid) : nil
        default:
            var found: [CatalogueRoutine] =
                parts.allSatisfy { $0 == "pg_catalog" } ? CatalogueRoutine.byName[name] ?? [] : []
            found += ownRoutines.filter { $0.name == name && (parts.isEmpty ? path : parts).contains($0.schema) }
            if kind == "regprocedure" {
                let types: [Int?] = text.dropFirst(head.count + 1).dropLast().split(separator: ",").map {
                    find(String($0), as: "regtype")
                }
                // The parameters of a type's own functions are not listed.
                found = found.filter { $0.comment == "I/O" || $0.arguments.map { $0?.oid } == types }
            }
            return found.count == 1 ? found[0].oid : nil
        }
    }

    fileprivate func name(of oid: Int, as kind: String) -> String? {
        switch kind {
        case "regclass": self[oid: oid].map { name(of: $0) }
        case "regtype": type(oid).map(name(ofType:)) ?? Self.pseudoTypes.first { $0.value == oid }?.key
        case "regnamespace": objects.schemas.first { $0.oid == oid }.map { SQLText.typed($0.name) }
        case "regrole": roles[oid].map { SQLText.typed(title(ofRole: $0)) }
        case "regproc": routine(oid)?.name
        default: routine(oid).map { "\($0.name)(\($0.argumentsText.replacing(", ", with: ",")))" }
        }
    }

    /// Returns an object's comment. `table` names the table of `pg_catalog` that lists the object, and nil stands for
    /// any.
    fileprivate func comment(on oid: Int, in table: String?) -> String? {
        switch table {
        case "pg_class": self[oid: oid]?.comment
        case "pg_namespace": objects.schemas.first { $0.oid == oid }?.comment
        case "pg_constraint": objects.rulesByOID[oid].flatMap { shows($0) ? $0.constraint.comment : nil }
        case "pg_proc": routine(oid)?.comment
        case "pg_type": objects.enums[oid]?.comment
        case nil:
            ["pg_class", "pg_namespace", "pg_constraint", "pg_proc", "pg_type"].compactMap { comment(on: oid, in: $0) }
                .first
        default: nil
        }
    }

    fileprivate func sequence(of column: String, in given: Datum) throws(RowFailure) -> String? {
        guard let table: Class = try relation(given) else { return nil }
        guard let found: CatalogueObjects.Attribute = table.columns.first(where: { $0.column.name == column }) else {
            throw RowFailure(.undefinedColumn, "column \"\(column)\" of relation \"\(table.name)\" does not exist")
        }
        if let own: Class = self[id: found.column.sequence], own.relation?.isOwnedSequence == true {
            return name(of: own, isQualified: true)
        }
        guard found.column.identity != nil else { return nil }
        return find(DerivedName.sequence(of: table.name, column), in: table.schema.name).map {
            name(of: $0, isQualified: true)
        }
    }

    /// Describes an object in words. `table` is the OID of the table of `pg_catalog` that lists the object.
    fileprivate func describe(_ oid: Int, in table: Int, column: Int = 0) -> String? {
        switch self[oid: table]?.name {
        case "pg_class":
            guard let own: Class = self[oid: oid], (0...own.columns.count).contains(column) else { return nil }
            let words: [Class.Kind: String] = [
                .view: "view", .materializedView: "materialized view", .index: "index", .sequence: "sequence",
            ]
            let part: String = column == 0 ? "" : "column \(own.columns[column - 1].column.name) of "
            return "\(part)\(words[own.kind] ?? "table") \(name(of: own))"
        case "pg_constraint":
            guard let rule: CatalogueObjects.Rule = objects.rulesByOID[oid], shows(rule) else { return nil }
            return "constraint \(rule.constraint.name) on table \(name(of: rule.table))"
        case "pg_namespace": return objects.schemas.first { $0.oid == oid }.map { "schema \($0.name)" }
        case "pg_type": return name(of: oid, as: "regtype").map { "type \($0)" }
        case "pg_proc": return name(of: oid, as: "regprocedure").map { "function \($0)" }
        case "pg_authid": return roles[oid].map { "role \(title(ofRole: $0))" }
        case "pg_database": return oid == Self.databaseOID ? "database \(Self.database)" : nil
        default: return nil
        }
    }

    /// What PostgreSQL grants on a new object of this kind, to everybody and to its owner.
    fileprivate func defaultRights(on kind: String, of owner: Int) throws(RowFailure) -> [String] {
        let kinds: [String: (all: String, own: String)] = [
            "c": ("", ""), "r": ("", "arwdDxt"), "s": ("", "rwU"), "d": ("Tc", "CTc"), "f": ("X", "X"), "l": ("U", "U"),
            "L": ("", "rw"), "n": ("", "UC"), "p": ("", "sA"), "t": ("", "C"), "F": ("", "U"), "S": ("", "U"),
            "T": ("U", "U"),
        ]
        guard let (all, own) = kinds[kind] else {
            throw RowFailure(.invalidParameterValue, "unrecognized object type abbreviation: \(kind.prefix(1))")
        }
        let role: String = name(of: owner, as: "regrole") ?? String(owner)
        return (all.isEmpty ? [] : ["=\(all)/\(role)"]) + (own.isEmpty ? [] : ["\(role)=\(own)/\(role)"])
    }

    /// The rows of `aclexplode` for one item, such as `ada=ar/admin`.
    fileprivate func exploded(_ item: String) -> [[(String, String)]] {
        let parts: [Substring] = item.split(omittingEmptySubsequences: false) { $0 == "=" || $0 == "/" }
        guard parts.count == 3 else { return [] }
        let oids: [String] = [parts[2], parts[0]].map { part in
            let name: String = SQLText.parts(of: String(part))?.first ?? Access.everybody
            return String(Self.oid(ofRole: role(titled: name) ?? name))
        }
        return Self.letters.filter { parts[1].contains($0.letter) }.map {
            [("grantor", oids[0]), ("grantee", oids[1]), ("privilege_type", $0.word), ("is_grantable", "f")]
        }
    }
}
