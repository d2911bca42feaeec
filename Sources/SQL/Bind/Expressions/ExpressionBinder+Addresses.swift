internal import Dataflow

// Binds (type-checks and compiles) the operators, functions and casts of the network address types `inet` and `cidr`,
// as in `ip << '10.0.0.0/8'`. Query plans hold addresses as text, so ordinary overload resolution cannot tell them from
// other texts. The binder remembers the real type as the value's `ownType`, matches the signatures here, and emits
// calls of the `NetworkFunctions`. `ofOwnTypes` is the common entry point for addresses, vectors and full-text search.

/// An operator or a function of `inet` and `cidr`. Its first operand is an address.
private struct AddressSignature {
    let function: String
    /// The type of its second operand. A text stands for an address.
    var second: DataType?
    var result = SQLType(type: .text, modifier: .inet)
    /// Whether it is only for a `cidr`.
    var needsNetwork: Bool = false

    private static let network = SQLType(type: .text, modifier: .cidr)

    private static func test(_ function: String) -> [AddressSignature] {
        [.init(function: function, second: .text, result: SQLType(type: .boolean))]
    }

    static let byName: [String: [AddressSignature]] = [
        "<<": test("below"), "<<=": test("within"), ">>": test("above"), ">>=": test("contains"),
        "&&": test("overlaps"),
        "inet_same_family": test("same_family"), "~": [.init(function: "not")],
        "&": [.init(function: "and", second: .text)],
        "|": [.init(function: "or", second: .text)], "+": [.init(function: "plus", second: .bigint)],
        "-": [
            .init(function: "distance", second: .text, result: SQLType(type: .bigint)),
            .init(function: "minus", second: .bigint),
        ],
        "host": [.init(function: "host", result: SQLType(type: .text))],
        "text": [.init(function: "text", result: SQLType(type: .text))],
        "abbrev": [
            .init(function: "abbrev", result: SQLType(type: .text), needsNetwork: true),
            .init(function: "inet", result: SQLType(type: .text)),
        ],
        "masklen": [.init(function: "masklen", result: SQLType(type: .integer))],
        "family": [.init(function: "family", result: SQLType(type: .integer))],
        "broadcast": [.init(function: "broadcast")], "netmask": [.init(function: "netmask")],
        "hostmask": [.init(function: "hostmask")],
        "network": [.init(function: "network", result: network)],
        "inet_merge": [.init(function: "merge", second: .text, result: network)],
        "inet": [.init(function: "inet")], "cidr": [.init(function: "network", result: network)],
        "set_masklen": [
            .init(function: "subnet", second: .integer, result: network, needsNetwork: true),
            .init(function: "resize", second: .integer),
        ],
    ]

    func call(_ operands: [Bound], _ location: Int) throws(Failure) -> Bound? {
        let types: [DataType] = [.text] + [second].compactMap(\.self)
        let fits: Bool = operands.elementsEqual(types) { operand, type in
            operand.isUnknown
                || Coercion.isPossible(from: operand.type, to: type)
                    && (type != .text || operand.ownType?.isAddress == true)
        }
        guard fits, !needsNetwork || operands[0].ownType == .cidr else { return nil }
        let values: [Expression] = try zip(operands, types).map { operand, type throws(Failure) in
            try Coercion.coerce(operand, to: type, modifier: type == .text ? .inet : nil) ?? operand.expression
        }
        return Bound(
            expression: .network(function, values, type: result.type), location: location, ownType: result.modifier)
    }
}

extension Expression {
    static func network(_ function: String, _ operands: [Expression], type: DataType) -> Expression {
        let types: String = operands.map(\.type.name).joined(separator: ",")
        return ConstantFolding.fold(.call("\(NetworkFunctions.prefix)\(function)(\(types))", operands, type: type))
    }
}

extension ExpressionBinder {
    /// An operator or a function of addresses, vectors or full-text search. nil for all others.
    static func ofOwnTypes(_ name: String, _ operands: [Bound], _ location: Int) throws(Failure) -> Bound? {
        if let found: Bound = try address(name, operands, location) {
            found
        } else if let found: Bound = try vector(name, operands, location) {
            found
        } else {
            try search(name, operands, location)
        }
    }

    /// `ip << ANY (networks)`. nil for other operators and types.
    static func quantified(_ symbol: String, address: Bound, _ list: Bound, isAll: Bool) throws(Failure) -> Expression?
    {
        guard ["<<", "<<=", ">>", ">>=", "&&"].contains(symbol), let test = AddressSignature.byName[symbol]?.first,
            address.ownType?.isAddress == true || address.isUnknown && list.ownType?.isAddress == true,
            let value: Expression = try Coercion.coerce(address, to: .text, modifier: .inet),
            let networks: Expression = try Coercion.coerce(list, to: .array(of: .text), modifier: .inet)
        else { return nil }
        return .network("\(test.function) \(isAll ? "all" : "any")", [value, networks], type: .boolean)
    }

    private static func address(_ name: String, _ operands: [Bound], _ location: Int) throws(Failure) -> Bound? {
        // Other types have these operators too, such as arrays of addresses.
        guard !operands.contains(where: { $0.type?.element != nil }),
            let candidates: [AddressSignature] = AddressSignature.byName[name],
            name.count > 3 && name != "text" || operands.contains(where: { $0.ownType?.isAddress == true })
        else { return nil }
        for candidate in candidates {
            let isSwapped: Bool = name == "+" && operands[0].ownType == nil
            if let found: Bound = try candidate.call(isSwapped ? operands.reversed() : operands, location) {
                return found
            }
        }
        return nil
    }
}

extension Bound {
    /// Prepares an `inet` for a cast to another type. As a text it shows the length of its mask, and as a `cidr` it
    /// loses its host part. Other values stay as they are.
    func leavingAddress(for target: TypeModifier?) -> Bound {
        guard ownType == .inet, target != .inet else { return self }
        return Bound(
            expression: .network(target == .cidr ? "network" : "text", [expression], type: expression.type),
            location: location)
    }
}
