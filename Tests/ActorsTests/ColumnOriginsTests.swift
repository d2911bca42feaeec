import Actors
import Dataflow
import Testing

/// Rows on disk that are taken by their columns' origins get a format that release 0.6.0 cannot read.
@Suite struct ColumnOriginsTests {
    @Test func aChangeBesideAFormerNodeConvertsItsRows() {
        var heir = Inheritance(from: "t", sequence: 1)
        heir.rows = Inheritance.Rows(
            types: [.integer], key: [0], values: [.column(0, type: .integer), .literal(.null, type: .text)])
        #expect(heir.columnOrigins == nil)
        heir.sameColumns = [0, nil]
        #expect(heir.columnOrigins?.constants == [1])
    }
}
