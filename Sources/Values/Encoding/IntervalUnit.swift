/// A unit of time, with the spellings that PostgreSQL accepts for it in intervals and as the name of a field.
package enum IntervalUnit {
    case microsecond, millisecond, second, minute, hour, day, week, month, year, decade, century, millennium

    /// The unit's bit in `IntervalText.Total.fields`. A text may give each unit only once.
    var field: Int {
        switch self {
        case .microsecond: 0
        case .millisecond: 1
        case .second: 2
        case .minute: 3
        case .hour: 4
        case .day: 5
        case .week: 6
        case .month: 7
        case .year: 8
        case .decade: 9
        case .century: 10
        case .millennium: 11
        }
    }

    init(_ field: IntervalFields.Field) {
        switch field {
        case .year: self = .year
        case .month: self = .month
        case .day: self = .day
        case .hour: self = .hour
        case .minute: self = .minute
        case .second: self = .second
        }
    }

    package init?(_ name: String) {
        switch name {
        case "us", "usec", "usecs", "usecond", "useconds", "microsecond", "microseconds", "microsecon":
            self = .microsecond
        case "ms", "msec", "msecs", "msecond", "mseconds", "millisecond", "milliseconds", "millisecon":
            self = .millisecond
        case "s", "sec", "secs", "second", "seconds": self = .second
        case "m", "min", "mins", "minute", "minutes": self = .minute
        case "h", "hr", "hrs", "hour", "hours": self = .hour
        case "d", "day", "days": self = .day
        case "w", "week", "weeks": self = .week
        case "mon", "mons", "month", "months": self = .month
        case "y", "yr", "yrs", "year", "years": self = .year
        case "dec", "decs", "decade", "decades": self = .decade
        case "c", "cent", "century", "centuries": self = .century
        case "mil", "mils", "millennia", "millennium": self = .millennium
        default: return nil
        }
    }
}
