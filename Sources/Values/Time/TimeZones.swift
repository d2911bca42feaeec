import Glibc
import Synchronization

/// Finds the ``TimeZone`` for a text that a user writes in `AT TIME ZONE` or `SET TIME ZONE`: a name such as
/// `Europe/Berlin`, an abbreviation, an offset or a POSIX rule. Named zones come from the operating system's time zone
/// database (tzdata). Names ignore case, and a zone's file is read on first use and then cached.
package enum TimeZones {
    private static let directory = "/usr/share/zoneinfo"

    /// The release of the tzdata, such as `2024a`; "unknown" if the system does not say.
    package static let version: String = {
        let prefix = "# version "
        let start = String(decoding: read("\(directory)/tzdata.zi", bytesMax: 64), as: UTF8.self)
        guard start.hasPrefix(prefix) else { return "unknown" }
        return String(start.dropFirst(prefix.count).prefix { !$0.isWhitespace })
    }()

    /// Names in lower case, with the names as written.
    private static let names: [String: String] = {
        var names: [String: String] = [:]
        collect("", into: &names)
        return names
    }()

    package static var allNames: [String] { names.values.sorted() }

    /// The zones read so far: at most as many as the directory has names.
    private static let zones = Mutex<[String: TimeZone]>([:])

    /// The zone with this tzdata name (`Europe/Berlin`); nil if there is none.
    package static func named(_ name: String) -> TimeZone? {
        let folded = name.lowercased()
        return zones.withLock { zones in
            if let zone = zones[folded] { return zone }
            guard let file = names[folded],
                let zone = TimeZone(name: file, tzif: read("\(directory)/\(file)", bytesMax: 1 << 20))
            else { return nil }
            zones[folded] = zone
            return zone
        }
    }

    /// Reads a zone as `AT TIME ZONE` does: an abbreviation, else a name, else an offset or a rule as POSIX writes them
    /// (`UTC+3` is west of Greenwich; `CET-1CEST,M3.5.0,M10.5.0`).
    package static func zone(_ text: String) -> TimeZone? {
        if let offset = abbreviations[text.lowercased()] { return TimeZone(name: text, offset: offset) }
        if let zone = named(text) { return zone }
        let rule = text.first.map { $0 == "+" || $0 == "-" || $0.isNumber } == true ? "UTC\(text)" : text
        guard let rule = TimeZoneRule(rule[...]), rule.standard.magnitude < 168 * 3600 else { return nil }
        return TimeZone(name: text, rule: rule)
    }

    /// Reads a zone as `SET TIME ZONE` does: a name, hours east of Greenwich, an interval, or a rule as POSIX writes
    /// it. The zone's name reads as the same zone.
    package static func setting(_ text: String) -> TimeZone? {
        let upper: String = text.uppercased()
        if upper == "UTC" { return TimeZone(name: upper, offset: 0) }
        var seconds: Double? = Double(text).map { $0 * 3600 }
        if upper.hasPrefix("INTERVAL '"), upper.hasSuffix("'"),
            let length: Interval = Array(text.utf8.dropFirst(10).dropLast()).withUnsafeBufferPointer(
                TimeText.parseInterval),
            length.months == 0, length.days == 0
        {
            seconds = Double(length.microseconds) / 1e6
        }
        if let seconds {
            guard seconds.magnitude < 168 * 3600 else { return nil }
            let whole: Int = Int(seconds.magnitude)
            let parts: [Int] = [whole / 3600] + [60, 1].filter { whole % ($0 * 60) != 0 }.map { whole / $0 % 60 }
            let clock: String = parts.map { $0 < 10 ? "0\($0)" : "\($0)" }.joined(separator: ":")
            return TimeZone(name: seconds < 0 ? "<-\(clock)>+\(clock)" : "<+\(clock)>-\(clock)", offset: Int(seconds))
        }
        if let zone: TimeZone = named(text) { return zone }
        // The name becomes a part of the keys of functions.
        guard text.utf8.count <= 100, abbreviations[text.lowercased()] == nil,
            text.utf8.allSatisfy({ (0x2B...0x7A).contains($0) && $0 != UInt8(ascii: ";") })
        else { return nil }
        return zone(upper)
    }

    /// Abbreviations with a fixed offset, in seconds east of Greenwich: PostgreSQL's default set.
    package static let abbreviations: [String: Int] = {
        let hours: [(String, Double)] = [
            ("utc", 0), ("gmt", 0), ("ut", 0), ("uct", 0), ("z", 0), ("zulu", 0), ("wet", 0), ("west", 1), ("bst", 1),
            ("cet", 1), ("cest", 2), ("met", 1), ("mest", 2), ("eet", 2), ("eest", 3), ("sast", 2), ("ist", 2),
            ("idt", 3), ("eat", 3), ("msk", 3), ("msd", 4), ("pkt", 5), ("npt", 5.75), ("ict", 7), ("hkt", 8),
            ("cct", 8), ("pht", 8), ("awst", 8), ("jst", 9), ("kst", 9), ("acst", 9.5), ("acdt", 10.5), ("aest", 10),
            ("aedt", 11), ("nzst", 12), ("nzdt", 13), ("nst", -3.5), ("ndt", -2.5), ("ast", -4), ("adt", -3),
            ("est", -5), ("edt", -4), ("cst", -6), ("cdt", -5), ("mst", -7), ("mdt", -6), ("pst", -8), ("pdt", -7),
            ("akst", -9), ("akdt", -8), ("hst", -10), ("brt", -3), ("brst", -2), ("clt", -4), ("clst", -3),
        ]
        return Dictionary(uniqueKeysWithValues: hours.map { ($0.0, Int($0.1 * 3600)) })
    }()

    private static func read(_ path: String, bytesMax: Int) -> [UInt8] {
        guard let file = fopen(path, "r") else { return [] }
        defer { fclose(file) }
        var bytes = [UInt8](repeating: 0, count: bytesMax)
        let count = fread(&bytes, 1, bytesMax, file)
        return Array(bytes[..<count])
    }

    /// Collects the zone files below a directory, except for the copies that count leap seconds or leave them out.
    private static func collect(_ part: String, into names: inout [String: String]) {
        guard let open = opendir("\(directory)/\(part)") else { return }
        defer { closedir(open) }
        while let entry = readdir(open) {
            let name = withUnsafePointer(to: &entry.pointee.d_name) {
                $0.withMemoryRebound(to: CChar.self, capacity: 256) { String(cString: $0) }
            }
            guard let first = name.first, first.isUppercase || part != "" && first.isLetter, !name.contains(".") else {
                continue
            }
            let path = part.isEmpty ? name : "\(part)/\(name)"
            var status = stat()
            guard stat("\(directory)/\(path)", &status) == 0 else { continue }
            if status.st_mode & S_IFMT == S_IFDIR {
                collect(path, into: &names)
            } else {
                names[path.lowercased()] = path
            }
        }
    }
}
