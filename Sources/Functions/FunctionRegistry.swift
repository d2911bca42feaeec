/// The table of all scalar SQL functions, operators and casts. The SQL compiler looks them up by name to choose an
/// overload, and stores only that overload's key, a text of the form `name(type,type)`, in the query's plan. The
/// threads that execute the plan then look the implementation up by that key.
package enum FunctionRegistry {
    /// Every function, in the order of the tables below.
    package static let all: [ScalarFunction] =
        ArithmeticFunctions.all + RealFunctions.all + NumericFunctions.all + MathFunctions.all + ComparisonFunctions.all
        + TextFunctions.all + FormatFunctions.all + RegexFunctions.all + NormalizationFunctions.all
        + TextArrayFunctions.all + ByteaFunctions.all
        + TimeFunctions.all + DateFunctions.all + TimeMakers.all + TemplateFunctions.all + JSONBAccess.all
        + JSONBEditing.all + JSONFunctions.all + JSONBBuilding.all + JSONPathFunctions.all + CastFunctions.all
        + TimeCasts.all
        + TimeZoneFunctions.all + TextCasts.all + ModifierFunctions.all + RowCheckFunctions.all + RangeFunctions.all

    /// Functions that cannot be looked up by name: the planner's own, and those for SQL types that are stored as
    /// another type.
    package static let ofOwnTypes: [ScalarFunction] =
        EnumFunctions.all + SearchFunctions.all + SketchFunctions.all + NetworkFunctions.all + RecordFunctions.all
        + VectorFunctions.all + TimeShift.all

    /// Functions with many signatures.
    package static let templates: [FunctionTemplate] =
        FormatFunctions.templates + ArrayFunctions.templates + JSONBAccess.templates + JSONBBuilding.templates
        + JSONFunctions.templates + RangeFunctions.templates

    /// Functions that only plans call.
    package static let internalNames: Set<String> = [
        "numeric_scale", "is_distinct", "single_row", "row_check", "tumble_pane", "record_member", "record_array",
    ]

    private static let byKey: [String: ScalarFunction] = {
        Dictionary((all + ofOwnTypes).map { ($0.key, $0) }) { first, _ in
            preconditionFailure("two functions have the key \(first.key)")
        }
    }()

    private static let byName: [String: [ScalarFunction]] = Dictionary(
        grouping: all.filter { !ComparisonFunctions.isOfPlans($0) }, by: \.name)

    private static let casts: [DataType: [DataType: Cast]] = {
        var casts: [DataType: [DataType: Cast]] = [:]
        for cast in Cast.all { casts[cast.from, default: [:]][cast.to] = cast }
        return casts
    }()

    /// The function with this key, as deployed graphs name it.
    package static func function(key: String) -> ScalarFunction? {
        byKey[key] ?? templateFunction(key: key) ?? FunctionLease.function(key: key)
            ?? ZonedFunctions.function(key: key) ?? VolatileFunctions.function(key: key)
            ?? PluginRegistry.entry(key: key)?.body as? ScalarFunction
    }

    /// The function of a template for this key. The key contains the types.
    private static func templateFunction(key: String) -> ScalarFunction? {
        guard let start = key.utf8.firstIndex(of: UInt8(ascii: "(")), key.utf8.last == UInt8(ascii: ")") else {
            return nil
        }
        let list = key[key.index(after: start)...].dropLast()
        var types: [DataType] = []
        for name in list.split(separator: ",") {
            guard let type = DataType(name: String(name)) else { return nil }
            types.append(type)
        }
        for template in templatesByName[String(key[..<start])] ?? [] {
            if let function = template.function(for: types), function.key == key { return function }
        }
        return nil
    }

    private static let templatesByName = Dictionary(grouping: templates, by: \.name)

    /// The functions with this SQL name or operator symbol. Templates give those for these operand types, where nil
    /// stands for an untyped literal.
    package static func candidates(named name: String, for types: [DataType?]) -> [ScalarFunction] {
        let plain = byName[name] ?? []
        return plain + (templatesByName[name] ?? []).compactMap { $0.function(for: types) }
    }

    /// How to convert one type to another. nil if PostgreSQL has no such cast.
    package static func cast(from: DataType, to: DataType) -> Cast? { casts[from]?[to] }

    /// The names that SQL can call, sorted. Operators and casts are not included.
    package static var functionNames: [String] {
        Set(byName.keys).union(templatesByName.keys).filter {
            $0.utf8.allSatisfy { $0 >= 0x61 && $0 <= 0x7A || $0 == 0x5F || $0 >= 0x30 && $0 <= 0x39 }
                && !$0.hasPrefix("cast_") && !internalNames.contains($0)
        }
        .sorted()
    }
}

/// The keys by which deployed graphs name functions.
enum FunctionKey {
    /// `name(type,type)`. See ``ScalarFunction/key``.
    static func of(_ name: String, _ arguments: [DataType]) -> String {
        "\(name)(\(arguments.map(\.name).joined(separator: ",")))"
    }
}
