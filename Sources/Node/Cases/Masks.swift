internal import Dataflow

/// `dataprism test record` makes a test case from production records, which may contain personal data. For the columns
/// that `--mask` names, this type replaces the real values by made-up ones. Equal values get the same replacement in
/// all columns, so joins and groups still work.
///
/// Values are numbered in the order in which they come. So nothing leads back to the real values, as a hash would.
struct Masks {
    private var numbers: [String: Int] = [:]

    /// Returns the made-up value with this number, or nil if no values of this type can be made up.
    static func value(_ number: Int, of type: DataType) -> String? {
        let day: Int64 = 10_956 + Int64(number)
        switch type {
        case .text, .character, .bytea: return "m\(number)"
        case .smallint, .integer, .bigint, .numeric, .real, .double: return "\(number)"
        case .json, .jsonb: return "\"m\(number)\""
        case .uuid: return "00000000-0000-4000-8000-" + String(1_000_000_000_000 + number).dropFirst()
        case .date: return TextFormat.string(.date(Int32(day)))
        case .timestamp: return TextFormat.string(.timestamp(day * 86_400_000_000))
        case .timestamptz: return TextFormat.string(.timestamptz(day * 86_400_000_000))
        case .boolean: return "false"
        default: return type.element.flatMap { value(number, of: $0) }.map { "{\($0)}" }
        }
    }

    mutating func mask(_ text: String?, of type: DataType) -> String? {
        guard let text else { return nil }
        let number: Int = numbers[text] ?? numbers.count + 1
        numbers[text] = number
        return Self.value(number, of: type)
    }
}
