package import Dataflow

/// A user can declare how far a materialized view or a sink may lag behind its input, with an option such as `freshness
/// = '5 seconds'`. The code calls this target the relation's *promise*. This file parses the option, prints it for a
/// definition, and carries a value that `ALTER` has set over to the relation's next version.
enum Promise {
    static let option: String = "freshness"

    /// Returns the option's value as a length of time in microseconds.
    static func length(_ option: OptionSyntax) throws(Failure) -> Int64 {
        guard let length: Int64 = OptionType.microseconds(option.value), length > 0 else {
            throw Failure(
                .invalidParameterValue, "invalid value for option \"freshness\": \"\(option.value)\"",
                at: option.location, hint: "It is a length of time above zero and without months, such as '5 seconds'.")
        }
        return length
    }

    /// Returns the relation's option, if it has a promise. The value is as the user wrote it, unless it was changed
    /// since.
    static func written(of relation: Relation) -> [(String, String)] {
        guard let length: Int64 = relation.freshness else { return [] }
        if let text: String = DefinitionSyntax(relation.statement)?.option(option),
            OptionType.microseconds(text) == length
        {
            return [(option, text)]
        }
        return [(option, length % 1_000_000 == 0 ? "\(length / 1_000_000) seconds" : "\(length) microseconds")]
    }
}

extension Relation {
    /// Gives a new version the promise that `ALTER` has given the old one, unless the new statement changes the option.
    package mutating func keepPromise(of old: Relation) {
        guard kind == old.kind, isMaintained,
            DefinitionSyntax(statement)?.option(Promise.option)
                == DefinitionSyntax(old.statement)?.option(Promise.option)
        else { return }
        freshness = old.freshness
    }
}
