internal import Dataflow

// Compiles the call of a *processor* in FROM: `name(table PARTITION BY key, time, argument, …)`. A processor is a
// user's function, in Python or in a plug-in, that gets the rows of each key in the order of their times and keeps
// state between them. This file checks the arguments against the processor's signature and adds the operator that runs
// it. The result has the key, the time and the processor's own columns.

extension QueryBinder {
    func process(_ processor: PluginSignature, _ syntax: TableFunctionSyntax, _ alias: AliasSyntax?, _ location: Int)
        throws(Failure) -> Source
    {
        let call: CallSyntax = syntax.calls[0]
        let usage: String =
            "Write \(call.name)(table PARTITION BY key, time column"
            + processor.arguments.map { ", \($0.name ?? "value") \($0.type.name)" }.joined() + ")."
        if syntax.hasOrdinality { throw .unsupported("WITH ORDINALITY of a processor", at: location) }
        let keyCount: Int = call.arguments.count - 2 - processor.arguments.count
        guard keyCount >= 0 else {
            throw Failure(
                .undefinedFunction, "processor \(call.name) does not take \(call.arguments.count) arguments",
                at: location, hint: usage)
        }
        let (input, columns, _) = try windowInput(call.arguments[0], of: "processor \(call.name)")
        let binder: ExpressionBinder = rowBinder(columns, clause: "a processor")
        var (values, shown): ([Expression], [Scope.Column]) = ([], [])
        for argument in call.arguments[1...keyCount + 1] {
            let bound: Bound = try binder.bind(argument)
            try bound.ownType?.checkEquality(at: bound.location)
            let value: Expression = bound.expression
            let own: Scope.Column? = value.columnIndex.map { columns[$0] }
            let name: String = own?.name ?? (values.count == keyCount ? "event_time" : "key\(values.count + 1)")
            shown.append(
                Scope.Column(
                    name: name, type: value.type, isNullable: own?.isNullable ?? true,
                    label: TypeLabel(modifier: own?.label.ownType)))
            values.append(value)
        }
        guard ClockTypes.all.contains(values[keyCount].type) else {
            throw Failure(
                .datatypeMismatch,
                "the time of processor \(call.name) must be a timestamp, not type \(values[keyCount].type.name)",
                at: call.arguments[keyCount + 1].location, hint: usage)
        }
        for (argument, wanted) in zip(call.arguments.dropFirst(keyCount + 2), processor.arguments) {
            let bound = try binder.bind(argument)
            guard let value: Expression = try Coercion.coerce(bound, to: wanted.type) else {
                throw Failure(
                    .datatypeMismatch,
                    "argument \"\(wanted.name ?? "value")\" of processor \(call.name) must be type \(wanted.type.name), not type \(bound.typeName)",
                    at: argument.location, hint: usage)
            }
            values.append(value)
        }
        let process: OperatorKind.Process = OperatorKind.Process(
            key: processor.key, partitionBy: Array(0..<keyCount), time: keyCount,
            arguments: Array(keyCount + 1..<values.count), types: processor.results.map(\.type))
        shown += processor.results.map {
            Scope.Column(name: $0.name ?? processor.name, type: $0.type, isNullable: true)
        }
        let plan: Plan = .selecting(
            .analytic(.project(input, values), .process(process)),
            Array(0...keyCount) + processor.results.indices.map { values.count + 1 + $0 })
        return (plan, try Self.scope(shown, alias, default: call.name, at: location))
    }
}
