/// A SQL function with too many signatures to list, such as `array_append`, which works for every element type, or
/// `concat`, which takes any number of arguments. ``FunctionRegistry`` holds one template for such a function. Given
/// the argument types of a call, the template checks that they fit, and creates the concrete ``ScalarFunction``.
///
/// A stored query plan names that concrete function by a key that contains the types, as it names any other function.
/// ``make`` then creates the function again.
package struct FunctionTemplate: Sendable {
    package enum Parameter: Sendable, Hashable {
        case type(DataType)
        /// Any type. An untyped literal becomes text.
        case any
        /// A type that is not an array. All such parameters, and the elements of all ``array`` parameters, have the
        /// same type.
        case element
        case array
        /// A range. All such parameters have the same type, and operands are not cast.
        case range
        /// A value of the type that the bounds of the ``range`` parameters have.
        case bound
    }

    package let name: String
    package let parameters: [Parameter]
    /// Whether the last parameter can be repeated. It must occur at least ``variadicMin`` times.
    package let isVariadic: Bool
    package let variadicMin: Int
    /// The most arguments of a call.
    package let argumentsMax: Int
    /// One sentence for the reference.
    package let documentation: String
    /// The result as the reference shows it, such as `text`.
    package let result: String
    /// Creates the function for argument types that fit the parameters. nil if there is none for them.
    package let make: @Sendable (_ arguments: [DataType]) -> ScalarFunction?

    package init(
        _ name: String, _ parameters: [Parameter], variadicMin: Int? = nil, result: String,
        argumentsMax: Int = 100, _ documentation: String,
        make: @escaping @Sendable (_ arguments: [DataType]) -> ScalarFunction?
    ) {
        self.name = name
        self.parameters = parameters
        isVariadic = variadicMin != nil
        self.variadicMin = variadicMin ?? 0
        self.argumentsMax = argumentsMax
        self.documentation = documentation
        self.result = result
        self.make = make
    }

    /// The parameters of a call with `count` arguments. nil if that number is not possible.
    private func expanded(_ count: Int) -> [Parameter]? {
        guard isVariadic, let last = parameters.last else { return count == parameters.count ? parameters : nil }
        let fixed = parameters.dropLast()
        guard count >= fixed.count + variadicMin, count <= argumentsMax else { return nil }
        return fixed + [Parameter](repeating: last, count: count - fixed.count)
    }

    /// The function for these operand types, where nil stands for an untyped literal. The operands may need casts to
    /// the arguments' types. nil if there is no function.
    package func function(for types: [DataType?]) -> ScalarFunction? {
        guard let parameters = expanded(types.count) else { return nil }
        var element: DataType?
        if parameters.contains(where: { $0 == .element || $0 == .array }) {
            guard let found = Self.element(parameters, types) else { return nil }
            element = found
        }
        var range: DataType?
        if parameters.contains(.range) {
            guard let found = Self.range(parameters, types) else { return nil }
            range = found
        }
        var arguments: [DataType] = []
        for (parameter, type) in zip(parameters, types) {
            switch (parameter, element ?? range) {
            case (.type(let wanted), _): arguments.append(wanted)
            case (.element, let element?): arguments.append(element)
            case (.array, let element?): arguments.append(.array(of: element))
            case (.range, let range?): arguments.append(range)
            case (.bound, let range?): arguments.append(range.bound ?? range)
            default: arguments.append(type ?? .text)
            }
        }
        return make(arguments)
    }

    /// The type that all elements can be cast to. nil if there is none, or if nothing determines it.
    private static func element(_ parameters: [Parameter], _ types: [DataType?]) -> DataType? {
        var found: DataType?
        for (parameter, type) in zip(parameters, types) {
            guard let type, parameter == .element || parameter == .array else { continue }
            guard let next = parameter == .array ? type.element : type, next.element == nil else { return nil }
            guard let current = found else {
                found = next
                continue
            }
            if current == next || isImplicit(next, current) { continue }
            guard isImplicit(current, next) else { return nil }
            found = next
        }
        return found
    }

    /// The type of all ranges among the operands. nil if there is none, or if another range or a bound does not fit it.
    private static func range(_ parameters: [Parameter], _ types: [DataType?]) -> DataType? {
        let operands = zip(parameters, types)
        guard let found = operands.first(where: { $0 == .range && $1 != nil })?.1, let bound = found.bound else {
            return nil
        }
        let isAlike = operands.allSatisfy { parameter, type in
            type == nil || parameter != .range && parameter != .bound || type == (parameter == .range ? found : bound)
        }
        return isAlike ? found : nil
    }

    private static func isImplicit(_ from: DataType, _ to: DataType) -> Bool {
        FunctionRegistry.cast(from: from, to: to)?.context == .implicit
    }
}
