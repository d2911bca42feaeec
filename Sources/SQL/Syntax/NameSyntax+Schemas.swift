package import Dataflow

// Handles names that may have a schema, such as `shop.orders`: how they are split, which relation they find on the
// search path, in which schema a new relation is created, and how names are quoted when they are written back as SQL.
//
// The end of the file prints a table's constraints as SQL, and words the notice that a new constraint stops a table
// from accepting records over HTTP.

extension NameSyntax {
    /// The only database.
    static let database: String = "dataprism"

    /// A name that was written with points between these parts.
    init(parts written: [String], location: Int) throws(Failure) {
        var parts: ArraySlice<String> = written[...]
        if parts.count > 2, parts.first == Self.database { parts.removeFirst() }
        guard parts.count < 3 || parts.count == 3 && ["dead", "waiting"].contains(parts.last) else {
            let text: String = written.joined(separator: ".")
            throw written.count == 3
                ? Failure(
                    .featureNotSupported, "cross-database references are not implemented: \"\(text)\"", at: location)
                : Failure(.syntaxError, "improper qualified name (too many dotted names): \(text)", at: location)
        }
        let schema: String? = parts.count > 1 ? parts.removeFirst() : nil
        self.init(qualifier: schema, name: parts.joined(separator: "."), location: location)
    }

    /// A name that finds this relation with any search path.
    package init(_ relation: Relation, at location: Int = -1) {
        self.init(qualifier: relation.schemaName, name: relation.localName, location: location)
    }

    /// For `orders.dead`, which names the refused records (dead letters) of `orders`, returns the name `orders`.
    /// Returns nil for any other kind of name.
    var ownerOfDeadLetters: NameSyntax? { owner(of: "dead") }

    func owner(of part: String) -> NameSyntax? {
        if name == part, let qualifier { return NameSyntax(name: qualifier, location: location) }
        guard name.hasSuffix("." + part) else { return nil }
        return NameSyntax(qualifier: qualifier, name: String(name.dropLast(part.count + 1)), location: location)
    }
}

extension Catalog {
    /// What a statement means by this name.
    package subscript(name: NameSyntax) -> Relation? {
        relation(name.name, in: name.qualifier).flatMap { $0.function == nil ? $0 : nil }
    }

    /// A relation's name as SQL. With an empty search path, as `pg_dump` sets it, `public` is written too.
    package func typed(_ relation: Relation) -> String {
        (searchPath.isEmpty && relation.schemaName == Namespace.standard ? "public." : "") + SQLText.typed(relation)
    }

    /// The name of a new relation, with the schema that it goes into.
    package func placed(_ name: NameSyntax) throws(Failure) -> NameSyntax {
        guard let schema: String = name.qualifier ?? schemasInPath.first(where: { $0 != Temporary.schema }) else {
            throw Failure(
                .invalidSchemaName, "no schema has been selected to create in", at: name.location,
                hint: "Name one before the relation's name, or SET search_path to one that exists.")
        }
        _ = try namespace(schema, at: name.location)
        return NameSyntax(qualifier: schema, name: name.name, location: name.location)
    }

    /// A schema that users may change.
    package func namespace(_ name: String, at location: Int?) throws(Failure) -> Namespace {
        if let found: Namespace = namespaces[name] { return found }
        if Namespace.system.contains(name) {
            throw Failure(
                .insufficientPrivilege, "permission denied: schema \"\(name)\" belongs to the node", at: location)
        }
        throw Failure(
            .invalidSchemaName, "schema \"\(name)\" does not exist", at: location,
            hint: Suggestion.hint(for: name, among: Array(namespaces.keys)))
    }
}

extension SQLText {
    /// A name as a person would type it: in quotes only if it needs them.
    package static func typed(_ name: String) -> String {
        self.name(typed: name) == name && !Token.reserved.contains(name) ? name : identifier(name)
    }

    /// The same with its schema, unless that is `public`.
    package static func typed(_ name: String, in schema: String) -> String {
        schema == Namespace.standard ? typed(name) : "\(typed(schema)).\(typed(name))"
    }

    package static func typed(_ relation: Relation) -> String {
        guard let head: FunctionHead = relation.function else {
            return typed(relation.localName, in: relation.schemaName)
        }
        return typed(head.name, in: relation.schemaName) + head.signature.drop { $0 != "(" }
    }

    /// The relation's name in double quotes, after its quoted schema unless that is `public`.
    package static func identifier(of relation: Relation) -> String {
        (relation.schemaName == Namespace.standard ? "" : identifier(relation.schemaName) + ".")
            + identifier(relation.localName)
    }

    /// A name that finds the relation with any search path.
    static func qualified(_ relation: Relation) -> String {
        "\(typed(relation.schemaName)).\(typed(relation.localName))"
    }

    /// A text in single quotes.
    package static func literal(_ text: String) -> String {
        let quote: UInt8 = UInt8(ascii: "'")
        return "'" + String(decoding: text.utf8.flatMap { $0 == quote ? [$0, $0] : [$0] }, as: UTF8.self) + "'"
    }
}

extension Constraint {
    /// The constraint's name as SQL. It is shortened, because older versions of Dataprism have stored names that are
    /// too long for an identifier.
    var typedName: String { SQLText.typed(DerivedName.fitting(name)) }

    /// Returns the constraint as it stands in CREATE TABLE, after its name.
    package func definition(of table: Relation, in catalog: Catalog) -> String {
        func list(_ places: [Int], _ relation: Relation) -> String {
            "(" + places.map { SQLText.typed(relation.columns[$0].name) }.joined(separator: ", ") + ")"
        }
        let validity: String = isNotValid == true ? " NOT VALID" : ""
        if let check { return "CHECK (\(check))" + validity }
        let hasNulls: Bool = kind == .primaryKey && table.schema?.hasNullKeys == true
        var words: [String?] = [hasNulls ? "UNIQUE NULLS NOT DISTINCT" : kind.rawValue, list(columns, table)]
        if let other: Relation = target.flatMap({ $0 == table.id ? table : catalog[$0] }) {
            words.append("REFERENCES \(catalog.typed(other))\(list(targetColumns, other))")
        }
        words += [onUpdate.map { "ON UPDATE \($0)" }, onDelete.map { "ON DELETE \($0)" }, deferral]
        if !isChecked { words.append("NOT ENFORCED") }
        return words.compactMap { $0 }.joined(separator: " ") + validity
    }
}

extension Relation {
    /// Returns the notice that one of these new constraints makes the table refuse pushes, which are records sent over
    /// HTTP. Returns nil if none of them does.
    func notice(ofNew constraints: [Constraint]) -> String? {
        let names: Set<String> = Set(constraints.map(\.name))
        return ownRules.first { $0.kind == .key && names.contains($0.name) }.map {
            "only statements can check constraint \"\($0.name)\", so \"\(name)\" takes no pushes"
        }
    }
}
