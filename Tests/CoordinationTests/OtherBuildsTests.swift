import Actors
import Cluster
import Connectors
import Coordination
import Dataflow
import Log
import Simulation
import Testing

/// Builds of several releases on one log: none misreads, overwrites or trims what it does not know in full.
@Suite struct OtherBuildsTests {
    private static let control = TopicPartition("_dataprism.control", 0)
    private let table = Fixture.table("t", id: 1)

    private static func deploy(
        _ deployments: [Deployment], after version: Int64, author: Incarnation? = nil, wire: Int = 1
    ) -> ControlRecord {
        var deploy = ControlRecord.Change(
            after: version, deployments: deployments, start: Frontier(), partitions: ["t": 1, "u": 1], author: author)
        deploy.wire = wire
        return .change(deploy)
    }

    static func join(_ name: String, wire: Int) throws -> ControlRecord {
        let description = NodeDescription(
            cluster: Endpoint(host: "127.0.0.1", port: 1), workers: 1,
            wire: WireVersions(lowest: min(wire, WireVersions.current.lowest), highest: wire))
        return .cluster(
            .join(
                ClusterRecord.Join(
                    name: try #require(NodeName(name)), directory: name, nonce: name, after: nil,
                    description: description)))
    }

    private static func isRejected(_ verdict: ControlState.Verdict) -> Bool {
        if case .rejected = verdict { true } else { false }
    }

    /// A view that calls a function.
    private func caller(_ key: String) -> Deployment {
        var view = Fixture.view("v", id: 2, of: table)
        let filter = GraphNode(
            id: OperatorID(9), kind: .filter(.not(.call(key, [.column(0, type: .bigint)], type: .boolean))),
            inputs: [OperatorID(1)], types: table.relation.columns.map(\.type), owner: "v")
        view.graph.nodes.append(filter)
        return view
    }

    private func sink(_ connector: String) -> Deployment {
        var sink = Fixture.sink("s", id: 5, of: table)
        sink.graph.nodes[0].kind = .sink(OperatorKind.Sink(id: "s", connector: connector, options: [:]))
        return sink
    }

    // MARK: What a build does not know

    @Test func aFunctionOfALaterReleaseIsAGap() {
        #expect(caller("-(bigint)").graph.nodes.allSatisfy { $0.missingFunction == nil })
        #expect(Expression.attempt(.now).missingFunction == nil)
        let entry = ControlEntry.record(Self.deploy([table, caller("prophesy(bigint)")], after: -1))
        #expect(!ControlState(.shared).understands(entry))
        var state = ControlState(.shared)
        #expect(Self.isRejected(state.apply(entry, offset: 0, appendTime: 0)))
        #expect(state.gap?.contains("prophesy(bigint)") == true && !state.isComplete)
    }

    /// The relations of the record before are missing, whatever kind it was.
    @Test func aChangeThatFollowsAnUnknownOneIsAGap() {
        var state = ControlState(.shared)
        #expect(state.apply(.record(Self.deploy([table], after: -1)), offset: 0, appendTime: 0) == .accepted)
        #expect(Self.isRejected(state.apply(.unknown(kind: "rename", version: 1), offset: 1, appendTime: 0)))
        #expect(state.gap == nil)
        let late = Self.deploy([Fixture.table("u", id: 7)], after: -1)
        #expect(state.apply(.record(late), offset: 2, appendTime: 0) == .stale(expected: -1))
        #expect(state.gap == nil)
        let next = Self.deploy([Fixture.table("u", id: 7)], after: 1)
        #expect(Self.isRejected(state.apply(.record(next), offset: 3, appendTime: 0)))
        #expect(state.gap != nil)
    }

    /// It would otherwise go on from nothing, fold that, and trim the rest.
    @Test(arguments: ["carrier pigeon", "blackhole"]) func aFoldedStateIsTakenWholeOrNotAtAll(_ connector: String) {
        var writer = ControlState(.shared)
        #expect(
            writer.apply(.record(Self.deploy([table, sink("blackhole")], after: -1)), offset: 0, appendTime: 0)
                == .accepted)
        var folded = writer.folded
        folded.nodes = table.graph.nodes + sink(connector).graph.nodes
        var reader = ControlState(.shared)
        let verdict = reader.apply(.record(.state(folded)), offset: 7, appendTime: 0)
        let isKnown = connector == "blackhole"
        #expect((verdict == .accepted) == isKnown && reader.isComplete == isKnown && (reader.gap == nil) == isKnown)
        #expect(reader.catalog.relations.count == (isKnown ? 2 : 0))
    }

    @Test func aFoldedStateIsTakenWithAllItsTables() {
        var writer = ControlState(.shared)
        let second = Fixture.table("again", id: 3, topic: "t")
        #expect(writer.apply(.record(Self.deploy([table, second], after: -1)), offset: 0, appendTime: 0) == .accepted)
        var folded = writer.folded
        guard var relation = folded.catalog["again"], case .table(var schema) = relation.kind else {
            Issue.record("the table is in the catalog")
            return
        }
        schema.options["wings"] = "2"
        relation.kind = .table(schema)
        folded.catalog.apply(Deployment(relation: relation, graph: Graph()))
        var reader = ControlState(.shared)
        #expect(Self.isRejected(reader.apply(.record(.state(folded)), offset: 7, appendTime: 0)))
        #expect(reader.gap?.contains("wings") == true)
    }

    /// What is new decides nothing, but a compacted state of this build would lose it.
    @Test func aLongerRecordCountsAndIsNotFolded() throws {
        let bytes = try ControlCodec.encode(try Self.join("a", wire: 2))
        let text = String(decoding: bytes, as: UTF8.self).replacing(#""nonce":"#, with: #""colour":"red","nonce":"#)
        let entry = ControlCodec.decode(Array(text.utf8))
        var state = ControlState(.shared)
        #expect(state.apply(ControlCodec.decode(bytes), offset: 0, appendTime: 0) == .accepted)
        #expect(state.isComplete)
        state = ControlState(.shared)
        #expect(state.apply(entry, offset: 0, appendTime: 0) == .accepted)
        #expect(state.cluster.registrations.map(\.node.name.text) == ["a"] && !state.isComplete && state.gap == nil)
    }

    @Test func anEpochOfALaterReleaseIsNotPassedOver() throws {
        let epoch = EpochRecord(epoch: 3, frontier: Frontier(), controlVersion: 1, generation: 1, term: 2)
        let text = String(decoding: try ControlCodec.encode(epoch), as: UTF8.self)
        for later in [
            text.replacing(#""version":1"#, with: #""version":2"#),
            text.replacing(#""epoch":3"#, with: #""epoch":"c""#),
        ] {
            let error = #expect(throws: CoordinationError.self) { try ControlCodec.decodeEpoch(Array(later.utf8)) }
            #expect(error?.code == .log && error?.message.contains("run the release") == true)
        }
    }

    /// The node that asks runs the fragment itself then.
    @Test func aQuerysFragmentIsTakenWholeOrNotAtAll() throws {
        func request(_ key: String) throws -> FragmentRequest {
            let call = Expression.call(key, [.column(0, type: .bigint)], type: .bigint)
            let nodes = [
                GraphNode(id: OperatorID(1), kind: .scan(relation: "v"), inputs: [], types: [.bigint], owner: ""),
                GraphNode(
                    id: OperatorID(2), kind: .project([call]), inputs: [OperatorID(1)], types: [.bigint], owner: ""),
            ]
            let plan = QueryPlan(
                graph: Graph(nodes: nodes), output: OperatorID(2), columns: [ColumnSchema(name: "n", type: .bigint)],
                limit: 5)
            let fragment = try #require(plan.split { _ in true }.fragments["v"])
            return FragmentRequest(generation: 1, shards: .views, name: "v", epoch: 2, fragment: fragment)
        }
        let bytes = try request("-(bigint)").encoded()
        #expect(FragmentRequest(bytes) == (try request("-(bigint)")))
        #expect(FragmentRequest(try request("prophesy(bigint)").encoded()) == nil)
        let longer = GoldenSample.extended(try CBORValue.decode(bytes)).written
        #expect(FragmentRequest(longer) == nil)
        let error = #expect(throws: CoordinationError.self) { try RowsRequest(longer) }
        #expect(error?.code == .refused)
    }

    // MARK: Members that cannot read a statement

    /// A change and a member that passes over it exclude each other, whichever comes first.
    @Test func aChangeAndAnOlderMemberExcludeEachOther() throws {
        var state = ControlState(.shared)
        var offset: Int64 = -1
        func fold(_ record: ControlRecord, _ state: inout ControlState) -> ControlState.Verdict {
            offset += 1
            return state.apply(.record(record), offset: offset, appendTime: 0)
        }
        #expect(fold(try Self.join("new", wire: 2), &state) == .accepted)
        #expect(fold(try Self.join("old", wire: 1), &state) == .accepted)
        let author = Incarnation(0)
        let change = Self.deploy([table], after: -1, author: author, wire: 2)
        guard case .rejected(let reason) = fold(change, &state) else {
            Issue.record("an older member passes over the table")
            return
        }
        #expect(reason.contains("old#1") && state.isComplete)
        #expect(fold(.cluster(.leave(.init(author: Incarnation(1), reason: "r"))), &state) == .accepted)
        #expect(fold(change, &state) == .accepted)
        #expect(Self.isRejected(fold(try Self.join("older", wire: 1), &state)))
        // Whoever begins from the compacted state refuses it, too; the first release cannot begin from it.
        let bytes = try ControlCodec.encode(.state(state.folded))
        #expect(String(decoding: bytes, as: UTF8.self).hasSuffix(#""kind":"state","version":2}"#))
        var reader = ControlState(.shared)
        offset += 1
        #expect(state.apply(ControlCodec.decode(bytes), offset: offset, appendTime: 0) == .accepted)
        #expect(reader.apply(ControlCodec.decode(bytes), offset: offset, appendTime: 0) == .accepted)
        #expect(reader.hash == state.hash)
        #expect(Self.isRejected(fold(try Self.join("older", wire: 1), &reader)))
        #expect(fold(try Self.join("newer", wire: 2), &reader) == .accepted)
    }

    /// The older member itself knows that the change does not count, and misses nothing.
    @Test func aChangeThatCountsForNobodyIsNoGap() throws {
        var state = ControlState(.shared)
        #expect(state.apply(.record(try Self.join("old", wire: 2)), offset: 0, appendTime: 0) == .accepted)
        #expect(Self.isRejected(state.apply(.unknown(kind: "deploy", version: 3), offset: 1, appendTime: 0)))
        #expect(state.gap == nil && !state.isComplete)
        #expect(
            state.apply(.record(.cluster(.leave(.init(author: Incarnation(0), reason: "r")))), offset: 2, appendTime: 0)
                == .accepted)
        #expect(Self.isRejected(state.apply(.unknown(kind: "deploy", version: 3), offset: 3, appendTime: 0)))
        #expect(state.gap != nil)
    }

    // MARK: Nodes

    private static func append(_ value: [UInt8], to log: any EventLog) async throws {
        try await log.createTopic(control.topic, TopicConfiguration(partitions: 1))
        var records = RecordSet()
        records.append(value: value)
        _ = try await log.openWriter("another build").append(
            [PartitionAppend(partition: control, records: records)], idempotency: nil)
    }

    private static let later = Array(#"{"kind":"deploy","version":1,"body":{"wings":2}}"#.utf8)

    @Test func aNodeStopsWhereItCannotReadTheCatalog() async throws {
        let log = MemoryLog()
        let node = try await ClusterNode.made(log)
        let runtime = node.runtime
        _ = try await runtime.clusterID()
        await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await runtime.run() }
            #expect(await runtime.waitUntilReady(atMost: .ample))
            await #expect(throws: Never.self) { try await Self.append(Self.later, to: log) }
            let error = await #expect(throws: CoordinationError.self) { try await group.next() }
            #expect(error?.code == .log && error?.message.contains("run the release that wrote them") == true)
        }
        // Nor does it start again.
        let error = await #expect(throws: CoordinationError.self) { try await Pipeline.with(log) { _ in } }
        #expect(error?.code == .log && error?.message.contains("cannot read") == true)
    }

    @Test func aMemberOfTheSameBuildNeedNotAnswer() async throws {
        let log = MemoryLog()
        try await ClusterNode.with(log) { node in
            let runtime = node.runtime
            let equivalent = try Self.join("twin", wire: WireVersions.current.highest)
            try await Self.append(try ControlCodec.encode(equivalent), to: log)
            await until { await runtime.clusterStatus().members.count >= 2 }
            try await Pipeline.deploy([Fixture.table("t", id: 1)], to: runtime)
        }
    }

    @Test func aStatementIsRefusedWhileAMemberCannotReadIt() async throws {
        let log = MemoryLog()
        try await ClusterNode.with(log) { node in
            let runtime = node.runtime
            try await Self.append(try ControlCodec.encode(try Self.join("old", wire: 1)), to: log)
            await until { await runtime.clusterStatus().members.count >= 2 }
            let error = await #expect(throws: CoordinationError.self) {
                try await Pipeline.deploy([Fixture.table("t", id: 1)], to: runtime)
            }
            #expect(error?.code == .refused && error?.message.contains("old#") == true)
            #expect(error?.message.contains("upgrade that node first") == true)
        }
    }
}
