internal import Dataflow

/// SQL calls may name their arguments and leave some out, as in `make_interval(days => 10)`. This table lists the
/// parameter names and defaults of the built-in functions that allow it. ``ExpressionBinder`` uses the table to put the
/// arguments in order and fill in the missing ones, before it chooses the function's overload.
struct FunctionParameters: Sendable {
    let names: [String]
    /// A literal for each parameter that may be left out.
    let defaults: [Expression?]

    private init(_ names: [String], defaults: [Expression?] = []) {
        self.names = names
        self.defaults = [Expression?](repeating: nil, count: names.count - defaults.count) + defaults
    }

    private static let jsonPath = FunctionParameters(
        ["target", "path", "vars", "silent"],
        defaults: [.literal(.jsonb("{}"), type: .jsonb), .literal(.boolean(false), type: .boolean)])

    /// Functions with named parameters in PostgreSQL. If there are several signatures, defaults apply to the longest.
    static let byName: [String: FunctionParameters] = [
        "make_interval": FunctionParameters(
            ["years", "months", "weeks", "days", "hours", "mins", "secs"],
            defaults: [Expression?](repeating: .literal(.integer(0), type: .integer), count: 6)
                + [.literal(.double(0), type: .double)]),
        "make_timestamp": FunctionParameters(["year", "month", "mday", "hour", "min", "sec"]),
        "make_timestamptz": FunctionParameters(["year", "month", "mday", "hour", "min", "sec", "timezone"]),
        "make_date": FunctionParameters(["year", "month", "day"]),
        "make_time": FunctionParameters(["hour", "min", "sec"]),
        "jsonb_set": FunctionParameters(
            ["jsonb_in", "path", "replacement", "create_if_missing"],
            defaults: [.literal(.boolean(true), type: .boolean)]),
        "jsonb_set_lax": FunctionParameters(
            ["jsonb_in", "path", "replacement", "create_if_missing", "null_value_treatment"],
            defaults: [
                .literal(.boolean(true), type: .boolean), .literal(.text("use_json_null"), type: .text),
            ]),
        "jsonb_insert": FunctionParameters(
            ["jsonb_in", "path", "replacement", "insert_after"],
            defaults: [.literal(.boolean(false), type: .boolean)]),
        "jsonb_path_exists": jsonPath, "jsonb_path_match": jsonPath, "jsonb_path_query_array": jsonPath,
        "jsonb_path_query_first": jsonPath, "jsonb_path_query": jsonPath,
    ]
}
