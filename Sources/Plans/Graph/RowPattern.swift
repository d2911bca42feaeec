/// The compiled form of a `MATCH_RECOGNIZE` clause: the steps of the pattern, the condition of each variable, and the
/// values to output for a match. Its column numbers refer to the arguments of its ``OperatorKind/Process``.
package struct RowPattern: Hashable, Sendable, Codable {
    package enum Step: Hashable, Sendable, Codable {
        /// Takes the next row if it meets the condition of this variable.
        case row(Int)
        /// Goes on at `first`. If that leads to no match, it goes on at `second`.
        case choice(first: Int, second: Int)
        case jump(Int)
        case accept
    }

    /// One of the rows matched so far.
    package struct Position: Hashable, Sendable, Codable {
        /// The pattern variable whose rows are meant, or nil for any variable.
        package var variable: Int?
        package var isFirst: Bool = false
        /// How many rows of the variable are skipped.
        package var offset: Int = 0
        /// How many rows of the partition to go back from the row that the other fields select.
        package var back: Int = 0

        package init(variable: Int?) { self.variable = variable }
    }

    /// A value of the rows matched so far.
    package enum Read: Hashable, Sendable, Codable {
        case value(column: Int, Position)
        case aggregate(AggregateCall, variable: Int?)
        /// The last row's variable, as a bigint.
        case variable
        /// The number of the match within its partition, counted from 1.
        case number
    }

    package struct Condition: Hashable, Sendable, Codable {
        /// The row in question counts as matched.
        package var reads: [Read]
        /// The condition itself. Its columns are the values of ``reads``.
        package var test: Expression

        package init(reads: [Read], test: Expression) {
            self.reads = reads
            self.test = test
        }
    }

    /// Where the search goes on after a match.
    package enum Skip: Hashable, Sendable, Codable {
        case pastLastRow, toNextRow
        case to(Position)
    }

    package var steps: [Step] = []
    /// The condition of each pattern variable.
    package var conditions: [Condition] = []
    package var results: [Read] = []
    package var skip: Skip = .pastLastRow
    /// Whether a match gives results after each of its rows, and not only after the last.
    package var showsAllRows: Bool = false
    /// A match takes less than so many microseconds.
    package var within: Int64?

    package init() {}
}
