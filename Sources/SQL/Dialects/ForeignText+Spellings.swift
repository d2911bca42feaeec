internal import Dataflow

// Advice for a failed statement that uses another product's function names, type names or quotes. Each piece of advice
// gives Dataprism's spelling, and goes into the error's hint.

extension ForeignText {
    /// Returns advice on spellings of other products, but only on those that may have caused the failure.
    func spellingAdvice(on failure: Failure, hasBackticks: Bool) -> [String] {
        let isSyntax: Bool = failure.code == .syntaxError
        var all: [String] = Self.functions.compactMap { theirs, ours in
            // A unit, as in TIMESTAMPDIFF(DAY, a, b), is read as a column.
            let mayBeCause: Bool =
                isSyntax || failure.message.hasPrefix("function \(theirs)") || theirs.hasPrefix("timestamp")
            return mayBeCause && after("\(theirs) (", in: tokens) != nil ? "For \(theirs)(…), write \(ours)." : nil
        }
        for (theirs, ours) in ForeignColumns.types where failure.message == "type \"\(theirs)\" does not exist" {
            all.append("For \(theirs), write \(ours).")
        }
        guard isSyntax else { return all }
        if hasBackticks { all.append("Quote a name with \", not with `.") }
        for start in tokens.indices {
            let three: Tokens = tokens[start...].prefix(3)
            let words: [String] = three.map(value)
            if words.count == 3, words[0] == "interval", Self.plurals.contains(words[2]) {
                all.append("For \(text(three)), write INTERVAL '\(length(three))'.")
                break
            }
        }
        if failure.message.hasSuffix("\"[\""), after(") [", in: tokens) != nil {
            all.append("Put a call into brackets before its subscript: (f(x))[1].")
        }
        if failure.message.hasSuffix("\")\""), after(", )", in: tokens) != nil {
            all.append("Remove the comma before the bracket.")
        }
        return all
    }

    private static let plurals: Set<String> = ["seconds", "minutes", "hours", "days", "weeks", "months", "years"]
    private static let functions: [(theirs: String, ours: String)] = [
        ("regexp_extract", "regexp_substr(text, pattern)"),
        ("split_index", "split_part(text, separator, index + 1)"),
        ("ifnull", "coalesce(a, b)"),
        ("if", "CASE WHEN a THEN b ELSE c END"),
        ("from_unixtime", "to_timestamp(seconds)"),
        ("to_timestamp_ltz", "to_timestamp(milliseconds / 1000.0)"),
        ("unix_timestamp", "extract(epoch FROM time)"),
        ("date_format", "to_char(time, 'YYYY-MM-DD HH24:MI:SS')"),
        ("timestampdiff", "extract(epoch FROM later - earlier), which gives seconds"),
        ("timestampadd", "time + n * INTERVAL '1 minute'"),
        ("convert_tz", "time AT TIME ZONE one AT TIME ZONE other"),
        ("proctime", "the column _append_time"),
        ("json_value", "document #>> '{a,b}'"),
        ("extractjsonfield", "document #>> '{a,b}'"),
        ("str_to_map", "jsonb_object(regexp_split_to_array(text, '[,=]'))"),
        ("listagg", "string_agg(text, ',')"),
        ("collect", "array_agg(x)"),
        ("collect_list", "array_agg(x)"),
        ("count_distinct", "count(DISTINCT x)"),
        ("latest_by_offset", "last_value(x ORDER BY _offset)"),
        ("earliest_by_offset", "first_value(x ORDER BY _offset)"),
        ("postgres_query", "a query of a source with the connector postgres"),
    ]
}
