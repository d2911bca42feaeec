import Actors
import Testing

/// The worker's thread and the signal: what would hang or be lost if a wake-up went missing.
@Suite struct ExecutorTests {
    private actor Counter {
        nonisolated let executor: WorkerExecutor
        nonisolated var unownedExecutor: UnownedSerialExecutor { executor.asUnownedSerialExecutor() }
        private(set) var count = 0
        private var steps = 0

        init(_ executor: WorkerExecutor) { self.executor = executor }

        func add() { count += 1 }

        func addIsolated() { assumeIsolated { $0.count += 1 } }

        /// A thousand steps of work.
        func step() -> Bool {
            steps += 1
            if steps <= 1_000 { count += 1 }
            return steps < 1_000
        }
    }

    @Test func jobsOfManyTasksRunOneAtATime() async {
        let executor = WorkerExecutor(index: 0, name: "test")
        let counter = Counter(executor)
        await withTaskGroup(of: Void.self) { group in
            for _ in 0..<8 {
                group.addTask { for _ in 0..<500 { await counter.add() } }
            }
        }
        #expect(await counter.count == 4_000)
        executor.stop()
    }

    @Test func stepsAndJobsTakeTurnsWithoutAHop() async {
        let executor = WorkerExecutor(index: 0, name: "test")
        let counter = Counter(executor)
        executor.attach { [weak counter] in counter?.assumeIsolated { $0.step() } ?? false }
        await until { await counter.count >= 1_000 }
        #expect(await counter.count == 1_000)
        #expect(executor.busyNanoseconds > 0)
        executor.stop()
    }

    @Test func actorsOnAStoppedExecutorStillAnswer() async {
        let executor = WorkerExecutor(index: 0, name: "test")
        let counter = Counter(executor)
        await counter.add()
        executor.stop()
        for _ in 0..<100 { await counter.add() }
        #expect(await counter.count == 101)
    }

    /// A query may still read a view's rows when its generation is over.
    @Test func jobsOfAStoppedExecutorRunOneAtATimeOnItsThread() async {
        let executor = WorkerExecutor(index: 0, name: "test")
        let counter = Counter(executor)
        executor.stop()
        await withTaskGroup(of: Void.self) { group in
            for _ in 0..<8 {
                group.addTask { for _ in 0..<200 { await counter.addIsolated() } }
            }
        }
        #expect(await counter.count == 1_600)
    }

    @Test func notificationsBeforeAWaitAreNotLost() async {
        let signal = AsyncSignal()
        signal.notify()
        signal.notify()
        await signal.wait()
        await withTaskGroup(of: Void.self) { group in
            group.addTask { await signal.wait() }
            signal.notify()
        }
        // Only the time-out ends this one.
        await signal.wait(atMost: .milliseconds(5))
    }

    /// Long waits share a timer, which fires before their time.
    @Test func longWaitsLastTheirTime() async {
        await withTaskGroup(of: Void.self) { group in
            for limit in [Duration.milliseconds(2050), .milliseconds(2300)] {
                group.addTask {
                    let began = ContinuousClock.now
                    await AsyncSignal().wait(atMost: limit)
                    #expect(.now - began >= limit)
                }
            }
        }
    }

    @Test func aCancelledWaitEnds() async {
        let signal = AsyncSignal()
        await withTaskGroup(of: Void.self) { group in
            group.addTask { await signal.wait() }
            group.cancelAll()
        }
    }
}
