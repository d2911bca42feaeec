internal import Coordination
internal import Dataflow
internal import SQL

/// Turns a client's call of a named query into an SQL statement with arguments. A named query is an SQL function that
/// returns a set; with it, a client can get rows without being allowed to send SQL.
///
/// The statement's text is made only of names from the catalog. All that the client has sent goes into `arguments`.
/// The binder checks the right to call the function again, each time that it binds the statement.
struct NamedQuery: Sendable {
    let text: String
    let arguments: [String?]

    /// - Parameters:
    ///   - name: the function's name, with its schema unless that is `public`.
    ///   - given: an object with the arguments by name, or an array with them in order.
    ///   - rights: nil if no rule holds for the client.
    init(_ name: String, _ given: ClientJSON?, in catalog: CatalogState, for rights: Rights?) throws(Failure) {
        let point: String.Index? = name.lastIndex(of: ".")
        let schema: String = point.map { String(name[..<$0]) } ?? Namespace.standard
        let localName: String = point.map { String(name[$0...].dropFirst()) } ?? name
        let overloads: [Relation] = catalog.functions(named: localName, in: schema)
        let heads: [FunctionHead] = overloads.filter { rights?.allows(.call($0.id), in: catalog) != false }
            .compactMap(\.function).filter(\.returnsSet)
        // A client that may not call a function does not learn whether it exists.
        guard !heads.isEmpty else {
            throw Failure(
                .notFound, "there is no named query \"\(name.prefix(200))\" that you may call",
                hint: "A named query is a function that RETURNS TABLE or SETOF. A NOSQL role needs GRANT EXECUTE on it."
            )
        }
        guard given == nil || given?.kind == .object || given?.kind == .array else {
            throw Failure(
                .badRequest("arguments"), "the arguments of \"\(name)\" must be a JSON object or array",
                hint: Self.hint(heads))
        }
        let fitting: [(head: FunctionHead, values: [ClientJSON?])] = heads.compactMap { head in
            Self.values(in: given, for: head).map { (head, $0) }
        }
        guard fitting.count == 1, let (head, values) = fitting.first else {
            let sent: String =
                given?.members.map { "(\($0.keys.sorted().joined(separator: ", ").prefix(200)))" }
                ?? "(\(given?.elements?.count ?? 0) values)"
            throw Failure(
                .badRequest("arguments"),
                "the arguments \(sent) fit \(fitting.isEmpty ? "no" : "more than one") query named \"\(name)\"",
                hint: Self.hint(heads))
        }
        var items: [String] = []
        var arguments: [String?] = []
        for (parameter, value) in zip(head.parameters, values) {
            guard let value else { continue }
            arguments.append(Self.argument(value, as: parameter.type))
            let label: String? = given?.kind == .object ? parameter.name.map { SQLText.identifier($0) + " => " } : nil
            let cast: String = overloads.count > 1 ? "::\(parameter.type.name)" : ""
            items.append((label ?? "") + "$\(arguments.count)" + cast)
        }
        let function: String = SQLText.identifier(head.schema) + "." + SQLText.identifier(head.name)
        text = "SELECT * FROM \(function)(\(items.joined(separator: ", ")))"
        self.arguments = arguments
    }

    /// Returns a value for each parameter, with nil where the parameter's default applies. Returns nil if the arguments
    /// do not fit the function.
    private static func values(in given: ClientJSON?, for head: FunctionHead) -> [ClientJSON?]? {
        let values: [ClientJSON?]
        let count: Int
        if let members: [String: ClientJSON] = given?.members {
            values = head.parameters.map { parameter in parameter.name.flatMap { members[$0] } }
            count = members.count
        } else {
            let elements: [ClientJSON] = given?.elements ?? []
            values = head.parameters.indices.map { elements.dropFirst($0).first }
            count = elements.count
        }
        let isComplete: Bool = zip(head.parameters, values).allSatisfy { $0.standard != nil || $1 != nil }
        return isComplete && values.count(where: { $0 != nil }) == count ? values : nil
    }

    private static func hint(_ heads: [FunctionHead]) -> String {
        let forms: [String] = heads.map { head in
            let parameters: [String] = head.parameters.map { parameter in
                [parameter.name, parameter.type.name, parameter.standard.map { _ in "DEFAULT …" }].compactMap(\.self)
                    .joined(separator: " ")
            }
            return "(\(parameters.joined(separator: ", ")))"
        }
        return "It takes \(forms.joined(separator: " or "))."
    }

    /// Converts a JSON value to the text from which SQL reads it. Returns nil for NULL.
    ///
    /// - Parameter type: the parameter's type, or nil if that is unknown. A JSON array then stands for an SQL array.
    static func argument(_ value: ClientJSON, as type: DataType?) -> String? {
        if value.kind == .null { return nil }
        if type == .json || type == .jsonb { return value.text }
        guard type == nil || type?.element != nil, let elements: [ClientJSON] = value.elements else {
            return value.string ?? value.text
        }
        let items: [String] = elements.map { element in
            // An inner array is a further dimension.
            if element.kind == .array, type?.element != .json, type?.element != .jsonb {
                return argument(element, as: type) ?? "NULL"
            }
            guard let text: String = argument(element, as: type?.element) else { return "NULL" }
            let escaped: [UInt8] = text.utf8.flatMap { "\"\\".utf8.contains($0) ? [UInt8(ascii: "\\"), $0] : [$0] }
            return "\"" + String(decoding: escaped, as: UTF8.self) + "\""
        }
        return "{" + items.joined(separator: ",") + "}"
    }
}
