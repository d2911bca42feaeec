/// Describes one call of an aggregate function in a plan, such as `sum(price)`: the function, the columns that it
/// reads, its filter and its order. It belongs to an ``OperatorKind/Aggregate``, or to a window function of an
/// ``OperatorKind/Over``.
package struct AggregateCall: Hashable, Sendable, Codable {
    /// The functions have their SQL names.
    package enum Function: String, Hashable, Sendable, Codable, CaseIterable {
        /// Counts rows, or rows whose argument is not NULL.
        case count
        case sum, min, max, avg
        case boolAnd = "bool_and"
        case boolOr = "bool_or"
        case bitAnd = "bit_and"
        case bitOr = "bit_or"
        case bitXor = "bit_xor"
        case stringAgg = "string_agg"
        case arrayAgg = "array_agg"
        case jsonbAgg = "jsonb_agg"
        case jsonbObjectAgg = "jsonb_object_agg"
        case jsonAgg = "json_agg"
        case jsonObjectAgg = "json_object_agg"
        case stddevPop = "stddev_pop"
        case stddevSamp = "stddev_samp"
        case varPop = "var_pop"
        case varSamp = "var_samp"
        /// This function and all that follow, up to `regrSYY`, take the arguments (y, x).
        case corr
        case covarPop = "covar_pop"
        case covarSamp = "covar_samp"
        case regrAvgX = "regr_avgx"
        case regrAvgY = "regr_avgy"
        case regrCount = "regr_count"
        case regrIntercept = "regr_intercept"
        case regrR2 = "regr_r2"
        case regrSlope = "regr_slope"
        case regrSXX = "regr_sxx"
        case regrSXY = "regr_sxy"
        case regrSYY = "regr_syy"
        case percentileCont = "percentile_cont"
        case percentileDisc = "percentile_disc"
        case mode
        case firstValue = "first_value"
        case lastValue = "last_value"
        /// Counts the distinct integers, which are the cells of a sketch. It does not support the retraction of rows.
        case sketchCells = "sketch cells"
        /// The aggregates of plug-ins, which ``AggregateCall/key`` names. `plugin` gets all rows of a group, while
        /// `accumulator` keeps a state.
        case plugin, accumulator

        /// The functions whose raw values are their names in SQL.
        package static let builtIn: [Function] = allCases.filter {
            ![.plugin, .accumulator, .sketchCells].contains($0)
        }

        /// How many of the first arguments must not be NULL for a row to count.
        package var argumentsChecked: Int {
            switch self {
            case .arrayAgg, .jsonbAgg, .jsonbObjectAgg, .jsonAgg, .jsonObjectAgg, .firstValue, .lastValue: 0
            case .plugin, .accumulator: 0
            case .corr, .covarPop, .covarSamp, .regrAvgX, .regrAvgY, .regrCount, .regrIntercept, .regrR2, .regrSlope,
                .regrSXX, .regrSXY, .regrSYY:
                2
            default: 1
            }
        }

        /// Whether the result depends on the order of the rows, or on several rows at a time.
        package var isOrdered: Bool {
            switch self {
            case .stringAgg, .arrayAgg, .jsonbAgg, .jsonbObjectAgg, .jsonAgg, .jsonObjectAgg, .percentileCont,
                .percentileDisc, .mode,
                .firstValue,
                .lastValue, .plugin:
                true
            default: false
            }
        }
    }

    package var function: Function
    /// The input column; nil only for `count(*)`.
    package var argument: Int?
    /// The columns of the arguments after the first; nil for none.
    package var others: [Int]?
    package var isDistinct: Bool
    /// A boolean input column (`FILTER`): only rows where it is true count.
    package var filter: Int?
    /// The order, over the input's columns, in which an ordered aggregate takes its rows. The arguments break ties.
    package var orderBy: [SortKey]?
    /// The fractions of percentiles, from 0 to 1; for an array result, one for each element. NULL gives NULL.
    package var fractions: [Double?]?
    /// The result's type by PostgreSQL's rules (sum(bigint) and avg(integer) are numeric, …).
    package var type: DataType
    /// The key of a plug-in's aggregate. nil for others.
    package var key: String?

    package init(
        function: Function, argument: Int?, others: [Int]? = nil, isDistinct: Bool = false, filter: Int? = nil,
        orderBy: [SortKey]? = nil, fractions: [Double?]? = nil, type: DataType
    ) {
        self.function = function
        self.argument = argument
        self.others = others
        self.isDistinct = isDistinct
        self.filter = filter
        self.orderBy = orderBy
        self.fractions = fractions
        self.type = type
    }

    /// The columns of all arguments, in order.
    package var arguments: [Int] { (argument.map { [$0] } ?? []) + (others ?? []) }

    /// Every column that the call reads.
    package var columnsRead: Set<Int> {
        Set(arguments + (orderBy ?? []).map(\.column) + (filter.map { [$0] } ?? []))
    }

    /// The same call with its columns renumbered.
    package func mappingColumns(_ number: (Int) -> Int) -> AggregateCall {
        var call = self
        call.argument = argument.map(number)
        call.others = others.map { $0.map(number) }
        call.filter = filter.map(number)
        call.orderBy = orderBy.map { keys in
            keys.map { SortKey(column: number($0.column), descending: $0.descending, nullsFirst: $0.nullsFirst) }
        }
        return call
    }
}
