internal import Dataflow

/// Lets SQL call the functions of a user's plug-in as it calls built-in ones. ``PluginLibrary`` uses this file to wrap
/// each loaded function (a ``PluginItem``) as a scalar function, a table function or an aggregate. The wrappers skip
/// the rows with a NULL that the function does not take, and leave the call itself to a ``PluginRoutine``.
extension PluginItem {
    /// Returns the rows for which the function can be called: those without NULL in an argument that does not take
    /// NULL.
    func callable(_ arguments: [Column]) -> Validity? {
        zip(arguments, signature.arguments).reduce(nil) { $1.1.takesNull ? $0 : Validity.and($0, $1.0.validity) }
    }

    var scalar: ScalarFunction {
        let routine: PluginRoutine = PluginRoutine(self)
        return ScalarFunction(
            signature.name, signature.arguments.map(\.type), signature.results[0].type,
            isStrict: !signature.arguments.contains(where: \.takesNull), signature.help
        ) { arguments, count, wanted, errors in
            routine.values(
                arguments.map { ArrowInput($0) }, count: count, wanted: Validity.and(wanted, callable(arguments)),
                &errors)
        }
    }

    var table: TableFunction {
        let routine: PluginRoutine = PluginRoutine(self)
        let outputs: [TableFunction.Output] = signature.results.enumerated().map { place, field in
            TableFunction.Output(
                field.name ?? (signature.results.count == 1 ? signature.name : "column\(place + 1)"), field.type)
        }
        return TableFunction(signature.name, signature.arguments.map(\.type), outputs, signature.help) {
            arguments, count, _, errors in
            routine.rows(arguments.map { ArrowInput($0) }, count: count, wanted: callable(arguments), &errors)
        }
    }
}

/// A plug-in's aggregate function. The planner has already removed the rows with a NULL that the aggregate does not
/// take.
struct LoadedAggregate: PluginAggregate {
    private let compute: PluginRoutine
    private let add: PluginRoutine?
    private let remove: PluginRoutine?

    init(_ item: PluginItem) {
        compute = PluginRoutine(item)
        add = item.adds ? PluginRoutine(item, .add) : nil
        remove = item.removes ? PluginRoutine(item, .remove) : nil
    }

    var adds: Bool { add != nil }
    var removes: Bool { adds && remove != nil }

    func results(of columns: [Column], ends: [Int], _ errors: inout [RowError]) -> Column {
        let filled: Validity = Validity(count: ends.count) { ends[$0] > ($0 == 0 ? 0 : ends[$0 - 1]) }
        guard let add else {
            return compute.values(
                columns.map { ArrowInput($0, ends: ends) }, count: ends.count, wanted: filled, &errors)
        }
        let inputs: [ArrowInput] =
            [ArrowInput(Column(nulls: ends.count, of: .bytea))] + columns.map { ArrowInput($0, ends: ends) }
        let states: Column = add.values(inputs, count: ends.count, wanted: filled, checks: false, &errors)
        return results(ofStates: states, &errors)
    }

    func update(_ states: Column, with columns: [Column], ends: [Int], removing: Bool, _ errors: inout [RowError])
        -> Column
    {
        guard let routine: PluginRoutine = removing ? remove : add else {
            preconditionFailure("an aggregate keeps a state only if it can follow its input")
        }
        let inputs: [ArrowInput] = [ArrowInput(states)] + columns.map { ArrowInput($0, ends: ends) }
        let made: Column = routine.values(inputs, count: ends.count, wanted: nil, checks: false, &errors)
        if PluginPurity.isChecked, !removing { checkOrder(routine, inputs, made) }
        return made
    }

    /// Adds the first group's rows again, backwards. Equal states may have other bytes, so their results are compared.
    private func checkOrder(_ add: PluginRoutine, _ inputs: [ArrowInput], _ made: Column) {
        var ignored: [RowError] = []
        let backwards: [ArrowInput] = inputs.map { input in
            guard let end: Int = input.ends?.first else { return input.keeping([0]) }
            let rows: [Int32] = (0..<Int32(end)).reversed()
            return ArrowInput(rows.withUnsafeBufferPointer { input.column.gather($0) }, ends: [end])
        }
        let again: Column = add.values(backwards, count: 1, wanted: nil, checks: false, &ignored)
        if PluginRoutine.areSame(results(ofStates: made.prefix(1), &ignored), results(ofStates: again, &ignored)) {
            return
        }
        PluginPurity.note(
            add.item.signature.key, finding: "it gave two results for the same rows, added in another order")
    }

    func results(ofStates states: Column, _ errors: inout [RowError]) -> Column {
        compute.values([ArrowInput(states)], count: states.count, wanted: states.validity, &errors)
    }
}
