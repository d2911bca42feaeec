import Coordination
import Dataflow
import Log
import Simulation
import Testing

/// Views that read an operator of another view: what they show must not depend on who keeps it, also after the keeper is dropped
/// and after a restart. And tables that queries read themselves, which must show what a view of them shows.
@Suite struct NodeRuntimeSharingTests {
    private let table = Fixture.table("t", id: 1)

    private func lines(_ range: Range<Int>) -> [String] {
        range.map { #"{"k":\#($0 % 3),"v":"x\#($0)"}"# }
    }

    @Test(arguments: [1, 2]) func aSharedAggregateOutlivesItsView(workers: Int) async throws {
        let counts = Fixture.count("counts", id: 2, of: table)
        let other = Fixture.sharer("other", id: 5, of: counts)
        let log = MemoryLog()
        try await Pipeline.with(log, workers: workers) { runtime in
            try await Pipeline.deploy([table, counts], to: runtime)
            _ = try await Pipeline.append(lines(0..<30), to: "t", of: runtime)
            // It is built aside, from records that are there already.
            try await Pipeline.deploy([other], to: runtime)
            var receipt = try await Pipeline.append(lines(30..<33), to: "t", of: runtime)
            var read = try await runtime.read(["counts", "other"], after: receipt.frontier)
            #expect(Pipeline.rows("other", in: read) == ["0:11", "1:11", "2:11"])
            #expect(Pipeline.rows("counts", in: read) == Pipeline.rows("other", in: read))
            try await Pipeline.drop(["counts"], from: runtime)
            receipt = try await Pipeline.append(lines(33..<34), to: "t", of: runtime)
            read = try await runtime.read(["other"], after: receipt.frontier)
            #expect(Pipeline.rows("other", in: read) == ["0:12", "1:11", "2:11"])
        }
        try await Pipeline.with(log, workers: 3 - workers) { runtime in
            let read = try await runtime.read(["other"])
            #expect(Pipeline.rows("other", in: read) == ["0:12", "1:11", "2:11"])
            let facts = await runtime.operators(of: ["other"])
            #expect(facts.nodes == 1 && facts.nodesAnswered == 1)
            let operators = facts.views["other"] ?? []
            #expect(operators.map(\.kind) == ["exchange", "aggregate", "view"])
            #expect(operators.last?.rowsIn ?? 0 >= 3)
            try await Pipeline.drop(["other"], from: runtime)
            #expect(await runtime.operators(of: ["other"]).views["other"] == [])
        }
    }

    @Test(arguments: [1, 2]) func aTableIsReadAtTheEpochOfTheViews(workers: Int) async throws {
        let view = Fixture.view("v", id: 2, of: table)
        try await Pipeline.with(MemoryLog(), workers: workers) { runtime in
            try await Pipeline.deploy([table, view], to: runtime)
            for first in stride(from: 0, to: 40, by: 10) {
                let receipt = try await Pipeline.append(lines(first..<first + 10), to: "t", of: runtime)
                let read = try await runtime.read(["t", "v"], after: receipt.frontier)
                #expect(Pipeline.rows("t", in: read) == Pipeline.rows("v", in: read))
                #expect(Pipeline.rows("t", in: read).count == first + 10)
            }
        }
    }

    @Test func aTableOfMoreRowsThanAQueryMayTakeIsRefused() async throws {
        try await Pipeline.with(MemoryLog(), configure: { $0.tableReadBytesMax = 100 }) { runtime in
            try await Pipeline.deploy([table], to: runtime)
            let receipt = try await Pipeline.append(lines(0..<50), to: "t", of: runtime)
            let error = await #expect(throws: CoordinationError.self) {
                _ = try await runtime.read(["t"], after: receipt.frontier)
            }
            #expect(error?.code == .tooLarge)
        }
    }
}
