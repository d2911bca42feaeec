import Actors
import Cluster
import Connectors
import Coordination
import Dataflow
import Log
import Testing

/// What the fold makes of snapshots and of deleted records: finds snapshots that nobody could begin from, and records
/// that are deleted though somebody needs them.
@Suite struct SnapshotRecordTests {
    private let table = Fixture.table("t", id: 1)
    private let place = TopicPartition("t", 0)

    /// A fold with its next record.
    private struct Control {
        var state = ControlState(.shared)

        @discardableResult
        mutating func apply(_ record: ControlRecord) -> ControlState.Verdict {
            state.apply(.record(record), offset: state.nextOffset, appendTime: 0)
        }

        mutating func deploy(_ deployments: [Deployment]) -> ControlState.Verdict {
            apply(
                .change(
                    .init(
                        after: state.catalogVersion, deployments: deployments, start: Frontier(), partitions: ["t": 1]))
            )
        }

        /// A snapshot of all that is there now.
        func manifest(_ epoch: Epoch, to end: Int64, adding: [Epoch] = [], run: String = "r", term: Term = 1)
            -> SnapshotManifest
        {
            var manifest = SnapshotManifest(
                epoch: epoch, frontier: Frontier([TopicPartition("t", 0): end]).token, clock: nil,
                controlVersion: state.version, files: [epoch] + adding)
            (manifest.run, manifest.term, manifest.workers) = (run, term, 2)
            return manifest
        }

        mutating func trim(_ end: Int64) -> ControlState.Verdict {
            apply(.trim(.init(below: Frontier([TopicPartition("t", 0): end]))))
        }
    }

    private func reason(_ verdict: ControlState.Verdict) -> String {
        if case .rejected(let reason) = verdict { reason } else { "\(verdict)" }
    }

    @Test func onlyAnotherTrapAtTheSameRecordsCountsAsTheSecond() {
        var control = Control()
        #expect(control.deploy([table, Fixture.view("v", id: 2, of: table)]) == .accepted)
        func count(after range: Range<Int64>, in name: String = "v", time: Int64) -> Int {
            let (from, to) = (Frontier([place: range.lowerBound]), Frontier([place: range.upperBound]))
            control.apply(.crash(CrashRecord(relations: [RelationID(name)], epoch: 1, from: from, to: to, time: time)))
            return control.state.crashes[RelationID(name)]?.count ?? 0
        }
        #expect(count(after: 5..<10, in: "t", time: 1) == 0)
        #expect(count(after: 5..<10, time: 1) == 1)
        #expect(count(after: 5..<10, time: 1) == 1, "the same report again")
        #expect(count(after: 10..<20, time: 2) == 1, "the view got past the first")
        #expect(count(after: 0..<30, time: 3) == 2)
        var other = ControlState(.shared)
        #expect(other.apply(.record(.state(control.state.folded)), offset: 99, appendTime: 0) == .accepted)
        #expect(other.crashes == control.state.crashes)
    }

    @Test func aSnapshotFollowsTheOneThatItAddsTo() throws {
        var control = Control()
        #expect(control.deploy([table]) == .accepted)
        #expect(control.apply(.snapshot(.init(made: control.manifest(3, to: 5)))) == .accepted)
        #expect(control.apply(.snapshot(.init(made: control.manifest(4, to: 6, adding: [3]), gone: [3]))) == .accepted)
        #expect(control.state.snapshots.map(\.epoch) == [4])
        // Its files need those of the one before, though that is no longer kept.
        #expect(
            control.state.snapshots[0].allFiles == [
                "r-4.state", "r-4-0.state", "r-3-0.state", "r-4-1.state", "r-3-1.state",
            ])
        // Late, from an earlier driver, and on top of one that is gone.
        #expect(control.apply(.snapshot(.init(made: control.manifest(4, to: 6)))) == .stale(expected: 4))
        #expect(control.apply(.snapshot(.init(made: control.manifest(9, to: 9, term: 0)))) == .stale(expected: 9))
        let orphan = control.manifest(9, to: 9, adding: [3])
        #expect(reason(control.apply(.snapshot(.init(made: orphan)))).contains("no longer kept"))
        #expect(reason(control.apply(.snapshot(.init(made: nil, gone: [8])))).contains("epoch 8"))
        #expect(control.apply(.snapshot(.init(made: nil, gone: [4]))) == .accepted)
        #expect(control.state.snapshots.isEmpty)
        // Whoever begins from a compacted state knows the same.
        control.apply(.snapshot(.init(made: control.manifest(10, to: 9))))
        var reader = ControlState(.shared)
        let bytes = try ControlCodec.encode(.state(control.state.folded))
        #expect(reader.apply(ControlCodec.decode(bytes), offset: 90, appendTime: 0) == .accepted)
        #expect(reader.snapshots == control.state.snapshots && reader.snapshots.count == 1)
    }

    @Test func recordsAreDeletedOnlyBehindEverySnapshot() throws {
        var control = Control()
        let view = Fixture.view("v", id: 2, of: table)
        #expect(control.deploy([table, view]) == .accepted)
        #expect(reason(control.trim(4)).contains("\"v\""))
        control.apply(.snapshot(.init(made: control.manifest(3, to: 5))))
        control.apply(.snapshot(.init(made: control.manifest(4, to: 8))))
        #expect(reason(control.trim(6)).contains("epoch 3"))
        #expect(control.trim(5) == .accepted)
        #expect(control.state.topics["t"]?.trimmed == [0: 5])
        // The last snapshot is all that is left of them.
        #expect(control.apply(.snapshot(.init(made: nil, gone: [3]))) == .accepted)
        #expect(reason(control.apply(.snapshot(.init(made: nil, gone: [4])))).contains("last one"))
        // A table that is created now begins behind them.
        #expect(control.deploy([Fixture.table("again", id: 7, topic: "t")]) == .accepted)
        #expect(control.state.topics["t"]?.tables.map(\.start) == [[:], [0: 5]])
        // A view that no snapshot has yet keeps all records.
        #expect(control.deploy([Fixture.view("w", id: 9, of: view)]) == .accepted)
        #expect(reason(control.trim(7)).contains("\"w\""))
    }

    /// It would begin with what is left of the records.
    @Test func aChangeThatWasDecidedBeforeRecordsWereDeletedDoesNotCount() {
        var control = Control()
        #expect(control.deploy([table]) == .accepted)
        let late = ControlRecord.change(
            .init(
                after: control.state.catalogVersion, deployments: [Fixture.view("v", id: 2, of: table)],
                start: Frontier(), partitions: [:]))
        // Nobody reads the table, so no snapshot is needed.
        #expect(control.trim(5) == .accepted)
        #expect(control.apply(late) == .stale(expected: 0))
        // A view that is decided now knows what it begins with.
        #expect(control.state.topics["t"]?.tables.map(\.start) == [[0: 5]])
        #expect(control.deploy([Fixture.view("v", id: 2, of: table)]) == .accepted)
    }

    @Test func theOldestGoUntilTheOthersFit() {
        let all = (0..<5).map { Control().manifest(Epoch(Int64($0)), to: 1) }
        let sizes = Dictionary(uniqueKeysWithValues: all.map { ($0.allFiles[0], 10) })
        #expect(SnapshotManifest.surplus(of: all, but: [0, 4], sizes: sizes, bytesMax: 50) == ([], 50))
        #expect(SnapshotManifest.surplus(of: all, but: [0, 4], sizes: sizes, bytesMax: 35) == ([1, 2], 30))
        #expect(SnapshotManifest.surplus(of: all, but: [0, 4], sizes: sizes, bytesMax: 5) == ([1, 2, 3], 20))
    }

    @Test func theNewestAreKeptAndOneADay() {
        let day: Int64 = 86_400_000_000
        let control = Control()
        let kept = (0..<40).map { number in
            var manifest = control.manifest(Epoch(Int64(number)), to: 1)
            // Four a day, for ten days.
            manifest.time = 100 * day + Int64(number) * day / 4
            return manifest
        }
        let gone = SnapshotManifest.expired(kept)
        #expect(kept.map(\.epoch).filter { !gone.contains($0) } == [15, 19, 23, 27, 31, 35, 37, 38, 39])
        #expect(SnapshotManifest.expired(Array(kept.prefix(3))) == [])
        #expect(SnapshotManifest.expired(kept, retention: 1) == kept.dropLast(3).map(\.epoch))
        #expect(SnapshotManifest.expired(kept, last: 5, retention: 1) == kept.dropLast(5).map(\.epoch))
    }
}
