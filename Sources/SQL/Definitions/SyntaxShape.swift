internal import Dataflow

/// A syntax tree in a form that can be compared with `==`.
///
/// When a user deploys a pipeline file again, a view that was only reformatted must not be rebuilt. So definitions are
/// compared by their shapes. A shape leaves out the tree's text locations, and replaces each name by the catalog object
/// or column that it stands for. Blanks, comments, brackets, the spelling of a cast and the order of options thus make
/// no difference.
///
/// The tree is read by reflection. A field that is added to a node therefore counts at once, and nobody can forget it
/// here. That is the safe default: at worst, an unchanged definition is built again.
struct SyntaxShape: Equatable {
    private enum Atom: Equatable {
        case begin(label: String?)
        case end
        case value(String)
        case column(read: Int, index: Int)
        case object(References.Object)
    }

    /// The fields that say where a node stands, or what its statement does if the name is taken.
    private static let ignoredFields: Set<String> = ["location", "ifNotExists", "replaces", "quotedBody"]
    /// The fields that hold the location of a keyword. Only its presence counts.
    private static let keywordFields: Set<String> = ["recursive", "emitsOnClose"]
    /// The fields that, if they are strings, repeat the text of a tree beside them.
    private static let textFields: Set<String> = ["queryText", "source", "text", "check"]

    private let atoms: [Atom]

    /// - Parameters:
    ///   - references: names without an entry are compared as they are written.
    ///   - ownName: the name that the statement creates. It is left out, so that a renamed definition has the same shape.
    ///   - ignoredOptions: the names of the options that are left out.
    init(
        of tree: Any, in source: SourceText, references: References = References(), ownName: NameSyntax? = nil,
        ignoredOptions: Set<String> = []
    ) {
        var reader = Reader(
            source: source, references: references, readNumbers: references.readNumbers,
            ownNameLocation: ownName?.location)
        reader.read(tree)
        let options: [Atom] = reader.options.filter { !ignoredOptions.contains($0.name) }.sorted { $0.name < $1.name }
            .flatMap {
                [.value($0.name), .value($0.value)]
            }
        atoms = reader.atoms + options + references.objects.sorted { $0.key < $1.key }.map { .object($0.value) }
    }

    /// The nodes of one type in a tree, outer ones first.
    static func nodes<Node>(_ type: Node.Type, in tree: Any) -> [Node] {
        let own: [Node] = Swift.type(of: tree) == type ? [tree as? Node].compactMap(\.self) : []
        return own + Mirror(reflecting: tree).children.flatMap { nodes(type, in: $0.value) }
    }

    private struct Reader {
        let source: SourceText
        let references: References
        let readNumbers: [Int: Int]
        let ownNameLocation: Int?
        var atoms: [Atom] = []
        var options: [OptionSyntax] = []

        mutating func read(_ node: Any) {
            if readResolved(node) { return }
            let mirror = Mirror(reflecting: node)
            var children: [Mirror.Child] = Array(mirror.children)
            if children.isEmpty { return atoms.append(.value(String(describing: node))) }
            if mirror.displayStyle == .dictionary { children.sort { "\($0.value)" < "\($1.value)" } }
            for (label, child) in children {
                let field: String = label ?? ""
                if ignoredFields.contains(field) || textFields.contains(field) && child is String { continue }
                if field == "end", node is ConstraintSyntax { continue }
                atoms.append(.begin(label: label))
                if keywordFields.contains(field) { atoms.append(.value("\(child is Int)")) } else { read(child) }
                atoms.append(.end)
            }
        }

        /// Reads a node whose meaning is not in its fields alone. Returns false if its fields must still be read.
        private mutating func readResolved(_ node: Any) -> Bool {
            let type: Any.Type = Swift.type(of: node)
            if type == ExpressionSyntax.self, let expression = node as? ExpressionSyntax {
                return readResolved(expression: expression)
            }
            if type == NameSyntax.self, let name = node as? NameSyntax {
                return name.location == ownNameLocation || readName(at: name.location)
            }
            if type == TypeSyntax.self, let name = node as? TypeSyntax, readName(at: name.location) {
                atoms.append(.value("\(name.isArray)"))
                return true
            }
            if type == [OptionSyntax].self, let list = node as? [OptionSyntax] {
                // A stored table that does not state its lateness has one of 0.
                options += list.filter { $0.name != "lateness" || OptionType.microseconds($0.value) != 0 }
                return true
            }
            if type == OptionSyntax.self || type == OptionSyntax?.self {
                if let option = node as? OptionSyntax { options.append(option) }
                return true
            }
            if type == ConstraintSyntax.self, let constraint = node as? ConstraintSyntax {
                atoms.append(.value("\(source.saysNotEnforced(constraint))"))
            }
            return false
        }

        private mutating func readResolved(expression: ExpressionSyntax) -> Bool {
            switch expression.kind {
            case .column:
                guard let column = references.columnNames[expression.location]?.column else {
                    return readName(at: expression.location)
                }
                return readOrigins(of: [column])
            case .star:
                atoms.append(.value("*"))
                return references.stars[expression.location].map { readOrigins(of: $0.columns) } ?? false
            default: return false
            }
        }

        private mutating func readName(at location: Int) -> Bool {
            let read: References.Object? = references.reads[location].map { .relation($0.relation.id) }
            guard let object: References.Object = read ?? references.objects[location] else { return false }
            atoms.append(.object(object))
            return true
        }

        /// Returns false, and reads nothing, if the query computes one of the columns itself.
        private mutating func readOrigins(of columns: [References.Column]) -> Bool {
            let origins: [ColumnOrigin] = columns.compactMap(\.origin)
            guard origins.count == columns.count else { return false }
            for origin in origins { atoms.append(.column(read: readNumbers[origin.read] ?? -1, index: origin.index)) }
            return true
        }
    }
}
