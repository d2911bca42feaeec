import Actors
import Testing

@Suite struct StepCollectorTests {
    /// The bug: the call that begins a step on another node is lost, and the driver waits for its own workers for ever.
    @Test(arguments: [false, true]) func aCancelledStepFailsWithoutItsWorkers(isBegun: Bool) async {
        let step = Task {
            func cancel() { withUnsafeCurrentTask { $0?.cancel() } }
            if !isBegun { cancel() }
            _ = try await StepCollector(workerCount: 2).collect(.main, begin: cancel)
        }
        await #expect(throws: StepFailure.self) { try await step.value }
    }
}
