internal import Dataflow
internal import SQL
internal import Synchronization

/// PostgreSQL's tools expect to find schemas, relations and constraints in `pg_catalog`, each with a numeric id, its
/// OID. This class translates Dataprism's own `Catalog` of definitions into those objects. That includes objects which
/// PostgreSQL would have made implicitly, such as the index of a primary key and the sequence of a serial column. The
/// result is the same for all clients, and is cached until the catalog changes.
///
/// An OID is a function of the object's id. So it is the same on all nodes, and after a restart or a rename.
final class CatalogueObjects: Sendable {
    struct Schema: Sendable {
        let oid: Int
        let name: String
        var owner: String?
        var comment: String?
    }

    /// A row of `pg_class`.
    final class Class: Sendable {
        enum Kind: String {
            case table = "r"
            case view = "v"
            case materializedView = "m"
            case index = "i"
            case sequence = "S"
        }

        let oid: Int
        let name: String
        let schema: Schema
        let kind: Kind
        let columns: [Attribute]
        /// The relation that this class is, or belongs to. It is nil for a system table.
        let relation: Relation?
        let index: Index?
        /// For an index or a sequence, the OID of its table. For a view, that of its row in `pg_rewrite`.
        let partner: Int
        /// For the sequence of a column, that column's index in its table.
        let column: Int

        init(
            _ oid: Int, _ name: String, _ schema: Schema, _ kind: Kind, _ columns: [Attribute], _ relation: Relation?,
            index: Index? = nil, partner: Int = 0, column: Int = 0
        ) {
            (self.oid, self.name, self.schema, self.kind, self.columns) = (oid, name, schema, kind, columns)
            (self.relation, self.index, self.partner, self.column) = (relation, index, partner, column)
        }

        var hasRows: Bool { kind != .index && kind != .sequence }
        var isView: Bool { kind == .view || kind == .materializedView }
        var comment: String? {
            hasRows ? relation?.comment : relation?.indexes?.first { DerivedName.fitting($0.name) == name }?.comment
        }
    }

    struct Attribute: Sendable {
        let column: ColumnSchema
        let type: CatalogueType
        var comment: String?
        /// The column's default value, as its row of `pg_attrdef` shows it.
        var standard: (oid: Int, text: String)?

        init(_ column: ColumnSchema) { (self.column, type) = (column, CatalogueType.of(column)) }
    }

    struct Index: Sendable {
        /// An expression has the column −1.
        let keys: [SortKey]
        let isUnique: Bool
        var isPrimary: Bool = false
        var hasNullKeys: Bool = false
        /// Such as `USING btree (a, b DESC)`.
        let definition: String
    }

    /// A row of `pg_constraint`.
    struct Rule: Sendable {
        let oid: Int
        let table: Class
        let constraint: Constraint
        /// A key that may be NULL counts as UNIQUE.
        let kind: Constraint.Kind
        /// The OID of its index, or 0.
        let index: Int
    }

    let catalog: Catalog
    let schemas: [Schema]
    let classes: [Class]
    let rules: [Rule]
    let byOID: [Int: Class]
    let byID: [RelationID: Class]
    let rulesByOID: [Int: Rule]
    /// The enum types, by their OIDs.
    let enums: [Int: Relation]
    /// The classes, by their schema and then by their name.
    let byName: [String: [String: Class]]

    private static let newest: Mutex<CatalogueObjects?> = Mutex(nil)

    /// Tools send many queries in a row, so the objects of the last catalog are kept.
    static func of(_ catalog: Catalog) -> CatalogueObjects {
        if let kept: CatalogueObjects = newest.withLock({ $0 }), kept.catalog == catalog,
            kept.catalog.searchPath.isEmpty == catalog.searchPath.isEmpty
        {
            return kept
        }
        let made: CatalogueObjects = CatalogueObjects(catalog)
        newest.withLock { $0 = made }
        return made
    }

    private init(_ given: Catalog) {
        var catalog: Catalog = given
        (catalog.refusal, catalog.searchPath) = (nil, given.searchPath.isEmpty ? [] : [Namespace.standard])
        var maker: Maker = Maker()
        for namespace in catalog.namespaces.values.sorted(by: { $0.number < $1.number }) {
            let oid: Int = namespace.number == 0 ? 2200 : maker.oid(namespace.id, Relation.firstOID + namespace.number)
            maker.schemas[namespace.name] = Schema(
                oid: oid, name: namespace.name, owner: namespace.owner, comment: namespace.comment)
        }
        for relation in catalog.ordered where relation.kind != .sink && !relation.isDefinition {
            maker.add(relation, catalog)
        }
        self.catalog = catalog
        enums = Dictionary(catalog.relations(with: .type).map { (Int($0.enumType?.oid ?? 0), $0) }) {
            $0.inactive == nil ? $0 : $1
        }
        schemas = maker.schemas.values.sorted { $0.oid < $1.oid }
        (classes, rules, byID, byName) = (maker.classes, maker.rules, maker.byID, maker.byName)
        byOID = Dictionary(maker.classes.map { ($0.oid, $0) }) { first, _ in first }
        rulesByOID = Dictionary(maker.rules.map { ($0.oid, $0) }) { first, _ in first }
    }

    /// Returns an OID from 2³⁰ to 2³¹ for an object without a number. The OID stays below 2³¹ because some clients hold
    /// OIDs in signed integers.
    static func hashed(_ key: String) -> Int {
        let hash: UInt64 = FNV1a.hash64(key.utf8)
        return 1 << 30 + Int((hash ^ hash >> 32) & 0x3FFF_FFFF)
    }
}

extension CatalogueObjects {
    fileprivate struct Maker {
        var schemas: [String: Schema] = [:]
        var classes: [Class] = []
        var rules: [Rule] = []
        var byID: [RelationID: Class] = [:]
        var byName: [String: [String: Class]] = [:]
        private var used: Set<Int> = []

        init() {
            for (oid, name) in [(11, "pg_catalog"), (13_000, "information_schema"), (13_001, "dataprism")] {
                schemas[name] = Schema(oid: oid, name: name)
            }
            for (place, table) in SystemTable.all.enumerated() {
                guard let schema: Schema = schemas[table.relation.schema] else { continue }
                append(
                    Class(
                        table.oid ?? 12_000 + place, table.relation.name, schema, table.oid == nil ? .view : .table,
                        table.relation.columns.map(Attribute.init), nil))
            }
        }

        /// Assigns an unused OID. If two keys have the same hash, the older object keeps that hash.
        mutating func oid(_ key: String, _ numbered: Int? = nil) -> Int {
            var oid: Int = numbered ?? hashed(key)
            while oid >= 1 << 31 || !used.insert(oid).inserted { oid = hashed("\(key) \(oid)") }
            return oid
        }

        private mutating func append(_ made: Class) {
            classes.append(made)
            // The name of a relation comes before one that was made up for a key or a sequence.
            if made.hasRows || byName[made.schema.name]?[made.name] == nil {
                byName[made.schema.name, default: [:]][made.name] = made
            }
        }

        mutating func add(_ relation: Relation, _ catalog: Catalog) {
            guard let schema: Schema = schemas[relation.schemaName] else { return }
            let id: String = relation.id.rawValue
            let own: Int = oid(id, relation.numberedOID.map { Int($0) })
            guard !relation.isSequence else {
                let made: Class = Class(own, relation.localName, schema, .sequence, [], relation)
                byID[relation.id] = made
                return append(made)
            }
            let varchars: Set<String> = relation.varcharColumns
            var columns: [Attribute] = []
            for (place, var column) in relation.columns.enumerated() {
                if varchars.contains(column.name) { column.alias = PostgresType[named: "varchar"]?.oid }
                columns.append(Attribute(column))
                var text: String? = column.defaultText(in: catalog) ?? relation.generationText(of: column)
                if let sequence: Relation = column.sequence.flatMap({ catalog[$0] }) {
                    text = "nextval(\(SQLText.literal(catalog.typed(sequence)))::regclass)"
                }
                if column.identity != nil {
                    let name: String = DerivedName.sequence(of: relation.localName, column.name)
                    append(
                        Class(
                            oid("\(id) sequence \(place)"), name, schema, .sequence, [], relation, partner: own,
                            column: place))
                    let prefix: Substring = catalog.typed(relation).dropLast(SQLText.typed(relation.localName).count)
                    let written: String = SQLText.literal(String(prefix) + SQLText.typed(name))
                    text = column.identity?.kind == .serial ? "nextval(\(written)::regclass)" : nil
                }
                if let text { columns[place].standard = (oid("\(id) default \(place)"), text) }
                columns[place].comment = relation.columnComments?[column.name]
                // A view may be proved to have no NULL, but that is no constraint.
                if relation.schema == nil { columns[place] = columns[place].asPart(keepsComment: true) }
            }
            let kind: Class.Kind = relation.schema != nil ? .table : relation.isInlined ? .view : .materializedView
            let table: Class = Class(
                own, relation.localName, schema, kind, columns, relation,
                partner: kind == .table ? 0 : oid("\(id) rule"))
            append(table)
            byID[relation.id] = table
            for constraint in relation.allConstraints { add(constraint, of: table, relation) }
            for index in relation.indexes ?? [] {
                let keys: [SortKey] =
                    index.keys.isEmpty ? [SortKey(column: -1, descending: false, nullsFirst: false)] : index.keys
                let described: Index = Index(keys: keys, isUnique: index.isUnique, definition: index.definition)
                add(described, oid("\(id) index \(index.name)"), DerivedName.fitting(index.name), of: table)
            }
        }

        private mutating func add(_ stored: Constraint, of table: Class, _ relation: Relation) {
            let isKey: Bool = stored.kind == .primaryKey
            let key: String = "\(relation.id.rawValue) \(isKey ? "key" : "constraint \(stored.name)")"
            // Earlier versions of Dataprism have stored names that are too long to be written in a statement.
            var constraint: Constraint = stored
            constraint.name = DerivedName.fitting(stored.name)
            let hasNulls: Bool = isKey && relation.schema?.hasNullKeys == true
            var index: Int = 0
            if isKey || constraint.kind == .unique {
                index = oid("\(key) index")
                let list: String = constraint.columns.map { SQLText.typed(relation.columns[$0].name) }.joined(
                    separator: ", ")
                let described: Index = Index(
                    keys: constraint.columns.map { SortKey(column: $0, descending: false, nullsFirst: false) },
                    isUnique: true, isPrimary: isKey && !hasNulls, hasNullKeys: hasNulls,
                    definition: "USING btree (\(list))" + (hasNulls ? " NULLS NOT DISTINCT" : ""))
                add(described, index, constraint.name, of: table)
            }
            rules.append(
                Rule(
                    oid: oid(key), table: table, constraint: constraint, kind: hasNulls ? .unique : constraint.kind,
                    index: index))
        }

        private mutating func add(_ index: Index, _ oid: Int, _ name: String, of table: Class) {
            let columns: [Attribute] = index.keys.map { key in
                key.column < 0 ? Attribute(ColumnSchema(name: "expr", type: .text)) : table.columns[key.column].asPart()
            }
            append(Class(oid, name, table.schema, .index, columns, table.relation, index: index, partner: table.oid))
        }
    }
}

extension CatalogueObjects.Attribute {
    /// Returns a copy of the column that has only its name and its type.
    fileprivate func asPart(keepsComment: Bool = false) -> Self {
        var plain: ColumnSchema = ColumnSchema(name: column.name, type: column.type, modifier: column.modifier)
        plain.alias = column.alias
        var part: Self = Self(plain)
        part.comment = keepsComment ? comment : nil
        return part
    }
}

extension CatalogueObjects.Index {
    var method: String { String(definition.split(separator: " ").dropFirst().first ?? "btree") }

    /// The condition of a partial index.
    var predicate: String? { partition.map { String(definition[$0.upperBound...]) } }

    private var partition: Range<String.Index>? {
        definition.firstRange(of: ") WHERE ") ?? definition.firstRange(of: ") where ")
    }

    /// What stands in the brackets of an index that has no plain columns.
    var expressions: String? {
        guard keys[0].column < 0 else { return nil }
        let end: String.Index =
            partition?.lowerBound ?? definition.lastIndex(of: ")") ?? definition.endIndex
        return String(definition[..<end].drop { $0 != "(" }.dropFirst())
    }
}
