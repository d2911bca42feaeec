import Actors
import Testing

@Suite struct SecondThreadTests {
    /// The bug: damage in the rows of a view is not reported, and the node goes on with half of them.
    @Test(arguments: ["other", "own"]) func aFailureOfEitherThreadIsThrown(_ failing: String) {
        func work(_ name: String) throws { if name == failing { throw SnapshotError(name) } }
        #expect(throws: SnapshotError(failing)) {
            try SecondThread.run({ try work("other") }, beside: { try work("own") })
        }
    }
}
