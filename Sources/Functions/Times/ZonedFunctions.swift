/// The result of `date_trunc('day', ts)` depends on the session's time zone, but a view must give the same rows
/// wherever and whenever it runs. So the zone is fixed when the query is planned. A plan names each function by a
/// string, its *key*. The plain key means UTC, and for any other zone the planner puts the zone's name before the key.
/// Likewise, a plan that was made with `DateStyle = DMY` has a prefix on the keys of casts that read dates.
///
/// This type says which functions need such prefixes, builds and splits the keys, and wraps the plain function so that
/// it runs with the settings that a key names.
package enum ZonedFunctions {
    private static let prefix: String = "zone "

    /// Returns the key of a function in a zone, such as `zone Europe/Berlin|date_trunc(text,timestamp with time zone)`.
    package static func key(_ key: String, in zone: TimeZone) -> String { "\(prefix)\(zone.name)|\(key)" }

    /// Begins the key of a cast that reads `03/04/2026` as a day in April: `day first|cast_date(text)`. The rest of the
    /// key may name a zone.
    package static let dayFirstPrefix: String = "day first|"

    /// Whether the order of day and month makes a difference to a function.
    package static func dependsOnDateOrder(_ name: String, _ arguments: [DataType], _ result: DataType) -> Bool {
        func hasDate(_ type: DataType) -> Bool {
            [.date, .timestamp, .timestamptz].contains(type) || (type.element ?? type.bound).map(hasDate) == true
        }
        guard name.hasPrefix("cast_"), arguments.count == 1 else { return false }
        return [.text, .character].contains(arguments[0].element ?? arguments[0]) && hasDate(result)
    }

    /// Splits a key into its zone and the function's plain key. Returns nil if the key names no zone that this machine
    /// has.
    package static func split(_ key: String) -> (zone: TimeZone, key: String)? {
        guard key.hasPrefix(prefix), let bar: String.Index = key.utf8.firstIndex(of: UInt8(ascii: "|")),
            let zone: TimeZone = TimeZones.setting(String(key[..<bar].dropFirst(prefix.count)))
        else { return nil }
        return (zone, String(key[key.utf8.index(after: bar)...]))
    }

    /// Whether the zone makes a difference to a function.
    package static func dependsOnZone(_ name: String, _ arguments: [DataType], _ result: DataType) -> Bool {
        func isZoned(_ type: DataType) -> Bool {
            type == .timestamptz || (type.element ?? type.bound).map(isZoned) == true
        }
        let takesTime: Bool = arguments.contains(where: isZoned)
        switch name {
        case "extract", "date_part", "age", "generate_series": return takesTime
        case "date_trunc": return takesTime && arguments.count == 2
        case "to_timestamp": return arguments.count == 2
        case "make_timestamptz": return arguments.count == 6
        case "+", "-": return result == .timestamptz
        case "cast_fraction", "timezone": return false
        default:
            if name.hasPrefix("cast_") { return takesTime != isZoned(result) }
            return takesTime && [.text, .json, .jsonb].contains(result)
        }
    }

    static func function(key: String) -> ScalarFunction? {
        let readsDayFirst: Bool = key.hasPrefix(dayFirstPrefix)
        let rest: String = readsDayFirst ? String(key.dropFirst(dayFirstPrefix.count)) : key
        let zoned: (zone: TimeZone, key: String)? = split(rest)
        guard readsDayFirst || zoned != nil, let base = FunctionRegistry.function(key: zoned?.key ?? rest) else {
            return nil
        }
        let style = TextStyle(zone: zoned?.zone, readsDayFirst: readsDayFirst)
        let kernel: ScalarFunction.Kernel = zoned.map { Self.kernel(of: base, in: $0.zone) } ?? base.kernel
        return ScalarFunction(base.name, base.arguments, base.result, isStrict: base.isStrict, base.documentation) {
            arguments, count, validity, errors in style.apply { kernel(arguments, count, validity, &errors) }
        }
    }

    static func tableFunction(key: String) -> TableFunction? {
        guard let (zone, plain) = split(key), let base: TableFunction = TableFunctionRegistry.function(key: plain)
        else { return nil }
        let style: TextStyle = TextStyle(zone: zone)
        return TableFunction(base.name, base.arguments, base.columns, base.documentation) {
            arguments, count, validity, errors in style.apply { base.kernel(arguments, count, validity, &errors) }
        }
    }

    /// Returns the function's loop over a batch, adapted to the zone. Functions that the `switch` does not name need no
    /// adapting, because they take the zone from ``TextStyle/current``.
    private static func kernel(of base: ScalarFunction, in zone: TimeZone) -> ScalarFunction.Kernel {
        switch base.name {
        case "cast_timestamp", "cast_date", "cast_time", "age":
            return { arguments, count, validity, errors in
                let locals: [Column] = arguments.map { moved($0, validity, &errors, by: zone.local) }
                return base.kernel(locals, count, validity, &errors)
            }
        case "make_timestamptz",
            "cast_timestamptz" where base.arguments[0].storage != .bytes:
            return { arguments, count, validity, errors in
                let locals: Column = base.kernel(arguments, count, validity, &errors)
                return moved(locals, validity, &errors, by: zone.instant)
            }
        case "+", "-":
            let (time, isBack): (Int, Bool) = (base.arguments[0] == .interval ? 1 : 0, base.name == "-")
            return RowKernels.value(base.name, base.arguments, .timestamptz, "") { (row) throws(RowFailure) -> Int64? in
                let length: Interval? = isBack ? row.interval(1 - time).negated : row.interval(1 - time)
                guard let length, let sum: Int64 = zone.add(length, to: row.bigint(time)) else { throw .timestampRange }
                return sum
            }.kernel
        default: return base.kernel
        }
    }

    private static func moved(
        _ column: Column, _ validity: Validity?, _ errors: inout [RowError], by move: (Int64) -> Int64?
    ) -> Column {
        column.withValues(as: Int64.self) { times in
            Kernels.rows(column.type, column.count, validity, &errors) { row throws(RowFailure) -> Int64 in
                guard let time: Int64 = move(times[row]) else { throw .timestampRange }
                return time
            }
        }
    }
}
