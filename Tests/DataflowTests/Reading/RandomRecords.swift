import Dataflow
import Reading

/// Tables of all types, and their records as programs and people write them, some of them broken.
struct RandomRecords {
    var rng: EngineRandom
    /// The percentage of values that are rare or wrong.
    var odd: Int

    private static let types: [(DataType, TypeModifier?)] =
        [
            .boolean, .smallint, .integer, .bigint, .numeric, .real, .double, .text, .text, .character, .uuid, .date,
            .time, .timestamp, .timestamptz, .interval, .jsonb, .jsonb, .json, .array(of: .integer),
            .array(of: .bigint), .array(of: .real), .array(of: .double), .array(of: .text), .array(of: .numeric),
        ].map { ($0, nil) } + [
            (.numeric, .numeric(NumericModifier(precision: 8, scale: 2))),
            (.numeric, .numeric(NumericModifier(precision: 38, scale: 20))), (.text, .length(12)),
            (.character, .length(12)), (.timestamp, .fraction(3)), (.timestamptz, .fraction(0)),
        ]
    static let keys = ["a", "b", "id", "name", "größe", "0", "1", ""]

    mutating func schema(_ format: TableSchema.Format) -> TableSchema {
        let columns = (0..<1 + rng.below(6)).map { index in
            let (type, modifier) = rng.pick(Self.types)
            let name = rng.pick(["c", "column_with_a_rather_long_name_", "größe"]) + "\(index)"
            return ColumnSchema(name: name, type: type, modifier: modifier, isNullable: rng.chance(85))
        }
        let options =
            rng.chance(80) ? [:] : rng.pick([["time_unit": "seconds"], ["decimal": ","], ["date_order": "dmy"]])
        return TableSchema(
            name: "t", topic: "t", columns: columns, primaryKey: rng.chance(20) ? [0] : [], format: format,
            connector: "file", options: odd == 0 ? [:] : options, rules: ReadingRules.newest)
    }

    mutating func record(_ schema: TableSchema) -> [UInt8] {
        var bytes = Array((schema.format == .csv ? fields(schema) : object(schema)).utf8)
        while rng.chance(odd), !bytes.isEmpty {
            let (at, byte) = (
                rng.below(bytes.count),
                rng.pick(Array("\"\\{}[],:.-+eEu0 9\t\0n".utf8) + [0x80, 0xC3, 0xED, 0xF4, 0xFF])
            )
            switch rng.below(4) {
            case 0: bytes[at] = byte
            case 1: bytes.insert(byte, at: at)
            case 2: bytes.remove(at: at)
            default: bytes.removeSubrange(at...)
            }
        }
        return bytes
    }

    private mutating func fields(_ schema: TableSchema) -> String {
        schema.columns.map { column in
            if column.isNullable, schema.primaryKey.isEmpty, rng.chance(5) { return rng.pick(["", "NULL", "\\N"]) }
            var text = value(column.type)
            if text.hasPrefix("\""), column.type != .jsonb, column.type != .json {
                text = String(text.dropFirst().dropLast())
            }
            if column.type.element != nil { text = "{1,2}" }
            if column.modifier == .length(12), odd == 0 { text = String(text.prefix(6)) }
            let needsQuotes = text.contains(",") || text.contains("\"") || text.isEmpty
            return needsQuotes || rng.chance(10) ? "\"" + text.flatMap { $0 == "\"" ? "\"\"" : "\($0)" } + "\"" : text
        }.joined(separator: ",") + (rng.chance(5) ? ",," : "")
    }

    private mutating func object(_ schema: TableSchema) -> String {
        var members: [(String, String)] = []
        for column in schema.columns {
            let isOptional = column.isNullable && schema.primaryKey.isEmpty
            if isOptional && rng.chance(5) || rng.chance(odd / 4) { continue }
            let name = rng.chance(3) ? "C" + column.name.dropFirst() : column.name
            let isNull = isOptional && rng.chance(5) || rng.chance(odd / 4)
            members.append((column.name.hasPrefix("c") ? name : column.name, isNull ? "null" : value(column.type)))
            if rng.chance(odd / 4) { members.append((name, value(column.type))) }
        }
        for number in 0..<rng.below(3) { members.append(("x\(number)_\(rng.below(odd == 0 ? 2 : 30))", document(2))) }
        if rng.chance(odd) { members.append(("_deleted", rng.pick(["true", "false", "\"0\"", "null", "2"]))) }
        if rng.chance(20) { members.shuffle(using: &rng) }
        return "{" + members.map { "\(blank())\"\($0)\"\(blank()):\(blank())\($1)\(blank())" }.joined(separator: ",")
            + "}"
    }

    private mutating func blank() -> String { rng.chance(90) ? "" : rng.pick([" ", "\n  ", "\t", "\r\n"]) }

    private mutating func digits(_ count: Int) -> String { (0..<count).map { _ in "\(rng.below(10))" }.joined() }

    private mutating func number(whole: Int, fraction: Int) -> String {
        let sign = rng.chance(20) ? "-" : ""
        let start = rng.chance(15) ? "0" : "\(1 + rng.below(9))" + digits(rng.below(whole))
        let places = rng.below(fraction + 1)
        return sign + start + (places == 0 ? "" : "." + digits(places))
    }

    private mutating func anyNumber() -> String {
        if rng.chance(15) {
            return rng.pick([
                "-0", "-0.00", "0e5", "-0.0e-3", "32768", "2147483648", "9223372036854775807", "-9223372036854775809",
                "1e400", "1e-400", "1e39", "1767225600", "1767225600123", "1767225600123456789", "1767225600.25",
                "999999.995", "01", "1.", ".5", "+1", "1.234", "45000",
            ])
        }
        let exponent = rng.chance(30) ? rng.pick(["e", "E", "e+", "e-", "E-0"]) + "\(rng.below(45))" : ""
        return number(whole: rng.pick([2, 10, 22]), fraction: rng.pick([0, 3, 22])) + exponent
    }

    private mutating func text(_ chunks: Int) -> String {
        let usual = [
            "a", "Zz", " ", "ä", "€", "😀", "\\\"", "\\n", "\\/", "\\u00e9", "\\u20AC", "\\ud83d\\ude00", ",", "}",
        ]
        let rare = [
            "\\u0000", "\\ud83d", "\\ude00", "\\x", "\\u12", "\u{7F}", "\u{1}", "https://example.org/a/long/way",
        ]
        return "\"" + (0..<rng.below(chunks + 1)).map { _ in rng.pick(rng.chance(odd) ? rare : usual) }.joined() + "\""
    }

    private mutating func date() -> String {
        let rare = [
            "2024-02-29", "1900-02-29", "2000-02-29", "0001-01-01", "0000-01-01", "9999-12-31", "2026-13-01",
            "2026-04-31", "5.1.2026",
        ]
        return rng.chance(2 * odd)
            ? rng.pick(rare) : "\(1960 + rng.below(90))-0\(1 + rng.below(9))-\(10 + rng.below(19))"
    }

    private mutating func clock() -> String {
        if rng.chance(odd) {
            return rng.pick(["24:00:00", "23:59:60", "10:11", "23:59:59.9999995", "01:02:03.", "01:02:03.0000005"])
        }
        let places = rng.pick([0, 0, 1, 3, 6, 7, 9, 17])
        return "\(10 + rng.below(14)):0\(rng.below(10)):\(10 + rng.below(50))"
            + (places == 0 ? "" : "." + digits(places))
    }

    mutating func document(_ depth: Int) -> String {
        switch rng.below(depth == 0 ? 4 : 8) {
        case 0: return rng.pick(["true", "false", "null"])
        case 1: return rng.chance(odd + 5) && odd > 0 ? anyNumber() : number(whole: 5, fraction: 3)
        case 2, 3: return text(12)
        case 4, 5:
            return "[" + (0..<rng.below(4)).map { _ in blank() + document(depth - 1) }.joined(separator: ",") + blank()
                + "]"
        default:
            let members = (0..<rng.below(5)).map { _ in "\"\(rng.pick(Self.keys))\":\(blank())\(document(depth - 1))" }
            return "{" + members.joined(separator: "," + blank()) + "}"
        }
    }

    /// A value in JSON.
    private mutating func value(_ type: DataType) -> String {
        if rng.chance(odd) {
            let depth = rng.pick([1, 47, 50, 66])
            switch rng.below(6) {
            case 0, 1: return anyNumber()
            case 2: return "\"\(anyNumber())\""
            case 3: return String(repeating: "[", count: depth) + String(repeating: "]", count: depth)
            case 4: return document(2)
            default: return value(rng.pick(Self.types).0)
            }
        }
        switch type {
        case .boolean: return rng.pick(["true", "false"])
        case .smallint, .integer, .bigint:
            return number(whole: type == .smallint ? 4 : type == .integer ? 9 : 18, fraction: 0)
        case .numeric: return number(whole: 5, fraction: 4)
        case .real, .double: return number(whole: 6, fraction: rng.pick([2, 12]))
        case .uuid:
            return "\""
                + [8, 4, 4, 4, 12].map { (0..<$0).map { _ in rng.pick(["0", "7", "a", "F"]) }.joined() }.joined(
                    separator: "-") + "\""
        case .date: return "\"\(date())\""
        case .time: return "\"\(clock())\""
        case .timestamp, .timestamptz:
            let zone = rng.pick(
                rng.chance(odd)
                    ? ["+16:00", "-01:60", "z", " UTC", "+1", "+01:00:30"] : ["", "Z", "+02:00", "-0530", "+01"])
            return "\"\(date())\(rng.pick(["T", " "]))\(clock())\(zone)\""
        case .interval: return "\"\(rng.below(9)) days\""
        case .jsonb, .json: return rng.chance(50) ? document(3) : "{\"a\":\(document(2)),\"b\":[\(document(2))]}"
        case .array(let element):
            return "[" + (0..<rng.below(5)).map { _ in value(element.type) }.joined(separator: "," + blank()) + "]"
        default: return text(6)
        }
    }
}

extension SourceDecoder {
    func decode(_ records: [[UInt8]]) -> SourceBatch {
        let lengths = records.flatMap { record -> [Int32] in [-1, Int32(record.count)] }
        return (Array(records.joined()) + [0]).withUnsafeBufferPointer { bytes in
            lengths.withUnsafeBufferPointer { lengths in
                decode(
                    RawRecords(
                        bytes: bytes.baseAddress.unsafelyUnwrapped, lengths: lengths.baseAddress.unsafelyUnwrapped,
                        count: records.count, firstOffset: 0, appendTime: 0))
            }
        }
    }
}

extension Delta {
    /// For each row, its values' bytes.
    var rawRows: [[[UInt8]?]] {
        (0..<count).map { row in
            columns.map { column in
                if column.isNull(row) { return nil }
                return column.type == .numeric
                    ? Array(TextFormat.string(column.datum(at: row)).utf8) : column.withRaw(row) { Array($0) }
            }
        }
    }
}
