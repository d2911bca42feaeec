/// When a user changes a view, for example by adding an aggregate, the new version should keep the results so far
/// without reading the whole log again. But the saved state of the old operators may not have the form that the new
/// ones need. A `StateConversion` lists the steps by which one new operator (the *successor*) builds its state from the
/// old state.
///
/// The file also has ``StartOffsets``, the position in the log from which a changed view applies.
package struct StateConversion: Hashable, Sendable, Codable {
    /// The operator of the new version.
    package var successor: OperatorID
    package var steps: [Step]

    private enum CodingKeys: String, CodingKey {
        case successor = "heir"
        case steps
    }

    package enum Step: Hashable, Sendable, Codable {
        /// The successor is an aggregate, and takes the groups of a former one. It has one source for each of its
        /// calls.
        case groups(PreviousOperator, calls: [CallSource])
        /// The successor takes the rows that a former operator or view has kept of one input. `values` are the
        /// successor's columns over those rows. `placedBy` are the columns whose vnode says which worker had a row, if
        /// there are any.
        case rows(PreviousOperator, port: Int, values: [Expression], placedBy: [Int]?)
        /// The successor takes the rows that an operator of the new graph has, through the operators without state
        /// between them.
        case refill(port: Int, from: OperatorID)
        /// The state is valid only if the snapshot has no dead letters of these views.
        case requireNoDeadLetters([RelationID])
    }

    /// An operator of the former version.
    package struct PreviousOperator: Hashable, Sendable, Codable {
        package var node: GraphNode
        package var inputTypes: [[DataType]]

        package init(node: GraphNode, inputTypes: [[DataType]]) {
            self.node = node
            self.inputTypes = inputTypes
        }
    }

    /// What a call of an aggregate begins with in each group.
    package enum CallSource: Hashable, Sendable, Codable {
        /// The state of the former call with this number.
        case state(Int)
        /// The result of that call, as if it were the only row. This is for counts, sums and extremes of rows that are
        /// never taken back, if the two calls keep different kinds of state.
        case result(Int)
        /// No row counts for the call.
        case empty
        /// The call sums partial counts, each of which is zero.
        case zeros
    }

    package init(successor: OperatorID, steps: [Step]) {
        self.successor = successor
        self.steps = steps
    }
}

/// The point of one table's log at which a version of a view begins.
package struct StartOffsets: Hashable, Sendable, Codable {
    package var topic: String
    /// For each partition, the offset of the first record that counts as later.
    package var offsets: [Int64]

    package init(topic: String, offsets: [Int64]) {
        self.topic = topic
        self.offsets = offsets
    }
}
