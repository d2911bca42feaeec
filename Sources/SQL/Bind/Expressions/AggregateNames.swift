internal import Dataflow

/// Maps the SQL names of the built-in aggregates to their functions, and lists the argument and result types of each.
/// The binder uses it to recognize an aggregate call and to choose its signature.
enum AggregateNames {
    /// Names that differ from the raw values of ``AggregateCall/Function``.
    private static let others: [String: AggregateCall.Function] = [
        "every": .boolAnd, "stddev": .stddevSamp, "variance": .varSamp,
        // An exact count is as good as an approximate one, and can also handle removed rows.
        "approx_count_distinct": .count,
    ]

    static let all: [String] = (AggregateCall.Function.builtIn.map(\.rawValue) + others.keys).sorted()

    static func function(_ name: String) -> AggregateCall.Function? {
        AggregateCall.Function.builtIn.first { $0.rawValue == name } ?? others[name]
    }

    /// Whether a call without OVER is an aggregate. This includes `first_value` and `last_value`, which can also be
    /// window functions. PostgreSQL's `xmlagg` and `range_agg` are not implemented, but count too, so that the user is
    /// told that the aggregate is unsupported.
    static func isKnown(_ name: String) -> Bool {
        function(name) != nil || name == "xmlagg" || name == "range_agg"
    }

    /// One way to call an aggregate.
    struct Signature {
        var arguments: [DataType]
        var result: DataType
    }

    /// The signatures with fixed types. Empty for aggregates that accept any type.
    static func signatures(_ function: AggregateCall.Function) -> [Signature] {
        func each(_ types: [DataType]) -> [Signature] { types.map { Signature(arguments: [$0], result: $0) } }
        func sums(_ pairs: [(DataType, DataType)]) -> [Signature] {
            pairs.map { Signature(arguments: [$0.0], result: $0.1) }
        }
        switch function {
        case .sum:
            return sums([
                (.smallint, .bigint), (.integer, .bigint), (.bigint, .numeric), (.numeric, .numeric),
                (.double, .double), (.interval, .interval),
            ])
        case .avg:
            return sums([
                (.smallint, .numeric), (.integer, .numeric), (.bigint, .numeric), (.numeric, .numeric),
                (.double, .double), (.interval, .interval),
            ])
        case .boolAnd, .boolOr: return each([.boolean])
        case .bitAnd, .bitOr, .bitXor: return each([.smallint, .integer, .bigint])
        case .stringAgg:
            return [
                Signature(arguments: [.text, .text], result: .text),
                Signature(arguments: [.bytea, .bytea], result: .bytea),
            ]
        case .stddevPop, .stddevSamp, .varPop, .varSamp:
            return sums([
                (.smallint, .numeric), (.integer, .numeric), (.bigint, .numeric), (.numeric, .numeric),
                (.double, .double),
            ])
        case .corr, .covarPop, .covarSamp, .regrAvgX, .regrAvgY, .regrIntercept, .regrR2, .regrSlope, .regrSXX,
            .regrSXY, .regrSYY:
            return [Signature(arguments: [.double, .double], result: .double)]
        case .regrCount: return [Signature(arguments: [.double, .double], result: .bigint)]
        case .percentileCont: return each([.double, .interval])
        case .count, .min, .max, .arrayAgg, .jsonbAgg, .jsonbObjectAgg, .jsonAgg, .jsonObjectAgg, .percentileDisc,
            .mode, .firstValue, .lastValue, .plugin, .accumulator, .sketchCells:
            return []
        }
    }

    /// The number of arguments of an aggregate that accepts any type, and so has no ``signatures(_:)``.
    static func arity(_ function: AggregateCall.Function) -> Int {
        function == .jsonbObjectAgg || function == .jsonObjectAgg ? 2 : 1
    }
}
