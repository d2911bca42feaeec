import Coordination
import Dataflow
import Foundation
import Testing

/// The control log has one stored form for all kinds of jobs.
struct JobRecordTests {
    private static let view = Release.Version(
        Fixture.view("v", id: 2, of: Fixture.table("t", id: 1)).relation, kind: "MATERIALIZED VIEW", statement: "")
    private static let head = JobRecord.Head(number: 7, source: "words", begun: Release.Act(user: "ada", time: 5))

    private static var all: [JobRecord] {
        var discarded = Release(number: 7, source: "words", staged: head.begun)
        discarded.state = .discarded
        discarded.members = [Release.Member(.rebuilt, old: view, new: view)]
        var finished = head
        finished.finish(at: 9)
        finished.note = "a note"
        let replays = [ReplayRecord.State.replaying, .replayed, .discarded].map { state in
            var replay = ReplayRecord(head, views: [view])
            replay.state = state
            return JobRecord.replay(replay)
        }
        let states: [FeatureRecord.State] = [
            .running(progress: "{}", isCancelled: true), .done,
            .failed(Release.Failure(state: "23505", code: nil, hint: "a hint")),
        ]
        return replays + states.map { .feature(FeatureRecord(finished, kind: "key", state: $0)) } + [
            .release(discarded), .erasure(ErasureRecord(finished, work: nil)),
            .erasure(ErasureRecord(head, work: ErasureRecord.Work(topic: "t", acceptsLoss: true))),
        ]
    }

    @Test(arguments: all) func aRecordIsReadAsItWasWritten(_ record: JobRecord) throws {
        #expect(try JSONDecoder().decode(JobRecord.self, from: JSONEncoder().encode(record)) == record)
    }

    @Test func anUnknownStateIsRefused() throws {
        let stored = try JSONEncoder().encode(JobRecord.erasure(ErasureRecord(Self.head, work: nil)))
        let changed = String(decoding: stored, as: UTF8.self).replacing("erased", with: "other")
        #expect(throws: DecodingError.self) { try JSONDecoder().decode(JobRecord.self, from: Data(changed.utf8)) }
    }
}
