import Actors
import Dataflow
import Testing

/// Which views must make room. Finds a view that is given up although old rows could go, and one that is counted twice.
@Suite("Memory of views")
struct ViewMemoryTests {
    private let first = ViewMemory.Slot(worker: 0, dataflow: .main)
    private let second = ViewMemory.Slot(worker: 1, dataflow: .main)

    @Test("the largest view goes, on all workers")
    func largest() {
        let memory = ViewMemory(limit: 100)
        #expect(memory.note(["a": 30, "b": 20], at: first) == .init())
        #expect(memory.note(["a": 30, "b": 25], at: second) == .init(overgrown: ["a": 60]))
        #expect(memory.note(["a": 30, "b": 20], at: first) == .init(overgrown: ["a": 60]))
        // The others have room now.
        #expect(memory.note(["b": 70], at: second) == .init())
        memory.admit(["a"])
        memory.forget(second)
        #expect(memory.note(["a": 79, "b": 20], at: first) == .init())
    }

    @Test("a view that is being built goes before a larger one, however small it is")
    func building() {
        let memory = ViewMemory(limit: 100)
        #expect(memory.note(["old": 98], at: first) == .init())
        let aside = ViewMemory.Slot(worker: 0, dataflow: DataflowID(1))
        #expect(memory.note(["new": 3], at: aside) == .init(overgrown: ["new": 3]))
        #expect(memory.note(["old": 99], at: first) == .init())
    }

    @Test(
        "a newcomer goes first, unless an older view has taken more of the room since",
        arguments: [
            (["old": 58, "new": 44, "tiny": 1], "new"), (["old": 90, "new": 12, "tiny": 1], "old"),
            (["old": 55, "new": 10, "tiny": 40], "tiny"),
        ] as [([RelationID: Int], RelationID)])
    func newcomer(used: [RelationID: Int], expected: RelationID) {
        let memory = ViewMemory(limit: 100)
        memory.admit(["old"])
        #expect(memory.note(["old": 55], at: first) == .init())
        memory.admit(["new"])
        #expect(memory.note(["old": 55, "new": 10], at: first) == .init())
        memory.admit(["tiny"])
        #expect(Array(memory.note(used, at: first).overgrown.keys) == [expected])
    }

    @Test("a view's own limit holds for all workers together, and for no other view")
    func ownLimit() {
        let memory = ViewMemory(limit: 100)
        #expect(memory.note(["a": 6, "b": 40], limits: ["a": 10], at: first) == .init())
        #expect(memory.note(["a": 5, "b": 40], limits: ["a": 10], at: second) == .init(overgrown: ["a": 11]))
    }

    @Test("a limit that was removed does not hold because an idle lane still knows it")
    func formerLimit() {
        let memory = ViewMemory(limit: 100)
        let aside = ViewMemory.Slot(worker: 0, dataflow: DataflowID(1))
        #expect(memory.note(["a": 20], at: aside) == .init())
        #expect(memory.note(["b": 1], limits: ["a": 10], at: first) == .init())
        #expect(memory.note(["a": 20], at: aside) == .init())
    }

    @Test("the last rows of views that were set aside go before any view does")
    func lastRows() {
        let memory = ViewMemory(limit: 100)
        #expect(memory.note(["a": 40], lastRows: ["x": 20, "y": 10], at: first) == .init())
        #expect(memory.note(["a": 35], lastRows: ["x": 5], at: second) == .init(lastRows: ["x"]))
        #expect(memory.note(["a": 40], lastRows: ["x": 20, "y": 10], at: first) == .init(lastRows: ["x"]))
        #expect(memory.note(["a": 40], lastRows: ["y": 10], at: first) == .init())
        #expect(memory.note(["a": 70], at: second) == .init(overgrown: ["a": 110]))
        #expect(memory.note(["a": 40], lastRows: ["y": 10], at: first) == .init(overgrown: ["a": 110], lastRows: ["y"]))
    }
}
