internal import Dataflow
internal import SQL

/// PostgreSQL's clients look up a column's type in `pg_type` and `pg_enum`, by its name or its OID (its numeric id).
/// The built-in types are a fixed list, but enum types come from the user's `CREATE TYPE`. This extension describes
/// those enum types and their array types, finds types by OID or by name, and makes the rows of `pg_enum`.
extension Catalogue {
    static let typeOID: Int = 1247

    /// The enum types, and the array type of each.
    var ownTypes: [(type: CatalogueType, relation: Relation)] {
        objects.enums.values.sorted { $0.sequence < $1.sequence }.flatMap { relation in
            [false, true].compactMap { isArray in
                relation.enumType.map { (CatalogueType($0, isArray: isArray), relation) }
            }
        }
    }

    func type(_ oid: Int) -> CatalogueType? {
        let element: Int = oid & ~Int(PostgresType.enumArrayBit)
        return CatalogueType.byOID[oid]
            ?? objects.enums[element]?.enumType.map { CatalogueType($0, isArray: element != oid) }
    }

    private func enumType(_ name: String, in schema: String?) -> EnumType? {
        objects.catalog.relation(name, in: schema, path: path)?.enumType
    }

    func isVisible(type: CatalogueType) -> Bool {
        type.enumType.map { enumType($0.name, in: nil)?.oid == $0.oid } ?? true
    }

    /// Returns the type's name as a statement of this session would have to write it.
    func name(ofType type: CatalogueType) -> String {
        guard let own: EnumType = type.enumType else { return type.title }
        return (isVisible(type: type) ? SQLText.typed(own.name) : own.qualified) + (type.isArray ? "[]" : "")
    }

    /// Returns the OID of the enum type with a name such as `sales.state` or `sales.state[]`.
    func oid(ofEnum text: String) -> Int? {
        let isArray: Bool = text.hasSuffix("[]")
        guard var parts: [String] = SQLText.parts(of: String(text.dropLast(isArray ? 2 : 0))), parts.count <= 2,
            let name: String = parts.popLast()
        else { return nil }
        return enumType(name, in: parts.first).map { CatalogueType($0, isArray: isArray).oid }
    }

    /// The rows of `pg_enum`.
    var labels: [[any Cell]] {
        objects.enums.sorted { $0.key < $1.key }.flatMap { oid, relation in
            zip(relation.enumType?.labels ?? [], 1...).map { label, rank -> [any Cell] in
                [CatalogueObjects.hashed("\(oid) label \(label)"), oid, rank, label]
            }
        }
    }
}
