import Actors
import Cluster
import Connectors
import Coordination
import Dataflow
import Log
import Testing

/// Roles and rights in the control log's fold. Tests/Processes/access/test_access.py has what they allow.
struct AccessTests {
    private var state = ControlState(.shared)
    private let ada: [AccessOperation] = [.createRole("ada"), .logIn("ada", isAllowed: true)]

    private mutating func counts(_ record: ControlRecord, at time: Int64 = 0) throws -> Bool {
        let entry = ControlCodec.decode(try ControlCodec.encode(record))
        #expect(entry == .record(record))
        return state.apply(entry, offset: state.nextOffset, appendTime: time) == .accepted
    }

    private mutating func change(_ operations: [AccessOperation], by author: Int64? = nil, at time: Int64 = 0) throws
        -> Bool
    {
        try counts(.access(.init(operations: operations, author: author.map { Incarnation($0) })), at: time)
    }

    @Test mutating func aChangeCountsWholeOrNotAtAll() throws {
        #expect(try !change(ada + [.member("ada", of: "nobody", isMember: true)]))
        #expect(state.access == Access())
        #expect(try change(ada + [.createRole("team"), .member("ada", of: "team", isMember: true)]))
        #expect(try !change([.member("team", of: "ada", isMember: true)]))
    }

    @Test mutating func noUserIsCreatedBesideABuildThatLetsEverybodyIn() throws {
        #expect(try counts(OtherBuildsTests.join("new", wire: WireVersions.access)))
        var mixed = self
        #expect(try mixed.counts(OtherBuildsTests.join("old", wire: 6)))
        #expect(try !mixed.change(ada, by: 0))
        #expect(try change(ada, by: 0))
        #expect(try !counts(OtherBuildsTests.join("old", wire: 6)))
    }

    @Test mutating func finerRightsAndEarlierBuildsExcludeEachOther() throws {
        let option: [AccessOperation] = [.grant([Grant(.files), Grant(.files).option], to: "ada", isGranted: true)]
        #expect(try counts(OtherBuildsTests.join("new", wire: WireVersions.finerRights)))
        #expect(try change(ada, by: 0))
        var mixed = self
        #expect(try mixed.counts(OtherBuildsTests.join("old", wire: 9)))
        #expect(try !mixed.change(option, by: 0))
        #expect(try mixed.change([.grant([Grant(.files)], to: "ada", isGranted: true)], by: 0))
        #expect(try change(option, by: 0))
        #expect(try !counts(OtherBuildsTests.join("old", wire: 9)))
    }

    @Test mutating func rightsSurviveAFoldedStateAndGoWithTheirRelation() throws {
        let table = Fixture.table("t", id: 1)
        #expect(try counts(.change(.init(after: -1, deployments: [table], start: Frontier(), partitions: ["t": 1]))))
        let token = Token("secret", name: "", user: "ada", scope: ["reader"], created: 0, expires: 9)
        #expect(try change(ada + [.grant([Grant(.select, on: "t")], to: "ada", isGranted: true), .createToken(token)]))
        var later = AccessTests()
        let entry = ControlCodec.decode(try ControlCodec.encode(.state(state.folded)))
        #expect(later.state.apply(entry, offset: 9, appendTime: 0) == .accepted)
        let policy = Policy(later.state)
        let identity = try #require(policy.identity(ofToken: "secret", now: 8))
        #expect(policy.rights(of: identity, now: 8)?.allows(.read("t")) == true)
        #expect(policy.rights(of: identity, now: 9) == nil)
        #expect(try counts(.change(.init(after: 0, dropping: ["t"]))))
        #expect(state.access[role: "ada"]?.grants == [])
    }

    @Test mutating func tokensThatHaveExpiredMakeRoom() throws {
        func token(_ number: Int64) -> AccessOperation {
            .createToken(Token("\(number)", name: "", user: "ada", scope: nil, created: 0, expires: number))
        }
        #expect(try change(ada + (1...200).map(token)))
        #expect(try !change([token(999)]))
        #expect(try change([token(999)], at: 1))
    }

    @Test func theStoredFormIsFixed() {
        let text = """
            {"body":{"operations":[{"createRole":{"_0":"ada"}},{"limit":{"_0":"ada","_1":"queries","_2":4}},\
            {"grant":{"_0":[{"right":"create"}],"isGranted":true,"to":"ada"}}]},"kind":"access","version":7}
            """
        let operations: [AccessOperation] = [
            .createRole("ada"), .limit("ada", .queries, 4), .grant([Grant(.create)], to: "ada", isGranted: true),
        ]
        #expect(ControlCodec.decode(Array(text.utf8)) == .record(.access(.init(operations: operations))))
    }
}
