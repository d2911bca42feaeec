package import Dataflow

/// How stored and generated statements name enums.
extension EnumType {
    /// A name that finds it with any search path.
    package var qualified: String { "\(SQLText.typed(schema)).\(SQLText.typed(name))" }

    var statement: String {
        "CREATE TYPE \(SQLText.typed(name, in: schema)) AS ENUM (\(labels.map(SQLText.literal).joined(separator: ", ")))"
    }
}

extension ColumnSchema {
    /// Its type as our own statements name it.
    package var declaredType: String {
        guard let name: String = modifier?.enumType?.qualified ?? modifier?.postgresType?.name else { return typeName }
        return modifier?.vectorName ?? (type.element == nil ? name : name + "[]")
    }
}

extension SQLText {
    /// Replaces the names of types in casts, and in the columns of CREATE TABLE. `find` gives nil to keep one.
    static func retyped(_ statement: String, isTable: Bool = false, _ find: (NameSyntax) -> String?) -> String {
        let text: [UInt8] = Array(statement.utf8)
        let tokens: [Token] = Lexer.tokens(text)
        var starts: [Int] = isTable ? tokens.drop { !$0.isSymbol("(") }.bracketed.items.map { $0.startIndex + 1 } : []
        var areCasts: [Bool] = []
        for (place, token) in tokens.enumerated().dropFirst() {
            let before: Token = tokens[place - 1]
            if token.isSymbol("(") { areCasts.append(before.isWord("cast", in: text)) }
            if token.isSymbol(")") { _ = areCasts.popLast() }
            if text[..<before.range.upperBound].suffix(2).elementsEqual("::".utf8)
                || areCasts.last == true && before.isWord("as", in: text)
            {
                starts.append(place)
            } else if token.isString {
                starts.append(place > 2 && tokens[place - 2].isSymbol(".") ? place - 3 : place - 1)
            }
        }
        var result: [UInt8] = text
        for first in Set(starts).sorted(by: >) where first < tokens.count {
            let last: Int = first + 2 < tokens.count && tokens[first + 1].isSymbol(".") ? first + 2 : first
            guard let name: String = tokens[last].identifier(in: text),
                first < last || !Token.reserved.contains(name) || text[tokens[last].range].first == UInt8(ascii: "\""),
                first == 0 || !["constraint", "time"].contains(where: { tokens[first - 1].isWord($0, in: text) }),
                let new: String = find(
                    NameSyntax(
                        qualifier: first < last ? tokens[first].identifier(in: text) : nil, name: name, location: -1))
            else { continue }
            result.replaceSubrange(tokens[first].range.lowerBound..<tokens[last].range.upperBound, with: new.utf8)
        }
        return String(decoding: result, as: UTF8.self)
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

    /// A part of a statement that means the same enums with any search path.
    func withQualifiedTypes(_ text: String) -> String { SQLText.retyped(text) { self[$0]?.enumType?.qualified } }
}

extension Relation {
    /// Itself, with a statement that has the present names of its enums.
    func withPresentTypes(in catalog: Catalog) -> Relation {
        let types: [RelationID] = dependencies.filter { catalog[$0]?.kind == .type }
        guard !types.isEmpty, function == nil else { return self }
        var own: Relation = self
        own.statement = SQLText.retyped(statement, isTable: schema != nil) { name in
            input(named: name, in: catalog).flatMap { $0.kind == .type ? catalog.typed($0) : nil }
        }
        for case let type? in types.map({ catalog[$0] }) {
            own.bindings = (own.bindings ?? [:]).merging([type.name: type.id]) { $1 }
        }
        return own
    }
}
