package import Dataflow

// The result of some SQL functions depends on more than their arguments. That matters because a materialized view may
// be computed again from the stored records, on any node, and must then give the same rows. This file compiles two
// kinds of such calls:
// - A volatile function, such as `random()`, is allowed in one-time queries, and refused in materialized views.
// - A function that depends on the session's time zone or date order gets that setting written into its *key*, the text
//   by which a plan names the function. The relation stores the setting too (`Relation.style`).

extension ExpressionBinder {
    /// Binds a call of a volatile function. Returns nil for other functions.
    func volatileCall(_ call: CallSyntax, _ location: Int) throws(Failure) -> Bound? {
        guard let function: ScalarFunction = VolatileFunctions.named(call.name) else { return nil }
        if let queries, queries.mode == .maintained, !queries.allowsSystem {
            throw .volatile("function \(call.name)()", at: location)
        }
        let operands: [Bound] = try bindAll(call.arguments)
        guard operands.count == function.arguments.count - 1,
            zip(operands, function.arguments).allSatisfy({ Coercion.isPossible(from: $0.type, to: $1) })
        else {
            throw Failure(
                .undefinedFunction, "function \(callSignature(call.name, operands)) does not exist", at: location,
                hint:
                    "No function matches the given name and argument types. You might need to add explicit type casts.")
        }
        let place: Expression = .literal(
            .integer(Int32(truncatingIfNeeded: location &+ (queries?.callPlace ?? 0))), type: .integer)
        return Bound(
            expression: .call(function.key, try arguments(operands, function) + [place], type: function.result),
            location: location)
    }
}

extension Failure {
    static func volatile(_ what: String, at location: Int?) -> Failure {
        .unsupported(
            "\(what) in a materialized view or a sink", at: location,
            hint:
                "A view must give the same rows each time it is computed. Put the random value into the records, for example with a column's DEFAULT."
        )
    }
}

extension Expression {
    /// A call in the zone and the date style of the statement, or of the view, that is being bound.
    static func zoned(_ key: String, _ operands: [Expression], type: DataType) -> Expression {
        .call(zonedKey(key, operands, type), operands, type: type)
    }

    static func zonedKey(_ key: String, _ operands: [Expression], _ type: DataType) -> String {
        let readsDayFirst: Bool =
            TextStyle.current?.readsDayFirst == true
            && ZonedFunctions.dependsOnDateOrder(key.functionName, operands.map(\.type), type)
        return (readsDayFirst ? ZonedFunctions.dayFirstPrefix : "") + keyWithZone(key, operands, type)
    }

    private static func keyWithZone(_ key: String, _ operands: [Expression], _ type: DataType) -> String {
        guard let zone: TimeZone = TextStyle.current?.zone,
            ZonedFunctions.dependsOnZone(key.functionName, operands.map(\.type), type)
        else { return key }
        // These calls give the same result in every zone. They keep the plain function, which the planner can optimize
        // better.
        let isPlain: Bool = operands.contains { operand in
            switch (key.functionName, operand.literalValue) {
            case ("+", .interval(let length)), ("-", .interval(let length)): length.months == 0 && length.days == 0
            case ("date_trunc", .text(let unit)): ["second", "minute"].contains(unit.lowercased())
            case ("extract", .text(let unit)), ("date_part", .text(let unit)): unit.lowercased() == "epoch"
            default: false
            }
        }
        return isPlain ? key : ZonedFunctions.key(key, in: zone)
    }
}

extension Relation {
    /// The time zone and the date order in which the relation's statement was read.
    package var style: TextStyle {
        get {
            zone == nil && readsDayFirst == nil
                ? .standard : TextStyle(zone: zone.flatMap(TimeZones.setting), readsDayFirst: readsDayFirst == true)
        }
        set { (zone, readsDayFirst) = (newValue.zone?.name, newValue.readsDayFirst ? true : nil) }
    }
}
