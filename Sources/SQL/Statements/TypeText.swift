package import Dataflow

/// Writes the names of enum types into stored and generated statements. Such a statement is read again later, perhaps
/// under another search path or after the enum was renamed, and must still mean the same type. So these helpers qualify
/// an enum's name with its schema, and replace outdated names. One helper likewise refreshes the labels of an enum in a
/// column description that a session has cached.
extension EnumType {
    /// A name that finds it with any search path.
    package var qualified: String { "\(SQLText.typed(schema)).\(SQLText.typed(name))" }

    var statement: String {
        "CREATE TYPE \(SQLText.typed(name, in: schema)) AS ENUM (\(labels.map(SQLText.literal).joined(separator: ", ")))"
    }
}

extension ColumnSchema {
    /// The column's type as Dataprism's own statements name it.
    package var declaredType: String {
        let name: String? = modifier?.upstreamType?.sql ?? modifier?.enumType?.qualified ?? modifier?.postgresType?.name
        guard let name else { return typeName }
        return modifier?.vectorName ?? (type.element == nil ? name : name + "[]")
    }
}

extension Catalog {
    /// A column that a session has kept, with the labels that its enum has now.
    package func withPresentLabels(_ given: ColumnSchema) -> ColumnSchema {
        guard let oid: UInt32 = given.modifier?.enumType?.oid,
            let type: Relation = entries(with: .type).first(where: { $0.enumType?.oid == oid })
        else { return given }
        var column: ColumnSchema = given
        column.modifier = type.columns[0].modifier
        return column
    }

    /// The name that finds an enum with any search path. nil for the name of another type.
    func qualifiedName(ofType name: NameSyntax) -> String? { self[name]?.enumType?.qualified }

    /// An expression that means the same enums with any search path.
    func withQualifiedTypes(_ expression: String) -> String {
        RowExpression(expression).renamingTypes(qualifiedName(ofType:))
    }
}

extension Relation {
    /// Returns the relation with a statement that has the present names of its enums.
    func withPresentTypes(in catalog: Catalog) -> Relation {
        let types: [RelationID] = dependencies.filter { catalog[$0]?.kind == .type }
        guard !types.isEmpty, function == nil, let written = DefinitionSyntax(statement) else { return self }
        var own: Relation = self
        own.statement = written.source.applying(
            written.source.editsRenaming(written.nodes(TypeSyntax.self)) { name in
                input(named: name, in: catalog).flatMap { $0.kind == .type ? catalog.typed($0) : nil }
            })
        for case let type? in types.map({ catalog[$0] }) {
            own.bindings = (own.bindings ?? [:]).merging([type.name: type.id]) { $1 }
        }
        return own
    }
}
