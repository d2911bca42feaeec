import Actors
import Cluster
import Connectors
import Coordination
import Dataflow
import Log
import Testing

/// A catalog of many relations: its indexes, and its compacted state in chunks.
struct LargeCatalogTests {
    /// A fold, and the records that it has read.
    private struct Journal {
        var state: ControlState = ControlState(.shared)
        var records: [[UInt8]] = []

        @discardableResult
        mutating func append(_ record: [UInt8]) -> ControlState.Verdict {
            records.append(record)
            return state.apply(ControlCodec.decode(record), offset: state.nextOffset, appendTime: 0, size: record.count)
        }

        mutating func change(_ operations: [CatalogOperation]) throws {
            let record: ControlRecord = .change(
                .init(after: state.catalogVersion, operations: operations, partitions: ["t": 2]))
            let verdict: ControlState.Verdict = append(try ControlCodec.encode(checking: record))
            #expect(verdict == .accepted)
        }

        mutating func addViews(_ names: [String]) throws {
            let first: Int = state.catalog.nextOperator
            try change(names.enumerated().map { .create(Fixture.count($1, id: first + 3 * $0, of: table)) })
        }

        /// Appends a mark, and returns the chunks that belong to it.
        mutating func mark() async throws -> [[UInt8]] {
            let taken: ControlState = state
            let verdict: ControlState.Verdict = append(try StateChunks.record(of: StateChunks.Marker(taken)))
            #expect(verdict == .accepted)
            return try StateChunks.records(of: try await StateChunks.text(of: taken), mark: state.version)
        }

        /// What a node comes to that starts now, and the offset of the state that it begins with.
        func started() throws -> (state: ControlState, from: Int64) {
            var search = StateChunks.Search()
            for (offset, record) in zip(Int64(0)..., records) { search.add(record, offset: offset, time: 0) }
            let found: StateChunks.Found = try #require(search.found())
            var later: Journal = Journal()
            let verdict: ControlState.Verdict = later.state.begin(with: found)
            #expect(verdict == .accepted)
            for record in records.dropFirst(Int(found.offset) + 1) { later.append(record) }
            return (later.state, found.offset)
        }
    }

    private static let table: Deployment = Fixture.table("t", id: 1)

    @Test func aSortedMapEqualsADictionaryAndLeavesItsCopiesAlone() {
        var map: SortedMap<Int, Int> = SortedMap()
        var plain: [Int: Int] = [:]
        var copies: [(map: SortedMap<Int, Int>, plain: [Int: Int])] = []
        var random: StateHash = StateHash()
        for step in 0..<20_000 {
            random.mix(Int64(step))
            let key: Int = Int(random.value % 1_500)
            // It grows, shrinks to nearly nothing, and grows again.
            let value: Int? = (5_000..<15_000).contains(step) || step % 5 == 0 ? nil : step
            #expect(map[key] == plain[key])
            map[key] = value
            plain[key] = value
            if step % 1_000 == 0, map.values.count == plain.count { copies.append((map, plain)) }
        }
        #expect(copies.count == 20)
        for (map, plain) in copies {
            #expect(map.keys == plain.keys.sorted() && map.map(\.key) == map.keys && map.count == plain.count)
            #expect(map.values == plain.keys.sorted().map { plain[$0] })
        }
    }

    /// Otherwise a node that starts from a compacted state would judge a change differently.
    @Test func whatMayBeSharedIsTheSameAsInACatalogThatIsReadAnew() {
        var catalog = CatalogState()
        catalog.apply(Self.table)
        var random: StateHash = StateHash()
        var counts: [Deployment] = []
        for step in 0..<300 {
            random.mix(Int64(step))
            let views: [Relation] = Array(catalog.ordered.dropFirst())
            let pick: Int = Int(random.value >> 32)
            counts.removeAll { catalog.node($0.graph.nodes[1].id) == nil }
            switch random.value % 16 {
            case 0: catalog.cut("t", upTo: Int64(step))
            case 1...4 where !counts.isEmpty:
                catalog.apply(Fixture.sharer("s\(step)", id: catalog.nextOperator, of: counts[pick % counts.count]))
            case 5...11 where !views.isEmpty: catalog.remove([views[pick % views.count].id])
            default:
                counts.append(Fixture.count("c\(step)", id: catalog.nextOperator, of: Self.table))
                catalog.apply(counts[counts.count - 1])
            }
            var anew: CatalogState = catalog
            anew.restore(nodes: catalog.nodes)
            for node in catalog.nodes {
                let firsts: [KnownNodes.Entry?] = [catalog.known, anew.known].map { $0[$0.key(node.kind, node.inputs)] }
                #expect(firsts[0]?.id == firsts[1]?.id && firsts[0]?.owner == firsts[1]?.owner, "step \(step)")
                #expect(catalog.known.isShareable(node.id) == anew.known.isShareable(node.id), "step \(step)")
                #expect(catalog[node.owner] != nil && node.inputs.allSatisfy { catalog.node($0) != nil })
            }
            let needed: [GraphNode] = catalog.nodes(upTo: Set(catalog.ordered.compactMap(\.node)))
            #expect(needed == catalog.nodes, "step \(step) has left a node behind")
        }
    }

    @Test func aStartBeginsWithTheNewestStateThatHasAllItsChunks() async throws {
        var log: Journal = Journal()
        try log.change([.create(Self.table)])
        try log.addViews((0..<1_000).map { "v\($0)" })
        #expect(log.state.isFoldDue(after: 256 << 10))
        let chunks: [[UInt8]] = try await log.mark()
        let first: Int64 = log.state.version
        #expect(chunks.count > 1 && chunks.allSatisfy { $0.count < StateChunks.bytesMax + 100 })
        for (number, chunk) in chunks.enumerated() {
            #expect(log.state.chunks.whole == nil)
            try log.change([.drop([RelationID("v\(number)")])])
            log.append(chunk)
        }
        #expect(log.state.chunks.whole?.offset == first && !log.state.isFoldDue(after: 1))

        // The maker of the next one ends before its last chunk.
        for chunk in try await log.mark().dropLast() { log.append(chunk) }
        try log.addViews(["late"])
        var started: (state: ControlState, from: Int64) = try log.started()
        #expect(started.from == first && started.state.folded == log.state.folded)
        #expect(log.state.chunks.whole?.offset == first && started.state.chunks.whole?.offset == first)

        // A small record makes most of the state useless.
        try log.change([.drop((100..<1_000).map { RelationID("v\($0)") })])
        #expect(log.state.isFoldDue(after: 256 << 10))
        for chunk in try await log.mark() { log.append(chunk) }
        started = try log.started()
        #expect(started.from == log.state.version && started.state.folded == log.state.folded)
    }

    @Test func aMarkOfAnotherStateDoesNotCount() throws {
        var log: Journal = Journal()
        try log.change([.create(Self.table)])
        var mark = StateChunks.Marker(log.state)
        mark.hash += 1
        let differs: ControlState.Verdict = log.append(try StateChunks.record(of: mark))
        #expect(differs == .rejected("its hash differs from this node's at that version"))
        mark = StateChunks.Marker(log.state)
        try log.addViews(["v"])
        let late: ControlState.Verdict = log.append(try StateChunks.record(of: mark))
        #expect(late == .stale(expected: 0))
    }

    @Test func nodesWithNewNamesMayComeAndGoForEver() async throws {
        var log: Journal = Journal()
        for chunk in try await log.mark() { log.append(chunk) }
        let description: NodeDescription = NodeDescription(cluster: Endpoint(host: "127.0.0.1", port: 1), workers: 1)
        for number in 0...ClusterState.namesMax {
            let name: NodeName = try #require(NodeName("n\(number)"))
            let join: ClusterRecord = .join(
                .init(name: name, directory: "d", nonce: "\(number)", after: nil, description: description))
            let verdict: ControlState.Verdict = log.append(try ControlCodec.encode(.cluster(join)))
            try #require(verdict == .accepted)
            let leave: ClusterRecord = .leave(.init(author: Incarnation(log.state.version), reason: "done"))
            log.append(try ControlCodec.encode(.cluster(leave)))
        }
        #expect(log.state.cluster.registrations.isEmpty && log.state.cluster.past.count == ClusterState.pastMax + 1)
    }

    @Test func aChangeWithTooManyStepsIsRefused() {
        let steps: [CatalogOperation] = Array(
            repeating: .limit("t", memory: nil), count: ControlRecord.Change.operationsMax + 1)
        let error: CoordinationError? = #expect(throws: CoordinationError.self) {
            try ControlCodec.encode(checking: .change(.init(after: 0, operations: steps)))
        }
        #expect(error?.message.contains("the limit is 65536") == true)
    }
}
