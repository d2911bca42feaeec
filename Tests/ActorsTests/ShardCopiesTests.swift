import Actors
import Dataflow
import Testing

@Suite("The inbox of another node's copies")
struct ShardCopiesTests {
    /// The first batch of an outbox, which has only a reset with the number 1.
    private let reset = CopyOutbox().take()

    private func empty(after last: Int64) -> CopyBatch { CopyBatch(previous: last, last: last + 1, bytes: []) }

    @Test("after a gap it takes nothing but a reset")
    func gap() async {
        let copies = ShardCopies(of: 0..<1)
        #expect(await !copies.accept(empty(after: 0)))
        #expect(await copies.accept(reset))
        #expect(await copies.accept(empty(after: 1)))
        #expect(await copies.accept(empty(after: 1)), "a repeated call changes nothing")
        #expect(await !copies.accept(empty(after: 3)))
        #expect(await !copies.accept(empty(after: 2)))
        #expect(await copies.accept(reset))
    }

    @Test("a damaged entry that has waited drops the copy when a read comes")
    func damage() async {
        let cut = reset.bytes.indices.dropFirst().map { Array(reset.bytes[..<$0]) }
        let unknownAction = [255] + reset.bytes.dropFirst()
        let hugeCount = reset.bytes.dropLast(4) + [255, 255, 255, 255]
        for bytes in cut + [unknownAction, Array(hugeCount)] {
            let copies = ShardCopies(of: 0..<1)
            #expect(await copies.accept(reset))
            #expect(await copies.accept(CopyBatch(previous: 1, last: 2, bytes: bytes)))
            #expect(await copies.shards(having: "v", upTo: 2) == nil)
            #expect(await !copies.accept(empty(after: 2)))
        }
    }
}
