import Actors
import Dataflow
import Testing

/// Rows on disk that are taken by their columns' origins get a format that release 0.6.0 cannot read.
@Suite struct ColumnOriginsTests {
    @Test func aChangeBesideAFormerNodeConvertsItsRows() {
        var successor = Inheritance(from: "t", sequence: 1)
        successor.rows = Inheritance.Rows(
            types: [.integer], key: [0], values: [.column(0, type: .integer), .literal(.null, type: .text)])
        #expect(successor.columnOrigins == nil)
        successor.sameColumns = [0, nil]
        #expect(successor.columnOrigins?.constants == [1])
    }
}
