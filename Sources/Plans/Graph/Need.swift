/// Decoding records is costly, and views often use only a little of each record: a few columns, or just `payload->'id'`
/// of a large JSON document. A `Need` says how much of one column is read: nothing, certain parts of a jsonb value, or
/// the whole value. The decoder may skip the rest, but does not have to.
///
/// The extensions below compute the needs by working backwards from an operator's output through its expressions.
package indirect enum Need: Hashable, Sendable {
    case nothing
    /// For jsonb, the operators read the kind of the value, all of a scalar, the given `members` of an object, and what
    /// `elements` says of an array's elements. For other types, they read the whole value.
    case parts(members: [[UInt8]: Need], elements: Need)
    case whole

    /// Whether it is NULL, and what kind of value it is.
    package static let kind: Need = .parts(members: [:], elements: .nothing)

    package func union(_ other: Need) -> Need {
        switch (self, other) {
        case (.nothing, _), (_, .whole): other
        case (_, .nothing), (.whole, _): self
        case (.parts(let members, let elements), .parts(let others, let otherElements)):
            .parts(members: members.merging(others) { $0.union($1) }, elements: elements.union(otherElements))
        }
    }
}

extension OperatorKind {
    /// Whether the operator keeps nothing, and makes each row of one input row. Only these can run twice on a batch.
    package var isRowByRow: Bool {
        switch self {
        case .filter, .project: true
        case .expand(let expand): expand.panes == nil
        default: false
        }
    }

    /// Adds what an operator that ``isRowByRow`` reads of its input, if `output` is read of its rows.
    package func addNeeds(_ output: [Need], to input: inout [Need]) {
        func passOn() { for column in input.indices { input[column] = input[column].union(output[column]) } }
        switch self {
        case .filter(let condition):
            passOn()
            condition.addNeeds(.whole, to: &input)
        case .project(let expressions):
            for (expression, need) in zip(expressions, output) { expression.addNeeds(need, to: &input) }
        case .expand(let expand):
            passOn()
            var first: Int = input.count
            for call in expand.functions {
                let elements: Need = .parts(members: [:], elements: output[first].union(.kind))
                for argument in call.arguments {
                    argument.addNeeds(call.key == "jsonb_array_elements(jsonb)" ? elements : .whole, to: &input)
                }
                first += call.types.count
            }
        default: preconditionFailure("\(name) reads all of its input")
        }
    }
}

extension Expression {
    /// Adds what the expression reads of the columns, if `need` is read of its value. An expression whose value nobody
    /// reads may still fail.
    package func addNeeds(_ need: Need, to input: inout [Need]) {
        switch self {
        case .column(let index, _): input[index] = input[index].union(need)
        case .isNull(let operand): operand.addNeeds(.kind, to: &input)
        default:
            if case .call(let key, let arguments, _) = self, let part: Need = Self.part(key, arguments, need) {
                return arguments[0].addNeeds(part, to: &input)
            }
            for operand in children { operand.addNeeds(.whole, to: &input) }
        }
    }

    /// What a call reads of its first argument, if it takes a part of jsonb that constants name.
    private static func part(_ key: String, _ arguments: [Expression], _ need: Need) -> Need? {
        guard arguments.first?.type == .jsonb else { return nil }
        var path: [Datum] = []
        for argument in arguments.dropFirst() {
            guard case .literal(let value, _) = argument else { return nil }
            if case .array(let values, _, _) = value { path += values } else { path.append(value) }
        }
        var part: Need
        let name: Substring = key.prefix { $0 != "(" }
        switch name {
        case "->", "#>", "jsonb_extract_path": part = need.union(.kind)
        case "->>", "#>>", "jsonb_extract_path_text": part = .whole
        case "jsonb_typeof": return .kind
        case "jsonb_array_length": return .parts(members: [:], elements: .kind)
        default: return nil
        }
        for step in path.reversed() {
            switch step {
            case .integer: part = .parts(members: [:], elements: part)
            // In a path, a text may also be an index.
            case .text(let member):
                part = .parts(members: [Array(member.utf8): part], elements: name.hasPrefix("->") ? .nothing : part)
            default: return nil
            }
        }
        return part
    }
}
