import Actors
import Cluster
import Connectors
import Coordination
import Dataflow
import Log
import Testing

/// Changes as lists of operations: in the fold, in records and in the driver.
struct ChangeTests {
    private let table = Fixture.table("t", id: 1)

    /// Puts a new view in the place of `v`.
    private var replacement: [CatalogOperation] {
        [.drop(["v"]), .create(Fixture.view("w", id: 4, of: table)), .bind("w", name: "v", statement: "")]
    }

    private func running() -> EpochDriverTests.Bench {
        var bench = EpochDriverTests.Bench(recordsMax: 50)
        bench.deploy([table, Fixture.view("v", id: 2, of: table)])
        bench.open()
        for _ in 0..<4 { bench.append(50) }
        return bench
    }

    private func removals(_ bench: EpochDriverTests.Bench) -> [Int] {
        bench.log.indices.filter { if case .command(.remove, _) = bench.log[$0] { true } else { false } }
    }

    @Test func aChangeCountsWholeOrNotAtAll() {
        var controlState = running().controlState
        let before = controlState.catalog
        let clash = replacement + [.bind("t", name: "v", statement: "")]
        let refused = controlState.apply(.record(.change(.init(after: 0, operations: clash))), offset: 1, appendTime: 0)
        #expect(refused == .rejected("relation \"v\" exists already"))
        #expect(controlState.catalog == before)
        #expect(
            controlState.apply(.record(.change(.init(after: 0, operations: replacement))), offset: 2, appendTime: 0)
                == .accepted)
        #expect(controlState.catalog[named: "v"]?.id == "w")
        #expect(controlState.catalog[named: "w"] == nil && controlState.catalog["v"] == nil)
    }

    @Test func namesAndIDsSurviveAFoldedState() throws {
        var bench = running()
        bench.change(.change(.init(after: 0, operations: replacement)))
        var later = ControlState(.shared)
        let entry = ControlCodec.decode(try ControlCodec.encode(.state(bench.controlState.folded)))
        #expect(later.apply(entry, offset: 9, appendTime: 0) == .accepted)
        #expect(later.catalog == bench.controlState.catalog)
        #expect(later.catalog[named: "v"]?.firstName == "w")
        #expect(later.wire == WireVersions.current.lowest)
    }

    @Test func schemasAndCommentsSurviveAFoldedState() throws {
        var controlState = running().controlState
        let moves: [CatalogOperation] = [
            .setSchema(Namespace(name: "s", number: 9)), .move("t", schema: "s", name: "t", statement: ""),
            .comment("t", .whole, text: "kept"),
            .addConstraint("t", Constraint(name: "c", kind: .unique, columns: [0])),
        ]
        let emptied = ControlRecord.change(.init(after: 0, operations: moves + [.dropSchema("s")]))
        #expect(controlState.apply(.record(emptied), offset: 1, appendTime: 0) == .rejected(#""s.t" is in schema "s""#))
        let change = ControlCodec.decode(try ControlCodec.encode(.change(.init(after: 0, operations: moves))))
        #expect(controlState.apply(change, offset: 2, appendTime: 0) == .accepted)
        var later = ControlState(.shared)
        let entry = ControlCodec.decode(try ControlCodec.encode(.state(controlState.folded)))
        #expect(later.apply(entry, offset: 9, appendTime: 0) == .accepted)
        #expect(later.catalog == controlState.catalog)
        #expect(later.catalog[named: "s.t"]?.comment == "kept")
        #expect(later.catalog[named: "t"] == nil)
    }

    @Test func aChangeHasTheLowestVersionThatAPeerSpeaks() throws {
        for operations in [[.create(table)], [.drop(["v"])], replacement] {
            let record = ControlRecord.change(.init(after: 3, operations: operations))
            let bytes = try ControlCodec.encode(record)
            #expect(String(decoding: bytes, as: UTF8.self).contains(#""deploy","version":12"#))
            #expect(ControlCodec.decode(bytes) == .record(record))
            let request = DriverRequest.change(ChangeRequest(after: 3, operations: operations))
            #expect(try CBORDecoder().decode(DriverRequest.self, from: CBOREncoder().encode(request)) == request)
        }
    }

    @Test func anIDIsNeverUsedAgain() {
        var catalog = CatalogState()
        var seen: Set<RelationID> = []
        for _ in 0..<3 {
            let id = catalog.newID(for: "v")
            #expect(seen.insert(id).inserted && id.label == "v")
            let view = Relation(id: id, name: "v", kind: .view, columns: [], node: nil, dependencies: [], statement: "")
            catalog.apply(Deployment(relation: view, graph: Graph()))
            catalog.apply(.drop([id]))
        }
    }

    @Test func aReplacedViewGoesOnlyOnceTheNewOneIsPublished() throws {
        var bench = running()
        bench.holds = { if case .command(.run(let plan), _) = $0 { plan.dataflow != .main } else { false } }
        bench.change(.change(.init(after: 0, operations: replacement)))
        bench.append(10)
        #expect(bench.notices.last?.switching == [1])
        #expect(bench.notices.last?.activeSince.keys.sorted() == ["t", "v"])
        #expect(removals(bench).isEmpty && !bench.isFinished(1))
        bench.holds = { _ in false }
        bench.release { if case .command = $0 { true } else { false } }
        #expect(bench.isFinished(1))
        let switched = bench.log.firstIndex { effect in
            guard case .publish(let notice) = effect, let since = notice.activeSince["w"] else { return false }
            return notice.switching == nil && since <= notice.epoch
        }
        #expect(try #require(switched) < #require(removals(bench).first))
        #expect(bench.notices.last?.activeSince.keys.sorted() == ["t", "w"])
    }

    @Test func aReplacedViewOutlivesOtherDrops() {
        var bench = running()
        bench.deploy([Fixture.view("other", id: 10, of: table)])
        bench.holds = { if case .command(.run(let plan), _) = $0 { plan.dataflow != .main } else { false } }
        bench.change(
            .change(.init(after: 1, operations: [.drop(["v"]), .create(Fixture.view("w", id: 20, of: table))])))
        bench.change(.change(.init(after: 2, dropping: ["other"])))
        #expect(bench.isFinished(3))
        #expect(bench.notices.last?.activeSince.keys.sorted() == ["t", "v"])
    }

    @Test func aReplacedViewGoesBeforeItsInput() {
        var bench = running()
        bench.holds = { if case .command(.run(let plan), _) = $0 { plan.dataflow != .main } else { false } }
        bench.change(.change(.init(after: 0, operations: replacement)))
        bench.change(.change(.init(after: 1, dropping: ["w", "t"])))
        bench.holds = { _ in false }
        bench.release { if case .command = $0 { true } else { false } }
        let removed = bench.log.compactMap { if case .command(.remove(let ids, _, _), _) = $0 { ids } else { nil } }
        #expect(removed == [["v"], ["w", "t"]])
        #expect(bench.isFinished(2))
        #expect(bench.notices.last?.switching == nil)
    }
}
