/// What one operator has done, and what it keeps.
package struct OperatorStatistics: Sendable, Codable, Hashable {
    package var id: OperatorID
    package var kind: String
    package var owner: RelationID
    package var rowsIn: Int64
    package var rowsOut: Int64
    package var stateEntries: Int
    package var stateBytes: Int
    /// Time of the worker's thread, without the operators that this one passed rows to; 0 if there is no clock.
    package var nanoseconds: Int64

    /// Adds what the same operator did on another worker.
    package static func += (first: inout OperatorStatistics, second: OperatorStatistics) {
        first.rowsIn += second.rowsIn
        first.rowsOut += second.rowsOut
        first.stateEntries += second.stateEntries
        first.stateBytes += second.stateBytes
        first.nanoseconds += second.nanoseconds
    }
}
