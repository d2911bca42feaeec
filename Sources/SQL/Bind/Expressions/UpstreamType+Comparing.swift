internal import Dataflow

// When Dataprism follows a table of a PostgreSQL or MySQL database, some columns have types that it lacks, such as
// `citext`, `money` or that database's enums. It holds these *upstream types* as text. Comparing the texts could give
// another result than the database does: for a `citext`, 'a' equals 'A'. The expression binder therefore asks this file
// before it compares, sorts or groups such values. The code either makes the comparison behave as in that database, by
// replacing enum labels with their positions (*ranks*), or refuses it with a hint.

extension UpstreamType {
    /// How far the equality of texts is the equality of the values.
    private enum Equality {
        /// The values also compare as texts with constants, other texts and patterns.
        case ofTexts
        /// Each value prints in one way, but the database reads other spellings too. So only two of its values can be
        /// compared.
        case withinType
        case unknown
    }

    private static let namesOfTextTypes: Set<String> = ["enum", "set"]
    private static let namesOfCanonicalTypes: Set<String> = [
        "money", "macaddr", "macaddr8", "bit", "varbit", "timetz", "pg_lsn", "tid", "xid", "xid8", "ltree", "inet4",
        "inet6",
    ]
    private static let equalityOperators: Set<String> = ["=", "<>"]
    private static let orderOperators: Set<String> = ["<", "<=", ">", ">="]
    /// Functions that search for equal elements, or that ignore the case of letters in a `citext`.
    private static let matchingFunctions: Set<String> = [
        "array_position", "array_positions", "array_remove", "array_replace", "strpos", "replace", "split_part",
        "translate",
    ]

    private var equality: Equality {
        if kind != .other || Self.namesOfTextTypes.contains(name) { return .ofTexts }
        return Self.namesOfCanonicalTypes.contains(name) ? .withinType : .unknown
    }

    /// The enum by whose labels the values are sorted. nil if their order is not known.
    var order: EnumType? {
        switch kind {
        case .other: nil
        case .postgresEnum: EnumType(oid: 0, schema: "", name: name, labels: labels)
        // MySQL stores an invalid value as the empty text, which comes first.
        case .mysqlEnum:
            EnumType(oid: 0, schema: "", name: "of MySQL", labels: labels.contains("") ? labels : [""] + labels)
        }
    }

    /// The type of a value that is computed from values of this type. MySQL sorts only an enum's column itself by its
    /// labels.
    var ofComputedValue: UpstreamType { kind == .mysqlEnum ? .unorderedEnum : self }

    /// The type that values of these types have together. nil unless one is an upstream type and none is a plain text.
    static func common(of types: [TypeModifier?]) -> UpstreamType? {
        let upstream: [UpstreamType] = types.compactMap { $0?.upstreamType }
        guard let first: UpstreamType = upstream.first, !types.contains(nil) else { return nil }
        // When the database adds a label to an enum, two source tables may learn of it at different times. So the
        // longest list of labels is taken.
        if upstream.count == types.count, upstream.allSatisfy({ $0.kind == first.kind && $0.name == first.name }) {
            return upstream.max { $0.labels.count < $1.labels.count }?.ofComputedValue
        }
        return upstream.first { $0.equality == .unknown } ?? upstream.first { $0.equality == .withinType }
            ?? .unorderedEnum
    }

    /// A value that sorts as the type does.
    func rank(of value: Expression) throws(Failure) -> Expression {
        guard let order else { throw refusal("the order of values", at: nil) }
        return order.rank(of: value)
    }

    /// Refuses to group values, or to remove duplicates, if equal values may have different texts.
    func checkEquality(at location: Int?) throws(Failure) {
        if equality == .unknown { throw refusal("the equality of values", at: location) }
    }

    /// Refuses an operator whose result for the texts may differ from its result in the other database.
    static func check(operator symbol: String, _ operands: [Bound], at location: Int) throws(Failure) {
        guard symbol != "||" else { return }
        for operand in operands where operand.ownType?.recordFields != nil {
            try operand.ownType?.checkEquality(at: location)
        }
        try checkCollation(of: operands, forEquality: equalityOperators.contains(symbol), at: location)
        for case let type? in operands.map(\.upstreamType) where type.equality != .ofTexts {
            let isWithinType: Bool = operands.allSatisfy { $0.upstreamType == type }
            guard type.equality == .withinType, isWithinType, equalityOperators.contains(symbol) else {
                throw type.refusal("the operator \(symbol) for values", at: location)
            }
        }
    }

    /// MySQL compares the texts of an enum by the column's collation, which usually ignores the case of letters,
    /// accents and trailing blanks. This refuses the labels and constants for which that could give another result than
    /// their bytes do.
    static func checkCollation(of operands: [Bound], forEquality: Bool, at location: Int) throws(Failure) {
        let labels: [String] = operands.compactMap(\.upstreamType).filter { $0.kind == .mysqlEnum }.flatMap(\.labels)
        guard !labels.isEmpty else { return }
        var constants: [String] = []
        for operand in operands {
            guard case .literal(let value, _) = ConstantFolding.fold(operand.expression) else { continue }
            var values: [Datum] = [value]
            if case .array(let elements, _, _) = value { values = elements }
            for case .text(let text) in values { constants.append(text) }
        }
        guard !forEquality else {
            for text in constants where !labels.contains(text) {
                guard let label: String = labels.first(where: { mayCollateAlike($0, text) }) else { continue }
                throw Failure(
                    .featureNotSupported,
                    "'\(text)' is no label of this enum, but MySQL's collation may take it for '\(label)'",
                    at: location,
                    hint: "Write '\(label)'. To compare the texts byte by byte, cast the enum with ::text.")
            }
            return
        }
        let wildcards: Set<UInt8> = [UInt8(ascii: "%"), UInt8(ascii: "_")]
        let bytes: [UInt8] = labels.flatMap(\.utf8) + constants.flatMap(\.utf8).filter { !wildcards.contains($0) }
        let letters: [UInt8] = bytes.filter { !(0x30...0x39).contains($0) }
        let cases: [ClosedRange<UInt8>] = [0x41...0x5A, 0x61...0x7A]
        guard !cases.contains(where: { range in letters.allSatisfy { range.contains($0) } }) else { return }
        throw Failure(
            .featureNotSupported,
            "MySQL compares the texts of this enum by a collation that Dataprism lacks", at: location,
            hint:
                "Name the labels with IN (…). To compare the texts byte by byte, cast the enum with ::text, and use lower(…) to ignore the case of letters."
        )
    }

    /// Whether two texts differ at most in the case of letters, in trailing blanks, and in characters beyond ASCII.
    private static func mayCollateAlike(_ first: String, _ second: String) -> Bool {
        first.lowercased().reversed().drop { $0 == " " }.elementsEqual(
            second.lowercased().reversed().drop { $0 == " " }
        ) {
            $0 == $1 || !$0.isASCII || !$1.isASCII
        }
    }

    /// Refuses a function that would compare the texts in another way than the other database compares the values.
    static func check(function name: String, _ operands: [Bound], at location: Int) throws(Failure) {
        let matches: Bool = matchingFunctions.contains(name) || name.hasPrefix("regexp_")
        let sorts: Bool = name == "width_bucket" || name == "array_sort"
        for case let type? in operands.map(\.upstreamType) where sorts || matches && type.equality != .ofTexts {
            throw type.refusal("the function \(name) for values", at: location)
        }
    }

    /// The enum by whose labels `<` and the like compare these operands. nil if they compare as texts, as MySQL's enums
    /// do.
    static func order(comparing operands: [Bound]) throws(Failure) -> EnumType? {
        let types: [TypeModifier] = operands.compactMap(\.ownType)
        guard !types.allSatisfy({ $0.upstreamType?.kind == .mysqlEnum }), let common: UpstreamType = common(of: types)
        else { return nil }
        guard let order: EnumType = common.order else {
            throw common.refusal("the order of values", at: operands[0].location)
        }
        return order
    }

    /// The operands of an operator, with the ranks of labels where their order counts. nil if none has an upstream
    /// type.
    static func compared(_ operands: [Bound], by symbol: String) throws(Failure) -> [Bound]? {
        guard let own: Bound = operands.first(where: { $0.upstreamType != nil }) else { return nil }
        guard orderOperators.contains(symbol),
            operands.allSatisfy({ Coercion.isPossible(from: $0.type, to: own.expression.type) }),
            let order: EnumType = try order(comparing: operands)
        else { return operands }
        return try operands.map { operand throws(Failure) in
            let value: Expression = try Coercion.coerce(operand, to: own.expression.type) ?? operand.expression
            if case .literal(.text(let label), _) = value, order.place(of: label) == nil {
                let failure: RowFailure = EnumType.refusal(of: label, by: order.name)
                throw Failure(failure.code, failure.message, at: operand.location)
            }
            return Bound(expression: order.rank(of: value), location: operand.location)
        }
    }

    private func refusal(_ subject: String, at location: Int?) -> Failure {
        let advice: String =
            switch kind == .other ? name : "enum" {
            case "citext": "To ignore the case of letters, use lower(…) on both sides."
            case "money": "For an amount such as -$1,234.50, use regexp_replace(…::text, '[$,]', '', 'g')::numeric."
            case "enum": "To sort by labels, use array_position(ARRAY['first', 'second'], …::text)."
            default: "Cast the value to a type that compares as you need."
            }
        return Failure(
            .featureNotSupported,
            "Dataprism holds the source's type \(name.isEmpty ? "enum" : name) as text, and does not know \(subject) of that type",
            at: location, hint: advice + " To compare the texts byte by byte, cast them with ::text.")
    }
}

extension TypeModifier {
    /// Refuses an upstream type whose equality is not known, also in the fields of a row.
    func checkEquality(at location: Int?) throws(Failure) {
        try upstreamType?.checkEquality(at: location)
        for field in recordFields ?? [] { try field.ownType?.checkEquality(at: location) }
    }
}

extension Bound {
    var upstreamType: UpstreamType? { ownType?.upstreamType }

    /// Refuses a value by which rows cannot be grouped.
    func checkEquality() throws(Failure) {
        try Resolution.checkEquality(of: type, at: location)
        try ownType?.checkEquality(at: location)
    }
}
