internal import Dataflow

/// The statement that sets or removes options of a sink in place. It accepts only options that do not affect the sink's
/// rows.
struct SetSinkOptions: CustomStatement {
    static let form: String = "ALTER SINK name {SET | RESET} (option, …)"
    private let name: NameSyntax
    private let options: [OptionSyntax]
    private let resets: Bool

    init(_ parser: inout StatementParser) throws(Failure) {
        name = try parser.name()
        resets = parser.take("RESET")
        if !resets { try parser.expect("SET") }
        options = try parser.options()
    }

    func bind(_ binder: StatementBinder) throws(Failure) -> BoundStatement {
        let sink: Relation = try binder.relation(name, "sink") { $0.kind == .sink }
        let inPlace = InPlaceOptions(of: sink, in: binder.catalog, binder.connectors)
        let allowed: Set<String> = inPlace.names.union([Promise.option])
        if let other: OptionSyntax = options.first(where: { !allowed.contains($0.name) }) {
            throw Failure(
                .invalidParameterValue, "option \"\(other.name)\" of a sink cannot be set", at: other.location,
                hint:
                    "These options can be set: \(allowed.sorted().joined(separator: ", ")). A release changes the others."
            )
        }
        var operations: [CatalogOperation] = []
        let values: [OptionValue] = options.filter { $0.name != Promise.option }.map {
            ($0.name, resets ? nil : $0.value)
        }
        if !values.isEmpty {
            do throws(SQLError) { operations = try inPlace.operations(setting: values) } catch {
                throw Failure(error.code, error.message, hint: error.hint)
            }
        }
        if let promise: OptionSyntax = options.first(where: { $0.name == Promise.option }) {
            operations.append(.promise(sink.id, freshness: resets ? nil : try Promise.length(promise)))
        }
        return .change(operations, tag: "ALTER SINK")
    }
}
