internal import Coordination
internal import Dataflow
internal import SQL
internal import Session

/// The relations of `information_schema`, the SQL standard's description of tables, columns, constraints and rights.
/// Unlike in PostgreSQL, they list materialized views too, because tools that read this schema must find them.
///
/// Each table lists its columns as `name type`. A column with `=value` has that value in all rows (NULL if nothing
/// follows the `=`). The row functions supply the other columns from `seen`, the catalog as the client may see it.
extension SystemTable {
    static let ofStandard: [SystemTable] = [
        standard(
            "schemata",
            """
            catalog_name=dataprism, schema_name, schema_owner, default_character_set_catalog=,
            default_character_set_schema=, default_character_set_name=, sql_path varchar=
            """
        ) { seen in seen.objects.schemas.map { [$0.name, seen.title(ofRole: $0.owner)] } },
        standard(
            "tables",
            """
            \(table), table_type varchar, self_referencing_column_name=, reference_generation varchar=,
            user_defined_type_catalog=, user_defined_type_schema=, user_defined_type_name=, is_insertable_into varchar,
            is_typed varchar=NO, commit_action varchar=
            """
        ) {
            $0.classes.filter(\.hasRows).map {
                [$0.schema.name, $0.name, $0.tableType, $0.isWritable]
            }
        },
        standard(
            "columns",
            """
            \(table), column_name, ordinal_position int4, column_default varchar, is_nullable varchar, data_type varchar,
            character_maximum_length int4, character_octet_length int4, numeric_precision int4,
            numeric_precision_radix int4, numeric_scale int4, datetime_precision int4, interval_type varchar,
            interval_precision int4=, character_set_catalog=, character_set_schema=, character_set_name=,
            collation_catalog=, collation_schema=, collation_name=, domain_catalog=, domain_schema=, domain_name=,
            udt_catalog=dataprism, udt_schema, udt_name, scope_catalog=, scope_schema=, scope_name=,
            maximum_cardinality int4=, dtd_identifier, is_self_referencing varchar=NO, is_identity varchar,
            identity_generation varchar, identity_start varchar, identity_increment varchar, identity_maximum varchar,
            identity_minimum varchar, identity_cycle varchar=NO, is_generated varchar,
            generation_expression varchar, is_updatable varchar
            """, rows: columns),
        standard(
            "views",
            """
            \(table), view_definition varchar, check_option varchar=NONE, is_updatable varchar=NO,
            is_insertable_into varchar=NO, is_trigger_updatable varchar=NO, is_trigger_deletable varchar=NO,
            is_trigger_insertable_into varchar=NO
            """
        ) { seen in seen.classes.filter(\.isView).map { [$0.schema.name, $0.name, seen.query(of: $0)] } },
        standard("view_table_usage", "view_catalog=dataprism, view_schema, view_name, \(table)", rows: inputs),
        standard(
            "table_constraints",
            """
            \(constraint), \(table), constraint_type varchar, is_deferrable varchar, initially_deferred varchar,
            enforced varchar, nulls_distinct varchar
            """, rows: tableConstraints),
        standard(
            "key_column_usage",
            "\(constraint), \(table), column_name, ordinal_position int4, position_in_unique_constraint int4",
            rows: keyColumns),
        standard("constraint_column_usage", "\(table), column_name, \(constraint)", rows: usedColumns),
        standard(
            "referential_constraints",
            """
            \(constraint), unique_constraint_catalog=dataprism, unique_constraint_schema, unique_constraint_name,
            match_option varchar=NONE, update_rule varchar, delete_rule varchar
            """, rows: references),
        standard("check_constraints", "\(constraint), check_clause varchar") { seen in
            seen.rules.filter { $0.kind == .check }.map {
                [$0.table.schema.name, $0.constraint.name, $0.constraint.check.map { "((\($0)))" }]
            }
        },
        standard(
            "sequences",
            """
            sequence_catalog=dataprism, sequence_schema, sequence_name, data_type varchar, numeric_precision int4,
            numeric_precision_radix int4=2, numeric_scale int4=0, start_value varchar, minimum_value varchar=1,
            maximum_value varchar, increment varchar, cycle_option varchar=NO
            """
        ) { seen in
            seen.sequences.filter { $0.identity.kind == .serial }.map {
                let bits: Int = $0.type.length * 8
                return [
                    $0.own.schema.name, $0.own.name, $0.type.title, bits, $0.identity.start, $0.most, $0.identity.step,
                ]
            }
        },
        standard("table_privileges", privilege, rows: privileges),
        standard("role_table_grants", privilege, rows: privileges),
        standard("enabled_roles", "role_name") { seen in
            seen.roles.values.filter { seen.context.allows(.member($0)) }.map { [seen.title(ofRole: $0)] }
        },
        standard(
            "character_sets",
            """
            character_set_catalog=, character_set_schema=, character_set_name=UTF8, character_repertoire=UCS,
            form_of_use=UTF8, default_collate_catalog=dataprism, default_collate_schema=, default_collate_name=
            """
        ) { _ in [[]] },
        standard("information_schema_catalog_name", "catalog_name=dataprism") { _ in [[]] },
        standard(
            "routines",
            """
            specific_catalog, specific_schema, specific_name, routine_catalog, routine_schema, routine_name,
            routine_type varchar, data_type varchar, type_udt_catalog, type_udt_schema, type_udt_name, routine_body varchar,
            routine_definition varchar, external_name varchar, external_language varchar, is_deterministic varchar,
            security_type varchar, created timestamptz, last_altered timestamptz
            """
        ) { seen in seen.ownRoutines.filter { $0.kind == "f" }.map(seen.standardRow) },
        standard(
            "parameters",
            """
            specific_catalog, specific_schema, specific_name, ordinal_position int4, parameter_mode varchar,
            parameter_name, data_type varchar, udt_catalog, udt_schema, udt_name, parameter_default varchar
            """
        ) { seen in seen.ownRoutines.filter { $0.kind == "f" }.flatMap(seen.standardParameters) },
        standard(
            "column_privileges",
            "grantor, grantee, \(table), column_name, privilege_type varchar, is_grantable varchar",
            rows: columnPrivileges),
        // Users have no triggers or domains.
        standard(
            "triggers",
            """
            trigger_catalog, trigger_schema, trigger_name, event_manipulation varchar, event_object_catalog,
            event_object_schema, event_object_table, action_order int4, action_condition varchar, action_statement varchar,
            action_orientation varchar, action_timing varchar, created timestamptz
            """),
        standard(
            "domains", "domain_catalog, domain_schema, domain_name, data_type varchar, domain_default varchar, udt_name"
        ),
    ]

    private static let table: String = "table_catalog=dataprism, table_schema, table_name"
    private static let constraint: String = "constraint_catalog=dataprism, constraint_schema, constraint_name"
    private static let privilege: String =
        "grantor, grantee, \(table), privilege_type varchar, is_grantable varchar, with_hierarchy varchar"

    private static func standard(
        _ name: String, _ columns: String, rows: (@Sendable (Catalogue) -> [[any Cell]])? = nil
    )
        -> SystemTable
    {
        catalogued("information_schema.\(name)", columns, rows: rows)
    }

    private static func columns(_ seen: Catalogue) -> [[any Cell]] {
        var rows: [[any Cell]] = []
        for own in seen.classes where own.hasRows {
            for (number, attribute) in zip(1..., own.columns) {
                let (column, type): (ColumnSchema, CatalogueType) = (attribute.column, attribute.type)
                let (measures, home): (Measures, String) = (
                    Measures(column, type), type.enumType?.schema ?? "pg_catalog"
                )
                let identity: ColumnSchema.Identity? = column.identity?.kind == .serial ? nil : column.identity
                let generation: String? = identity.map { $0.kind == .always ? "ALWAYS" : "BY DEFAULT" }
                let (most, least): (Int?, Int?) = identity == nil ? (nil, nil) : (column.type.wholeMax, 1)
                let (title, isIdentity): (String, Bool) = (
                    type.category == "A" ? "ARRAY" : type.isEnum ? "USER-DEFINED" : type.title, identity != nil
                )
                let standard: String? = column.generated == nil ? attribute.standard?.text : nil
                let formula: String? = column.generated == nil ? nil : attribute.standard?.text
                let made: String = formula == nil ? "NEVER" : "ALWAYS"
                rows.append([
                    own.schema.name, own.name, column.name, number, standard, column.isNullable, title,
                    measures.characters, measures.bytes, measures.precision, measures.radix, measures.scale,
                    measures.digits, measures.fields, home, type.name, number, isIdentity, generation, identity?.start,
                    identity?.step, most, least, made, formula, own.isWritable,
                ])
            }
        }
        return rows
    }

    private struct Measures {
        var characters: Int?
        var bytes: Int?
        var precision: Int?
        var radix: Int?
        var scale: Int?
        var digits: Int?
        var fields: String?

        init(_ column: ColumnSchema, _ type: CatalogueType) {
            switch type.name {
            case "int2", "int4", "int8": (precision, radix, scale) = (type.length * 8, 2, 0)
            case "float4", "float8": (precision, radix) = (type.length == 4 ? 24 : 53, 2)
            case "numeric": (precision, radix, scale) = (column.numeric?.precision, 10, column.numeric?.scale)
            case "text", "varchar", "bpchar": bytes = 1 << 30
            case "date": digits = 0
            case "time", "timestamp", "timestamptz", "interval": digits = 6
            default: return
            }
            switch column.modifier {
            case .length(let length): (characters, bytes) = (length, length * 4)
            case .fraction(let count): digits = count
            case .fields(let own): (digits, fields) = (own.digits, "\(own)".uppercased())
            default: break
            }
        }
    }

    private static func inputs(_ seen: Catalogue) -> [[any Cell]] {
        var rows: [[any Cell]] = []
        for view in seen.classes where view.isView {
            for input in (view.relation?.dependencies ?? []).compactMap({ seen[id: $0] }) {
                rows.append([view.schema.name, view.name, input.schema.name, input.name])
            }
        }
        return rows
    }

    private static func tableConstraints(_ seen: Catalogue) -> [[any Cell]] {
        seen.rules.map { rule in
            let (schema, isKey): (String, Bool) = (rule.table.schema.name, rule.constraint.kind == .primaryKey)
            let isEnforced: Bool = rule.constraint.isChecked && !seen.isBypassed(rule)
            let areNullsDistinct: Bool? = rule.kind == .unique ? !isKey : nil
            return [
                schema, rule.constraint.name, schema, rule.table.name, rule.kind.rawValue, rule.constraint.isDeferrable,
                rule.constraint.isDeferred, isEnforced, areNullsDistinct,
            ]
        }
    }

    private static func keyColumns(_ seen: Catalogue) -> [[any Cell]] {
        let referenced: [Int: CatalogueObjects.Rule] = seen.referencedKeys
        var rows: [[any Cell]] = []
        for rule in seen.rules where rule.kind != .check {
            let (table, key): (Catalogue.Class, [Int]?) = (rule.table, referenced[rule.oid]?.constraint.columns)
            for (number, column) in zip(1..., rule.constraint.columns) {
                let other: Int? = key?.firstIndex(of: rule.constraint.targetColumns[number - 1]).map { $0 + 1 }
                rows.append([
                    table.schema.name, rule.constraint.name, table.schema.name, table.name,
                    table.columns[column].column.name, number, other,
                ])
            }
        }
        return rows
    }

    /// For a foreign key, these are the columns that it refers to.
    private static func usedColumns(_ seen: Catalogue) -> [[any Cell]] {
        var rows: [[any Cell]] = []
        for rule in seen.rules {
            let table: Catalogue.Class = seen[id: rule.constraint.target] ?? rule.table
            for column in rule.kind == .foreignKey ? rule.constraint.targetColumns : rule.constraint.columns
            where table.columns.indices.contains(column) {
                rows.append([
                    table.schema.name, table.name, table.columns[column].column.name, rule.table.schema.name,
                    rule.constraint.name,
                ])
            }
        }
        return rows
    }

    private static func references(_ seen: Catalogue) -> [[any Cell]] {
        let referenced: [Int: CatalogueObjects.Rule] = seen.referencedKeys
        return seen.rules.filter { $0.kind == .foreignKey }.map { rule in
            let key: CatalogueObjects.Rule? = referenced[rule.oid]
            let actions: [String] = [rule.constraint.onUpdate, rule.constraint.onDelete].map { $0 ?? "NO ACTION" }
            return [
                rule.table.schema.name, rule.constraint.name, key?.table.schema.name, key?.constraint.name, actions[0],
                actions[1],
            ]
        }
    }

    /// Calls `add` for each right that was granted, with the first cells of its row.
    private static func eachGrant(_ seen: Catalogue, _ add: (_ first: [any Cell], Grant, _ isGrantable: Bool) -> Void) {
        for (role, grant) in seen.shownGrants where grant.isOption == nil {
            guard let own: Catalogue.Class = seen[id: grant.object.map { RelationID($0) }],
                grant.column != nil || role != own.relation?.owner
            else { continue }
            let grantor: String = seen.title(ofRole: grant.grantor ?? own.relation?.owner)
            let isGrantable: Bool = seen.policy.access[role: role]?.grants.contains(grant.option) == true
            add([grantor, role == Access.everybody ? "PUBLIC" : role, own.schema.name, own.name], grant, isGrantable)
        }
    }

    private static func columnPrivileges(_ seen: Catalogue) -> [[any Cell]] {
        var rows: [[any Cell]] = []
        eachGrant(seen) { first, grant, isGrantable in
            guard let column: String = grant.column else { return }
            let rest: [any Cell] = [column, grant.right.rawValue.uppercased(), isGrantable]
            rows.append(first + rest)
        }
        return rows
    }

    private static func privileges(_ seen: Catalogue) -> [[any Cell]] {
        var rows: [[any Cell]] = []
        for own in seen.classes where own.hasRows {
            guard let relation: Relation = own.relation else { continue }
            let owner: String = seen.title(ofRole: relation.owner)
            for word in Catalogue.letters.map(\.word) {
                let isSelect: Bool = word == "SELECT"
                rows.append([owner, owner, own.schema.name, own.name, word, true, isSelect])
            }
        }
        eachGrant(seen) { first, grant, isGrantable in
            let rest: [any Cell] = [grant.right.rawValue.uppercased(), isGrantable, grant.right == .select]
            if grant.column == nil { rows.append(first + rest) }
        }
        return rows
    }
}

extension CatalogueObjects.Class {
    fileprivate var isWritable: Bool { kind == .table && relation != nil }
}

extension CatalogueObjects.Class {
    fileprivate var tableType: String {
        relation?.isTemporary == true ? "LOCAL TEMPORARY" : isView ? "VIEW" : "BASE TABLE"
    }
}
