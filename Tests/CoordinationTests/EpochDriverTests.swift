import Actors
import Cluster
import Coordination
import Dataflow
import Log
import Testing

/// The driver as a value: events in, effects out.
@Suite struct EpochDriverTests {
    private let input = TopicPartition("t", 0)
    private let table = Fixture.table("t", id: 1)

    private func frontier(_ offset: Int64) -> Frontier { Frontier([input: offset]) }

    @Test func anEpochIsCommittedWhenItIsRecordedAndDone() {
        for isRecordLast in [true, false] {
            var bench = Bench()
            bench.deploy([table, Fixture.view("v", id: 2, of: table)])
            bench.open()
            #expect(bench.driver.committed.epoch == 1)
            bench.holds = { effect in
                switch effect {
                case .record: isRecordLast
                case .command: !isRecordLast
                default: false
                }
            }
            bench.append(5)
            #expect(bench.driver.committed.epoch == 1)
            bench.release { _ in true }
            #expect(bench.driver.committed == .init(epoch: 2, frontier: frontier(5), clock: nil))
            #expect(bench.notices.last?.epoch == 2)
        }
    }

    @Test func nothingFollowsACallThatFailed() {
        var bench = Bench()
        bench.deploy([table, Fixture.view("v", id: 2, of: table)])
        bench.open()
        bench.holds = { if case .command = $0 { true } else { false } }
        bench.append(5)
        let gone = CoordinationError(.superseded, "it is gone")
        bench.handle(.failed(.main, gone))
        #expect(bench.log.last == .end(gone))
        let count = bench.log.count
        bench.handle(.recorded)
        bench.handle(.done(.main, []))
        #expect(bench.log.count == count)
        #expect(bench.driver.committed.epoch == 1)
    }

    @Test func aReplayStopsAtTheLastRecordedEpoch() {
        var bench = Bench(recordsMax: 40)
        bench.deploy([table, Fixture.view("v", id: 2, of: table)])
        bench.end = 130
        bench.open(EpochRecord(epoch: 9, frontier: frontier(100), controlVersion: 0, generation: 2, term: 5))
        #expect(bench.plans.map { $0.bounds[input]?.end } == [40, 80, 100, 130])
        #expect(bench.plans.prefix(3).map { $0.epoch > 0 } == [false, false, true])
        #expect(bench.plans.suffix(2).map(\.epoch) == [9, 10])
        // Queries see it once it covers the end that the log had.
        #expect(bench.notices.filter(\.isReady).map(\.epoch) == [10])
    }

    /// What follows the cut is what the sink has not written.
    @Test func aReplayStopsWhereTheLastBatchesOfSinksBeganAndEnded() {
        func point(_ epoch: Epoch, _ end: Int64) -> SinkPoint {
            SinkPoint(epoch: epoch, frontier: frontier(end).token, clock: epoch.rawValue * 1_000)
        }
        var bench = Bench(recordsMax: 40)
        bench.deploy([table, Fixture.view("v", id: 2, of: table)])
        bench.end = 100
        bench.open(
            EpochRecord(epoch: 9, frontier: frontier(100), controlVersion: 0, generation: 2, term: 5),
            sinks: [
                "a": SinkRecord(writer: 0, from: point(3, 10), to: point(5, 70)),
                "b": SinkRecord(writer: 0, from: nil, to: point(5, 70)),
                "c": SinkRecord(writer: 0, from: point(5, 70), to: point(9, 100)),
            ])
        #expect(bench.plans.map { $0.bounds[input]?.end } == [10, 50, 70, 100, 100])
        #expect(bench.plans.map(\.cuts) == [["a": 3], nil, ["a": 5, "b": 5, "c": 5], ["c": 9], nil])
        #expect(bench.plans.map(\.clock) == [3_000, nil, 5_000, 9_000, nil])
        #expect(bench.driver.committed.epoch == 9)
    }

    /// The bug: a sink wrote while the clock was ahead. The replay stops there, and `now()` stays ahead in all views.
    @Test(arguments: [false, true]) func aSinkDoesNotBringBackAClockThatWasAhead(_ readsClock: Bool) {
        var bench = Bench()
        var recent = Fixture.view("recent", id: 2, of: table)
        recent.graph.nodes[0].kind = .temporal(.init(bounds: [.init(kind: .before, column: 0, offset: 5)]))
        bench.deploy([table, recent, Fixture.sink("s", id: 4, of: readsClock ? recent : table)])
        (bench.end, bench.clock) = (100, 1_000)
        let ahead = SinkPoint(epoch: 5, frontier: frontier(70).token, clock: 9_000)
        bench.open(
            EpochRecord(epoch: 9, frontier: frontier(100), controlVersion: 0, generation: 2, term: 5),
            sinks: ["s": SinkRecord(writer: 0, from: nil, to: ahead)])
        #expect(!bench.plans.contains { $0.clock == 9_000 })
        let rebuilt = bench.plans.flatMap { $0.setAside ?? [] }.flatMap(\.names)
        #expect(Set(rebuilt) == (readsClock ? ["s"] : []))
        #expect(bench.notices.last?.activeSince["recent"] != nil)
    }

    @Test func aTableIsActiveAtOnceAndAViewWithTheNextEpoch() {
        var bench = Bench()
        bench.open()
        bench.deploy([table])
        #expect(bench.isFinished(0))
        bench.holds = { if case .command(.run, _) = $0 { true } else { false } }
        bench.deploy([Fixture.view("v", id: 2, of: table)])
        #expect(!bench.isFinished(1))
        bench.release { _ in true }
        #expect(bench.isFinished(1))
        #expect(bench.notices.last?.activeSince == ["t": 0, "v": 1])
        #expect(bench.notices.last?.epoch == 1)
    }

    @Test func aViewOfWhatWasReadIsBuiltAside() {
        var bench = Bench(recordsMax: 50)
        bench.deploy([table, Fixture.view("v", id: 2, of: table)])
        bench.open()
        for _ in 0..<4 { bench.append(50) }
        let epoch = bench.driver.committed.epoch
        bench.holds = { if case .command(.run(let plan), _) = $0 { plan.dataflow != .main } else { false } }
        bench.deploy([Fixture.view("w", id: 4, of: table)])
        // Epochs go on meanwhile.
        bench.append(10)
        #expect(bench.driver.committed.epoch == epoch + 1)
        #expect(bench.notices.last?.builds["w"] != nil)
        bench.holds = { _ in false }
        bench.release { if case .command = $0 { true } else { false } }
        #expect(bench.isFinished(1))
        let aside = bench.plans.filter { $0.dataflow != .main }
        #expect(aside.last?.bounds[input]?.end == 210)
        #expect(bench.notices.last?.activeSince["w"] == epoch + 2)
        #expect(bench.notices.last?.epoch == epoch + 2)
    }

    private func overgrown(_ names: [String]) -> [StepReport] {
        var report = StepReport(worker: 0, sources: [], bytesRead: [:])
        report.overgrown = Dictionary(uniqueKeysWithValues: names.map { (RelationID($0), 5 << 20) })
        return [report]
    }

    /// The epoch is committed without the view and what reads it; their rows stay as of the one before, until the view is resumed.
    @Test func aViewThatOutgrowsItsMemoryLeavesAlone() throws {
        var bench = Bench()
        let view = Fixture.view("v", id: 2, of: table)
        bench.deploy([table, view, Fixture.view("reader", id: 4, of: view), Fixture.view("good", id: 6, of: table)])
        bench.open()
        bench.append(5)
        #expect(bench.driver.committed.epoch == 2)
        bench.holds = { if case .command(.run, .main) = $0 { true } else { false } }
        bench.append(5)
        bench.holds = { _ in false }
        bench.held.removeAll { if case .command = $0 { true } else { false } }
        bench.handle(.done(.main, overgrown(["v"])))
        #expect(bench.controlState.suspended["v"]?.epoch == 2)
        #expect(bench.controlState.idle == ["v", "reader"])
        let notice = try #require(bench.notices.first { $0.epoch == 3 })
        #expect(notice.activeSince.keys.sorted() == ["good", "t"])
        #expect(notice.stale?.mapValues(\.epoch) == ["v": 2, "reader": 2])
        // The next step takes their operators out, and no others.
        let aside = try #require(bench.plans.last?.setAside?.first)
        #expect(aside.nodes == Set([2, 3, 4, 5].map { OperatorID($0) }) && aside.epoch == 2)
        #expect(bench.plans.count { $0.setAside != nil } == 1)
        let version = bench.controlState.nextOffset
        bench.change(.resume(.init(views: ["v"])))
        #expect(bench.isFinished(version))
        #expect(bench.notices.last?.activeSince.keys.sorted() == ["good", "reader", "t", "v"])
        #expect(bench.notices.last?.stale == nil)
    }

    /// Whoever is told that it is suspended may resume it at once.
    @Test(arguments: [false, true]) func aViewIsBuiltOnceIfItIsResumedBeforeItsDataflowIsClosed(_ isClosing: Bool) {
        var bench = Bench()
        bench.open()
        bench.deploy([table])
        bench.append(10)
        bench.holds = { effect in
            switch effect {
            case .command(.run, DataflowID(1)), .command(.close, _): true
            case .hurry: !isClosing
            default: false
            }
        }
        bench.deploy([Fixture.view("w", id: 2, of: table)])
        bench.release { $0 == .hurry }
        bench.held.removeAll { if case .command(.run, _) = $0 { true } else { false } }
        bench.handle(.done(DataflowID(1), overgrown(["w"])))
        bench.change(.resume(.init(views: ["w"])))
        bench.holds = { _ in false }
        bench.release { if case .look = $0 { false } else { true } }
        #expect(bench.notices.last?.activeSince["w"] != nil)
        #expect(bench.log.count { if case .command(.adopt, _) = $0 { true } else { false } } == 1)
    }

    @Test func aViewThatOutgrowsItsMemoryWhileItIsBuiltIsSuspended() {
        var bench = Bench(recordsMax: 50)
        bench.deploy([table, Fixture.view("v", id: 2, of: table)])
        bench.open()
        for _ in 0..<4 { bench.append(50) }
        bench.holds = { if case .command(.run(let plan), _) = $0 { plan.dataflow != .main } else { false } }
        bench.deploy([Fixture.view("w", id: 4, of: table)])
        bench.holds = { _ in false }
        bench.held.removeAll { if case .command = $0 { true } else { false } }
        bench.handle(.done(DataflowID(1), overgrown(["w"])))
        #expect(bench.log.contains(.command(.close(DataflowID(1)), .main)))
        let error = bench.log.compactMap { if case .finish(1, let error) = $0 { error } else { nil } }.first
        #expect(error?.code == .tooLarge)
        #expect(bench.controlState.idle == ["w"])
        #expect(bench.notices.last?.activeSince["w"] == nil)
        // A restart does not try again.
        var next = Bench()
        next.controlState = bench.controlState
        next.end = 200
        next.open(EpochRecord(epoch: 9, frontier: frontier(200), controlVersion: 0, generation: 2, term: 5))
        #expect(next.notices.last?.activeSince.keys.sorted() == ["t", "v"])
    }

    private func slow(_ names: Set<String>) -> [StepReport] {
        var report = StepReport(worker: 0, sources: [], bytesRead: [:])
        report.slow = Set(names.map { RelationID($0) })
        return [report]
    }

    private func isMainStep(_ effect: EpochDriver.Effect) -> Bool {
        if case .command(.run(let plan), _) = effect { plan.dataflow == .main } else { false }
    }

    private func isAsideStep(_ effect: EpochDriver.Effect) -> Bool {
        if case .command(.run(let plan), _) = effect { plan.dataflow != .main } else { false }
    }

    /// The epoch is committed without the view and what reads it. Their rows stay as of the one before, until they have caught up.
    @Test func aViewThatHoldsUpTheOthersIsBuiltAgainBesideThem() throws {
        var bench = Bench()
        let view = Fixture.view("v", id: 2, of: table)
        bench.deploy([table, view, Fixture.view("reader", id: 4, of: view), Fixture.view("good", id: 6, of: table)])
        bench.open()
        bench.append(5)
        #expect(bench.driver.committed.epoch == 2)
        bench.holds = isMainStep
        bench.append(5)
        bench.holds = isAsideStep
        bench.held.removeAll(where: isMainStep)
        bench.handle(.done(.main, slow(["v"])))
        #expect(bench.log.contains(.heldUp(by: ["reader", "v"], pause: 0)))
        #expect(bench.plans.last { $0.dataflow == .main }?.viewTime == 3_000_000)
        #expect(bench.controlState.suspended.isEmpty)
        let notice = try #require(bench.notices.first { $0.epoch == 3 })
        #expect(notice.activeSince.keys.sorted() == ["good", "t"])
        #expect(notice.stale?.mapValues(\.epoch) == ["v": 2, "reader": 2])
        // Others go on while it catches up.
        let epoch = bench.driver.committed.epoch
        bench.append(5)
        #expect(bench.driver.committed.epoch == epoch + 1)
        bench.holds = { _ in false }
        bench.release(isAsideStep)
        #expect(bench.notices.last?.activeSince.keys.sorted() == ["good", "reader", "t", "v"])
        #expect(bench.notices.last?.stale == nil)
    }

    /// Each build reads all records. Without pauses, a view that never keeps up would be built for ever.
    @Test func aViewThatIsTooSlowAgainAndAgainPausesForLongerEachTime() {
        var bench = Bench()
        bench.deploy([table, Fixture.view("v", id: 2, of: table), Fixture.view("good", id: 4, of: table)])
        bench.open()
        func pauses(_ bench: Bench) -> [Int64] {
            bench.log.compactMap { if case .heldUp(_, let pause) = $0 { pause / 1_000_000 } else { nil } }
        }
        for _ in 0..<9 {
            bench.holds = isMainStep
            bench.append(5)
            bench.holds = { _ in false }
            bench.held.removeAll(where: isMainStep)
            bench.handle(.done(.main, slow(["v"])))
            let pause = (pauses(bench).last ?? 0) * 1_000_000
            if pause > 0 {
                // The others go on, and the last rows stay.
                bench.append(5)
                bench.now += pause - 100
                bench.append(5)
                #expect(bench.notices.last?.activeSince.keys.sorted() == ["good", "t"])
                #expect(bench.notices.last?.stale?["v"] != nil)
                bench.now += 100
                bench.append(0)
            }
            #expect(bench.notices.last?.activeSince.keys.sorted() == ["good", "t", "v"])
        }
        #expect(pauses(bench) == [0, 10, 20, 40, 80, 160, 320, 600, 600])
        // It has kept up for long.
        bench.now += 600_000_000
        bench.holds = isMainStep
        bench.append(5)
        bench.handle(.done(.main, slow(["v"])))
        #expect(pauses(bench).last == 0)
    }

    @Test func aViewIsDroppedOrMadeAnewWhileItPauses() {
        var bench = Bench()
        let view = Fixture.view("v", id: 2, of: table)
        bench.deploy([table, view, Fixture.view("good", id: 4, of: table)])
        bench.open()
        for _ in 0..<2 {
            bench.holds = isMainStep
            bench.append(5)
            bench.holds = { _ in false }
            bench.held.removeAll(where: isMainStep)
            bench.handle(.done(.main, slow(["v"])))
        }
        #expect(bench.notices.last?.activeSince["v"] == nil)
        let version = bench.controlState.nextOffset
        bench.change(.change(.init(after: bench.controlState.catalogVersion, dropping: ["v"])))
        #expect(bench.isFinished(version))
        bench.deploy([Fixture.view("v", id: 8, of: table)])
        #expect(bench.notices.last?.activeSince.keys.sorted() == ["good", "t", "v"])
        let count = bench.log.count
        bench.now += 60_000_000
        bench.append(0)
        #expect(!bench.log[count...].contains { if case .command = $0 { true } else { false } })
    }

    @Test func aViewMayWorkForLongerOnMoreRecords() {
        var bench = Bench(recordsMax: 1_000_000)
        bench.deploy([table, Fixture.view("v", id: 2, of: table)])
        bench.open()
        for (count, time) in [(999, 3_000_000), (1_000, 1_000_000), (30_000, 3_000_000), (65_000, 6_500_000)] {
            bench.append(Int64(count))
            #expect(bench.plans.last?.viewTime == Int64(time))
        }
    }

    /// Whoever waits for the new view goes on waiting.
    @Test func whatIsBuiltOnAViewThatIsBuiltAgainBeginsAnew() {
        var bench = Bench()
        let view = Fixture.view("v", id: 2, of: table)
        bench.deploy([table, view, Fixture.view("good", id: 4, of: table)])
        bench.open()
        bench.append(5)
        bench.holds = isAsideStep
        let version = bench.controlState.nextOffset
        bench.deploy([Fixture.join("j", id: 10, table, view)])
        #expect(bench.held.contains(where: isAsideStep))
        bench.holds = { if case .command(.run, _) = $0 { true } else { false } }
        bench.append(5)
        bench.holds = isAsideStep
        bench.held.removeAll(where: isMainStep)
        bench.handle(.done(.main, slow(["v"])))
        #expect(!bench.isFinished(version))
        bench.holds = { _ in false }
        bench.release(isAsideStep)
        #expect(bench.isFinished(version))
        #expect(bench.notices.last?.activeSince.keys.sorted() == ["good", "j", "t", "v"])
        let failures = bench.log.compactMap { if case .finish(_, let error?) = $0 { error } else { nil } }
        #expect(failures.isEmpty)
    }

    /// Nothing else asks for the epoch with which it leaves: the log is quiet.
    @Test func aViewThatIsSlowAtTheEndOfAReplayIsBuiltAgain() {
        var bench = Bench()
        bench.deploy([table, Fixture.view("v", id: 2, of: table), Fixture.view("good", id: 4, of: table)])
        bench.end = 50
        bench.holds = isMainStep
        bench.open(EpochRecord(epoch: 9, frontier: frontier(50), controlVersion: 0, generation: 2, term: 5))
        bench.holds = { _ in false }
        bench.held.removeAll(where: isMainStep)
        bench.handle(.done(.main, slow(["v"])))
        #expect(bench.driver.isCaughtUp)
        #expect(bench.notices.last?.activeSince.keys.sorted() == ["good", "t", "v"])
    }

    /// Both are slow because of what they share, and the one that is dropped was to bring it.
    @Test func aViewBringsWhatItWasToShareWithADroppedOne() {
        var bench = Bench()
        let counts = Fixture.count("counts", id: 2, of: table)
        bench.deploy([
            table, counts, Fixture.sharer("other", id: 5, of: counts), Fixture.view("good", id: 6, of: table),
        ])
        bench.open()
        bench.append(5)
        bench.holds = isMainStep
        bench.append(5)
        bench.holds = isAsideStep
        bench.held.removeAll(where: isMainStep)
        bench.handle(.done(.main, slow(["counts", "other"])))
        // It is dropped at once, although its build may never end.
        let version = bench.controlState.nextOffset
        bench.change(.change(.init(after: bench.controlState.catalogVersion, dropping: ["counts"])))
        #expect(bench.isFinished(version))
        bench.holds = { _ in false }
        bench.release(isAsideStep)
        #expect(bench.notices.last?.activeSince.keys.sorted() == ["good", "other", "t"])
    }

    /// The workers have given up the shared operators with the slow view: they did not know of the other one.
    @Test func aViewThatIsBuiltBeginsAnewWithWhatItWasToShareWithASlowOne() throws {
        var bench = Bench()
        let counts = Fixture.count("counts", id: 2, of: table)
        bench.deploy([table, counts, Fixture.view("good", id: 5, of: table)])
        bench.open()
        bench.append(5)
        bench.holds = isAsideStep
        let version = bench.controlState.nextOffset
        bench.deploy([Fixture.sharer("other", id: 7, of: counts)])
        #expect(bench.held.contains(where: isAsideStep))
        bench.holds = { if case .command(.run, _) = $0 { true } else { false } }
        bench.append(5)
        bench.holds = isAsideStep
        bench.held.removeAll(where: isMainStep)
        bench.handle(.done(.main, slow(["counts"])))
        let aside = try #require(bench.plans.last { $0.setAside != nil }?.setAside?.first)
        #expect(aside.nodes == Set([2, 3, 4].map { OperatorID($0) }))
        #expect(!bench.isFinished(version))
        bench.holds = { _ in false }
        bench.release(isAsideStep)
        #expect(bench.isFinished(version))
        #expect(bench.notices.last?.activeSince.keys.sorted() == ["counts", "good", "other", "t"])
    }

    @Test func aDropIsTakenWithinAReplay() {
        var bench = Bench(recordsMax: 40)
        bench.deploy([table, Fixture.view("v", id: 2, of: table), Fixture.view("w", id: 4, of: table)])
        bench.end = 100
        bench.holds = { if case .command(.run, _) = $0 { true } else { false } }
        bench.open(EpochRecord(epoch: 9, frontier: frontier(100), controlVersion: 0, generation: 2, term: 5))
        bench.change(.change(.init(after: 0, dropping: ["w"])))
        #expect(!bench.isFinished(1))
        bench.release { _ in true }
        #expect(bench.isFinished(1))
        #expect(!bench.driver.isCaughtUp)
        bench.holds = { _ in false }
        bench.release { _ in true }
        #expect(bench.notices.last?.activeSince.keys.sorted() == ["t", "v"])
    }

    /// What was being built when the node stopped is built aside again: a slow view holds up no start.
    @Test func whatWasBeingBuiltIsBuiltAsideAfterARestart() {
        var bench = Bench()
        bench.deploy([table, Fixture.view("v", id: 2, of: table), Fixture.view("slow", id: 4, of: table)])
        bench.end = 50
        bench.holds = { if case .command(.run(let plan), _) = $0 { plan.dataflow != .main } else { false } }
        var last = EpochRecord(epoch: 9, frontier: frontier(50), controlVersion: 0, generation: 2, term: 5)
        last.building = ["slow"]
        bench.open(last)
        #expect(bench.driver.isCaughtUp)
        #expect(bench.notices.last?.activeSince.keys.sorted() == ["t", "v"])
        bench.holds = { _ in false }
        bench.release { if case .command = $0 { true } else { false } }
        #expect(bench.notices.last?.activeSince.keys.sorted() == ["slow", "t", "v"])
    }

    @Test func theTimeFollowsAClockBackThatWasAhead() {
        let minute: Int64 = 60_000_000
        func time(_ ahead: [Int64]) -> Int64 {
            Ticks.time(
                ahead.enumerated().map { Ticks.Tick(appended: 100 * minute, reading: (100 - $1) * minute + Int64($0)) })
        }
        // Nine that agree are not enough, and nodes' clocks may differ a little.
        #expect(time([0] + Array(repeating: 50, count: 9)) == 100 * minute)
        #expect(time(Array(repeating: 50, count: 10)) == 50 * minute + 9)
        #expect(time(Array(repeating: 1, count: 10)) == 100 * minute)
    }

    @Test func aViewThatIsDroppedWhileItIsBuiltIsGivenUp() {
        var bench = Bench(recordsMax: 50)
        bench.deploy([table, Fixture.view("v", id: 2, of: table)])
        bench.open()
        for _ in 0..<4 { bench.append(50) }
        bench.holds = { if case .command(.run(let plan), _) = $0 { plan.dataflow != .main } else { false } }
        bench.deploy([Fixture.view("w", id: 4, of: table)])
        bench.change(.change(.init(after: 1, dropping: ["w"])))
        #expect(bench.isFinished(2))
        bench.holds = { _ in false }
        bench.release { if case .command = $0 { true } else { false } }
        #expect(bench.log.contains(.command(.close(DataflowID(1)), .main)))
        #expect(bench.notices.last?.activeSince["w"] == nil)
    }

    // MARK: Snapshots

    /// One follows the other, each adds to those before it, and after a failure the next one is whole.
    @Test func aSnapshotComesWithAnEpochOnceTheOneBeforeIsWritten() {
        var bench = Bench(snapshotInterval: 1)
        bench.deploy([table, Fixture.view("v", id: 2, of: table)])
        bench.open()
        var orders: [Bool?] = []
        func next(_ bytes: Int??) {
            bench.append(5)
            orders.append(bench.plans.last?.snapshot?.isWhole)
            if let bytes { bench.handle(.saved(bytes: bytes)) }
        }
        // The first epoch, which makes the view active, has the first one.
        #expect(bench.plans.last?.snapshot?.isWhole == true)
        next(nil)
        bench.handle(.saved(bytes: 100))
        next(60)
        next(60)
        // Now the parts are larger than the whole.
        next(100)
        next(.some(nil))
        next(100)
        #expect(orders == [nil, false, false, true, false, true])
        #expect(bench.saves.map(\.manifest.files.count) == [1, 2, 3, 1, 2, 1])
        #expect(bench.saves.map(\.manifest.epoch) == [1, 3, 4, 5, 6, 7])
        #expect(bench.saves.last?.manifest.frontier == frontier(30).token)
    }

    @Test func stateThatOnlyGrowsIsNotWrittenAgain() {
        var bench = Bench(snapshotInterval: 1)
        bench.deploy([table, Fixture.view("v", id: 2, of: table)])
        bench.open()
        for grown in [100, 100, 100, 0, 0, 0, 0] {
            bench.handle(.saved(bytes: 100, grown: grown))
            bench.append(5)
        }
        #expect(bench.saves.map(\.manifest.files.count) == [1, 2, 3, 4, 5, 6, 7, 1])
    }

    /// The bug: the epoch has its number already, so the request waits for a later one, which never comes.
    @Test func aRequestWhileAnEpochBeginsIsAnswered() {
        var bench = Bench(snapshotInterval: 1_000_000)
        bench.deploy([table, Fixture.view("v", id: 2, of: table)])
        bench.open()
        bench.handle(.saved(bytes: 10))
        bench.holds = { if case .fix = $0 { true } else { false } }
        bench.append(5)
        let begun = bench.driver.progress.begunSnapshot
        bench.handle(.wanted)
        bench.holds = { _ in false }
        bench.release { if case .fix = $0 { true } else { false } }
        bench.handle(.saved(bytes: 10))
        #expect(bench.saves.dropFirst().contains { $0.manifest.epoch > begun })
    }

    @Test func anOperatorsSnapshotNeedsNoInput() {
        var bench = Bench(snapshotInterval: 1_000_000)
        bench.deploy([table, Fixture.view("v", id: 2, of: table)])
        bench.open()
        let epoch = bench.driver.committed.epoch
        // Another one is being written, and is not the one that is wanted.
        bench.handle(.wanted)
        #expect(bench.saves.count == 1 && bench.driver.committed.epoch == epoch + 1)
        bench.handle(.saved(bytes: 10))
        #expect(bench.saves.map(\.manifest.epoch) == [epoch, epoch + 2])
    }

    private func report(_ position: Int64) -> SourceReport {
        SourceReport(
            table: "t", partition: input, position: position, counters: SourceCounters(), highestEventTime: nil)
    }

    /// The rest is replayed under the number of the last epoch, and what was created since is built beside it.
    @Test func aGenerationGoesOnWhereASnapshotEnds() throws {
        var bench = Bench(recordsMax: 40)
        bench.deploy([table, Fixture.view("v", id: 2, of: table)])
        let version = bench.controlState.version
        bench.deploy([Fixture.view("later", id: 4, of: table)])
        bench.end = 200
        let manifest = SnapshotManifest(
            epoch: 5, frontier: frontier(100).token, clock: nil, controlVersion: version, files: [5])
        var content = SnapshotContent(reports: [report(100)])
        content.owners = Array(repeating: 0, count: 256)
        let start = try SnapshotStart(manifest, content, bench.controlState, owners: content.owners, clock: nil)
        #expect(start.relations == ["t", "v"])
        bench.holds = isAsideStep
        bench.open(
            EpochRecord(epoch: 9, frontier: frontier(190), controlVersion: 0, generation: 2, term: 5), snapshot: start)
        let setup = try #require(
            bench.log.compactMap { if case .command(.install(let setup, true), .main) = $0 { setup } else { nil } }
                .first)
        #expect(setup.sources.first?.tables.first?.start == [0: 100])
        #expect(setup.nodes.map(\.id) == [1, 2, 3].map { OperatorID($0) })
        #expect(bench.log.contains(.command(.restore(start.source), .main)))
        let plans = bench.plans.filter { $0.dataflow == .main }
        #expect(plans.map { $0.bounds[input]?.end } == [140, 180, 190, 200])
        #expect(plans.map(\.epoch) == [9, 9, 9, 10])
        let steps = bench.driver.recoverySteps(now: Instant(microseconds: .max))
        #expect(steps.map(\.step) == [.gather, .restore, .replay, .catchUp])
        #expect(steps.allSatisfy { $0.microseconds < 1 << 40 }, "the last step is over")
        #expect(bench.notices.last?.activeSince.keys.sorted() == ["t", "v"])
        bench.holds = { _ in false }
        bench.release(isAsideStep)
        #expect(bench.notices.last?.activeSince.keys.sorted() == ["later", "t", "v"])
    }

    /// Its rows are in the snapshot as far as it has not written them: the last batch is cut out of them.
    @Test func theLastBatchOfASinkIsCutOutOfASnapshot() throws {
        func point(_ epoch: Epoch, _ end: Int64) -> SinkPoint {
            SinkPoint(epoch: epoch, frontier: frontier(end).token, clock: nil)
        }
        var bench = Bench()
        bench.deploy([table, Fixture.sink("s", id: 2, of: table)])
        bench.end = 90
        let manifest = SnapshotManifest(
            epoch: 5, frontier: frontier(50).token, clock: nil, controlVersion: bench.controlState.version, files: [5])
        var content = SnapshotContent(reports: [report(50)])
        content.owners = Array(repeating: 0, count: 256)
        let sinks: [RelationID: SinkRecord] = ["s": SinkRecord(writer: 0, from: point(4, 40), to: point(7, 70))]
        let start = try SnapshotStart(
            manifest, content, bench.controlState, owners: content.owners, clock: nil, sinks: sinks)
        #expect(start.source.cuts == ["s": [4]])
        bench.open(
            EpochRecord(epoch: 9, frontier: frontier(90), controlVersion: 0, generation: 2, term: 5), sinks: sinks,
            snapshot: start)
        #expect(bench.plans.map(\.cuts) == [["s": 7], nil])
        #expect(bench.plans.map(\.epoch) == [7, 9])
        // A snapshot without the sink serves the others. The sink is built beside them.
        var without = manifest
        without.without = bench.controlState.catalog.ordered.filter { $0.name == "s" }.map(\.sequence)
        let other = try SnapshotStart(
            without, content, bench.controlState, owners: content.owners, clock: nil, sinks: sinks)
        #expect(other.relations == ["t"])
    }

    /// The bug: a table came between the snapshot and the move, and its statement waited for the next record.
    @Test func aChangeOfTheLastGenerationEndsWithoutInput() throws {
        var bench = Bench()
        bench.deploy([table])
        let manifest = SnapshotManifest(
            epoch: 1, frontier: frontier(0).token, clock: nil, controlVersion: bench.controlState.version, files: [1])
        bench.deploy([Fixture.table("later", id: 10)], topic: "later")
        var content = SnapshotContent(reports: [])
        content.owners = [Int32](repeating: 0, count: VNode.count)
        bench.open(
            EpochRecord(epoch: 1, frontier: frontier(0), controlVersion: 0, generation: 2, term: 5),
            snapshot: try SnapshotStart(manifest, content, bench.controlState, owners: content.owners, clock: nil))
        #expect(bench.isFinished(bench.controlState.version) && bench.driver.progress.pending.isEmpty)
    }
}
