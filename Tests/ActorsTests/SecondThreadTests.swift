import Actors
import Dataflow
import Testing

@Suite struct SecondThreadTests {
    /// The bug: damage in the rows of a view is not reported, and the node goes on with half of them.
    @Test(arguments: ["other", "own"]) func aFailureOfEitherThreadIsThrown(_ failing: String) {
        func work(_ name: String) throws { if name == failing { throw SnapshotError(name) } }
        #expect(throws: SnapshotError(failing)) {
            try SecondThread.run({ try work("other") }, beside: { try work("own") })
        }
    }

    /// Some jobs run on other threads, and the last ones on the caller's.
    @Test func jobsRunInOrder() {
        let thread = SecondThread()
        var done: [Int] = []
        for number in 0..<1005 { thread.add(bytes: 100_000) { done.append(number) } }
        thread.finish()
        #expect(done == Array(0..<1005))
    }
}
